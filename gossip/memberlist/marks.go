package memberlist

import (
	"encoding/binary"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// A mark says which events of a sender precede the messages that it has gossiped. It is the value of a key, in big-endian order.
type mark struct {
	Run      uint64
	Gossiped uint64          // the last event that has been gossiped too
	OldSeq   uint64          // the last event before a packet that Recent no longer has
	Recent   [8]markedPacket // the latest packets with new messages, newest first
}

// A markedPacket stands for one of memberlist's packets in a mark.
type markedPacket struct {
	Seq      uint64 // the last event before it
	Checksum uint32 // the CRC-32 of one of its new messages
}

func markKey(sender gossip.NodeID) string { return markPrefix + strconv.FormatUint(uint64(sender), 10) }

// markOf returns the mark of a stream, or the zero mark.
func markOf(node *grapevine.Node, id streamID) (m mark) {
	value, _ := node.GetInfo(markKey(id.sender)) // a missing key does not decode
	if _, err := binary.Decode(value, binary.BigEndian, &m); err != nil || m.Run != id.run {
		return mark{}
	}
	return m
}

// A marker publishes the marks of the local member. It is safe for concurrent use.
type marker struct {
	node func() *grapevine.Node

	mu          sync.Mutex // guards the fields below
	mark        mark       // its Run is 0 until the first event has come back
	seq         uint64     // of the latest event
	publishedAt time.Time
}

// notePublishing counts an event that is about to be published, or with n = -1 one that was refused. Waiting for the event to
// come back would not do, because subscribers hold the first events after a restart, and gossip overtakes precisely those.
func (k *marker) notePublishing(n int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.seq, k.publishedAt = k.seq+uint64(n), time.Now()
}

// noteOwn records that one of the member's events has come back.
func (k *marker) noteOwn(p position) {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch k.mark.Run {
	case p.run:
	case 0:
		k.mark.Run = p.run
		k.publish()
	default:
		k.mark, k.seq = mark{Run: p.run}, 0
	}
	k.seq = max(k.seq, p.seq)
}

// noteGossip records that the member is gossiping a packet, which has a new message with the given checksum. The member is about to
// publish the given number of its messages. If it has stopped publishing, one mark that needs no checksums serves for all packets.
func (k *marker) noteGossip(checksum uint32, events int, isPublishing bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	m, age := &k.mark, time.Since(k.publishedAt)
	isKnown := slices.ContainsFunc(m.Recent[:], func(p markedPacket) bool { return p.Checksum == checksum })
	if events == 0 && (isKnown || age > eventRetention || m.OldSeq == k.seq) {
		return // there is no event to overtake, or the mark cannot say more
	}
	m.Gossiped = max(m.Gossiped, k.seq) + uint64(events)
	p := markedPacket{Seq: k.seq, Checksum: checksum}
	if age < promptWindow { // a packet normally arrives before the events of its own round of gossip
		p.Seq = m.Recent[0].Seq
	}
	if m.OldSeq = max(m.OldSeq, m.Recent[len(m.Recent)-1].Seq); !isPublishing {
		m.OldSeq = p.Seq
	}
	copy(m.Recent[1:], m.Recent[:])
	m.Recent[0] = p
	k.publish()
}

func (k *marker) publish() {
	if node := k.node(); k.mark.Run != 0 && k.mark.Gossiped > 0 {
		value, _ := binary.Append(nil, binary.BigEndian, k.mark)
		_ = node.AddInfo(markKey(node.GetNodeID()), value, eventRetention) // the node logs a refusal, unless it has stopped
	}
}
