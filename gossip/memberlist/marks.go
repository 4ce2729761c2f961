package memberlist

import (
	"encoding/binary"
	"strconv"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// A mark says which events of a sender its gossip may have overtaken. It is the value of a key, in big-endian order.
type mark struct {
	Run      uint64
	Gossiped uint64 // the last event that has been gossiped too, or that gossip has followed
	Late     uint64 // the last event that should have arrived well before the mark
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
	node     func() *grapevine.Node
	interval time.Duration // of gossip

	mu          sync.Mutex // guards the fields below
	mark        mark       // its Run is 0 until the first event has come back
	seq         uint64     // of the latest event
	publishedAt time.Time

	// The event sampled had been published at sampledAt. It becomes mark.Late once an interval has passed.
	sampled   uint64
	sampledAt time.Time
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
		k.mark, k.seq, k.sampled = mark{Run: p.run}, 0, 0
	}
	k.seq = max(k.seq, p.seq)
}

// noteGossip records that the member is gossiping a packet with new messages, and is about to publish the given number of them.
// If some go only by gossip, receivers cannot find their place among the events, so all earlier events count as late.
func (k *marker) noteGossip(events int, isOnlyGossip bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now, was := time.Now(), k.mark
	if events == 0 && now.Sub(k.publishedAt) > eventRetention {
		return // there is no event to overtake
	}
	if now.Sub(k.sampledAt) >= k.interval {
		k.mark.Late, k.sampled, k.sampledAt = max(k.mark.Late, k.sampled), k.seq, now
	}
	if age := now.Sub(k.publishedAt); age >= k.interval || isOnlyGossip && age >= promptWindow {
		k.mark.Late = k.seq
	}
	if k.mark.Gossiped = max(k.mark.Gossiped, k.seq) + uint64(events); k.mark != was {
		k.publish()
	}
}

func (k *marker) publish() {
	if node := k.node(); k.mark.Run != 0 && k.mark.Gossiped > 0 {
		value, _ := binary.Append(nil, binary.BigEndian, k.mark)
		_ = node.AddInfo(markKey(node.GetNodeID()), value, eventRetention) // the node logs a refusal, unless it has stopped
	}
}
