package memberlist

import (
	"cmp"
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
	next        uint64    // each lower sequence number has been admitted or lost; 0 until the first message is admitted
	overtaken   uint64    // the last message that a packet or a repair is known to have overtaken
	admittedAt  time.Time // when next last advanced
	deliveredAt time.Time // when a message was last passed on
	lateAt      time.Time // when an event last turned out to be late
	gossipedAt  time.Time // when a packet last brought one of the stream's messages before its event
}

// maxStrays is the number of strays that a sequencer remembers. Only the latest one matters, until an event explains it.
const maxStrays = 256

// maxStranded is the number of repairs that a sequencer can pass on without their predecessors. It covers several rounds of repairs.
const maxStranded = 4 * maxRepairs

// A stray is a message that has arrived in a packet, but not as an event. It may be from any sender.
type stray struct {
	checksum uint32
	at       time.Time
}

// A sequencer passes on the broadcasts of each sender in order, although they arrive in three ways. It is safe for concurrent use.
//
// An application replaces a broadcast by invalidating it in its queue, after which memberlist no longer sends it. The bridge
// sees only bytes, so it has to assume that any later message of a sender replaces the earlier ones.
//
// Events and repairs have positions, which give the order. Gossip has none. It comes straight from the sender's queue, so it is
// current, but it overtakes the events that wait for a link. When the link returns, they would bring back old values. So a sender that
// gossips publishes a mark, which arrives with its events. While its events are late, and packets have brought messages that may be from
// that sender, the receiver drops the events that the mark covers.
//
// After a partition, the repairs of the last few broadcasts arrive before that gossip, but wait for predecessors that are no longer being
// repaired. Gossip would overtake them too, so the receiver passes them on just before the first stray, and gives up the predecessors.
type sequencer struct {
	node     func() *grapevine.Node
	deliver  func(message) // must not block
	interval time.Duration

	mu       sync.Mutex // guards the fields below, and orders the calls of deliver
	cursors  aging[streamID, *cursor]
	early    aging[position, *message] // the repairs that wait for their predecessors
	stranded []position                // those of them that no gossip can have overtaken, in the order of arrival; at most maxStranded
	held     []message                 // the messages that wait for a mark
	packetAt time.Time                 // when memberlist last delivered a packet
	packets  aging[uint32, time.Time]  // when it first delivered each message, by CRC-32
	admitted aging[uint32, bool]       // the events and repairs, likewise
	strays   []stray                   // oldest first
}

func newSequencer(node func() *grapevine.Node, interval time.Duration, deliver func(message)) *sequencer {
	q := &sequencer{node: node, deliver: deliver, interval: interval}
	q.cursors.period = time.Hour // a sender that is quiet for so long starts another run
	q.early.period, q.packets.period, q.admitted.period = 10*interval, eventRetention, eventRetention
	return q
}

