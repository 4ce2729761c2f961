package memberlist

import (
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// A streamID identifies the events of one run of a sender.
type streamID struct {
	sender gossip.NodeID
	run    uint64
}

// A position identifies a broadcast that has been published as an event.
type position struct {
	streamID
	seq uint64
}

// A cursor is the state of one stream.
type cursor struct {
	next        uint64    // each lower sequence number has been admitted or lost
	admittedAt  time.Time // when next last advanced
	deliveredAt time.Time // when a message was last passed on
}

// A sequencer passes on the broadcasts of each sender in order, although they arrive in three ways. It is safe for concurrent use.
//
// An application replaces a broadcast by invalidating it in its queue, after which memberlist no longer sends it. The bridge
// sees only bytes, so it has to assume that any later message of a sender replaces the earlier ones.
//
// Events and repairs have positions, which give the order. Gossip has none. It comes straight from the sender's queue, so it is
// current, but it overtakes the events that wait for a link. When the link returns, they would bring back old values. So a sender
// that gossips new messages publishes a mark, which arrives with its events. A receiver that has had one of those messages drops the
// events before the mark. It has had the same chance to get them as on memberlist.
type sequencer struct {
	node     func() *grapevine.Node
	deliver  func(message) // must not block
	interval time.Duration

	mu       sync.Mutex // guards the fields below, and orders the calls of deliver
	cursors  aging[streamID, *cursor]
	early    aging[position, *message] // the repairs that wait for their predecessors
	held     []message                 // the messages that wait for a mark
	packetAt time.Time                 // when memberlist last delivered a packet
	packets  aging[uint32, time.Time]  // when it first delivered each message, by CRC-32
}

func newSequencer(node func() *grapevine.Node, interval time.Duration, deliver func(message)) *sequencer {
	q := &sequencer{node: node, deliver: deliver, interval: interval}
	q.cursors.period = time.Hour // a sender that is quiet for so long starts another run
	q.early.period, q.packets.period = 10*interval, eventRetention
	return q
}

// add takes an event or a repair, and returns the messages that are new and in order because of it. It passes them on, unless they
// are the local member's own or have been overtaken. If gossip may have overtaken them, it first waits a moment for a mark.
func (q *sequencer) add(m message) (admitted []message) {
	q.mu.Lock()
	defer q.mu.Unlock()
	c, now := q.cursors.get(m.streamID), time.Now()
	mayJump := !m.isRepair || m.followsGossip // events come in order, so an event skips only what is lost
	switch {
	case c == nil && (mayJump || m.followsPause):
		c = new(cursor)
	case c != nil && m.seq < c.next:
		return nil
	case c == nil || m.seq > c.next && !mayJump:
		q.early.put(m.position, &m)
		return nil
	}
	q.cursors.put(m.streamID, c)
	if !m.isRepair {
		m.followsPause = now.Sub(c.admittedAt) > q.early.period
	}
	for m := &m; m != nil; m = q.early.get(position{m.streamID, c.next}) {
		c.next, c.admittedAt, admitted = m.seq+1, now, append(admitted, *m)
	}
	if m.isOwn {
		return admitted
	}
	switch q.held = append(q.held, admitted...); {
	case len(q.held) > len(admitted): // a timer is running
	case q.packetAt.After(c.deliveredAt):
		time.AfterFunc(q.interval/4, func() {
			q.mu.Lock()
			defer q.mu.Unlock()
			q.release()
		})
	default:
		q.release()
	}
	return admitted
}

// addPacket records that memberlist is delivering data from a packet. It passes on the held messages, which precede that.
func (q *sequencer) addPacket(data []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.release()
	q.packetAt = time.Now()
	if sum := crc32.ChecksumIEEE(data); q.packets.get(sum).IsZero() {
		q.packets.put(sum, q.packetAt)
	}
}

// release passes on the held messages. The caller holds q.mu.
func (q *sequencer) release() {
	for _, m := range q.held {
		if c := q.cursors.get(m.streamID); c != nil && !q.isOvertaken(m.position, c) {
			c.deliveredAt = time.Now()
			q.deliver(m)
		}
	}
	q.held = nil
}

// isOvertaken reports whether a later message of p's sender may have arrived by gossip. Once an event has followed that message, the
// later events have to follow too, because one of them may be the replacement. The caller holds q.mu.
func (q *sequencer) isOvertaken(p position, c *cursor) bool {
	if !q.packetAt.After(c.deliveredAt) {
		return false
	}
	m := markOf(q.node(), p.streamID)
	overtakes := func(later markedPacket) bool {
		return p.seq <= later.Seq && q.packets.get(later.Checksum).After(c.deliveredAt)
	}
	return p.seq <= m.OldSeq || slices.ContainsFunc(m.Recent[:], overtakes)
}

// firstOwn returns the checksum of the first of the messages that has not arrived in a packet, and so is not a rebroadcast copy.
func (q *sequencer) firstOwn(messages [][]byte) (checksum uint32, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, data := range messages {
		if sum := crc32.ChecksumIEEE(data); q.packets.get(sum).IsZero() {
			return sum, true
		}
	}
	return 0, false
}