// add takes an event or a repair, and returns the messages that are new and in order because of it. It passes them on, unless they
// are the local member's own or have been overtaken. If gossip may have overtaken them, it first waits a moment for a mark.
func (q *sequencer) add(m message) (admitted []message) {
	q.mu.Lock()
	defer q.mu.Unlock()
	c, now := cmp.Or(q.cursors.get(m.streamID), new(cursor)), time.Now()
	mayJump := !m.isRepair || m.followsGossip // events come in order, so an event skips only what is lost
	switch {
	case m.seq < c.next:
		return nil
	case !mayJump && m.seq > c.next && (c.next > 0 || !m.followsPause):
		if at := q.strayAt(); now.Sub(at) > q.early.period || at.Before(c.deliveredAt) {
			q.stranded = append(q.stranded[max(len(q.stranded)+1-maxStranded, 0):], m.position)
		}
		q.early.put(m.position, &m)
		return nil
	}
	q.cursors.put(m.streamID, c)
	if !m.isRepair {
		m.followsPause = now.Sub(c.admittedAt) > q.early.period
	}
	for m := &m; m != nil; m = q.early.get(position{m.streamID, c.next}) {
		c.next, c.admittedAt, admitted = m.seq+1, now, append(admitted, *m)
		q.explain(m.data, c)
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

// explain records that data belongs to the stream of c, and so is not a stray. The caller holds q.mu.
func (q *sequencer) explain(data []byte, c *cursor) {
	sum := crc32.ChecksumIEEE(data)
	q.admitted.put(sum, true)
	q.strays = slices.DeleteFunc(q.strays, func(s stray) bool { return s.checksum == sum })
	if at := q.packets.get(sum); at.After(c.gossipedAt) {
		c.gossipedAt = at
	}
}

// addPacket records that memberlist is delivering data from a packet. It passes on the held messages, which precede that.
func (q *sequencer) addPacket(data []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.release()
	q.packetAt = time.Now()
	if sum := crc32.ChecksumIEEE(data); q.packets.get(sum).IsZero() {
		q.packets.put(sum, q.packetAt)
		if !q.admitted.get(sum) {
			q.releaseStranded()
			q.strays = append(q.strays[max(len(q.strays)+1-maxStrays, 0):], stray{sum, q.packetAt})
		}
	}
}

// strayAt returns when the latest stray has arrived, or the zero time. The caller holds q.mu.
func (q *sequencer) strayAt() time.Time {
	if len(q.strays) == 0 {
		return time.Time{}
	}
	return q.strays[len(q.strays)-1].at
}

// releaseStranded passes on the stranded repairs in order, except in a stream that has advanced recently, whose gaps are still being
// repaired. The cursors keep their gaps, because a repair that arrives from now on may be older than the gossip. The caller holds q.mu.
func (q *sequencer) releaseStranded() {
	slices.SortFunc(q.stranded, func(a, b position) int { return cmp.Compare(a.seq, b.seq) })
	for _, p := range q.stranded {
		m, c := q.early.get(p), cmp.Or(q.cursors.get(p.streamID), new(cursor))
		if m != nil && p.seq >= c.next && p.seq > c.overtaken && time.Since(c.admittedAt) > q.early.period/2 {
			c.overtaken = p.seq
			q.cursors.put(p.streamID, c)
			q.deliver(*m)
		}
	}
	q.stranded = nil
}

// release passes on the held messages that have not been overtaken. The caller holds q.mu.
func (q *sequencer) release() {
	now := time.Now()
	for _, m := range q.held {
		c := q.cursors.get(m.streamID)
		if c == nil {
			continue
		}
		mark, at := markOf(q.node(), m.streamID), q.packets.get(crc32.ChecksumIEEE(m.data))
		hasPacket := at.After(c.deliveredAt)
		if hasPacket {
			c.overtaken = max(c.overtaken, min(m.seq-1, mark.Earlier))
		}
		// An event is not late just because its packet was a little faster.
		if m.seq <= mark.Late || hasPacket && c.admittedAt.Sub(at) > q.interval/2 {
			c.lateAt = now
		}
	}
	for _, m := range q.held {
		if c := q.cursors.get(m.streamID); c != nil && !q.isOvertaken(m.position, c) {
			c.deliveredAt = now
			q.deliver(m)
		}
	}
	q.held = nil
}

// isOvertaken reports whether a later message of p's sender may have arrived by gossip. A backlog comes in pieces, and its end can lag
// behind the packets, so the events that follow a late one are suspect too. The caller holds q.mu.
func (q *sequencer) isOvertaken(p position, c *cursor) bool {
	if p.seq <= c.overtaken {
		return true
	}
	hasGossip := c.gossipedAt.After(c.deliveredAt) || q.strayAt().After(c.deliveredAt)
	return hasGossip && time.Since(c.lateAt) < catchUpTime && p.seq <= markOf(q.node(), p.streamID).Gossiped
}

// countOwn returns how many of the messages have not arrived in a packet, and so are not rebroadcast copies.
func (q *sequencer) countOwn(messages [][]byte) (n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, data := range messages {
		if q.packets.get(crc32.ChecksumIEEE(data)).IsZero() {
			n++
		}
	}
	return n
}
