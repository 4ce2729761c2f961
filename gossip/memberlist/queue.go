package memberlist

import (
	"sync"
	"sync/atomic"
)

// maxBacklog is the size in bytes at which a queue of messages counts as full.
const maxBacklog = 8 << 20

// A message is data of the application on its way through the bridge.
type message struct {
	data  []byte
	sends int // how often memberlist should still send it, if it has to go by gossip

	// The remaining fields are zero unless the message has been received as an event or a repair.
	position
	isOwn, isRepair bool
	followsPause    bool // whether its predecessor is too old to be repaired
	followsGossip   bool // whether its predecessor has been gossiped instead of being repaired
}

// size returns the approximate memory of m, in bytes.
func (m message) size() int { return len(m.data) + 96 }

// A queue holds messages in first-in, first-out order. It is safe for concurrent use.
type queue struct {
	mu       sync.Mutex // guards the fields below
	messages []message
	bytes    int
}

func (q *queue) push(m message) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.messages, q.bytes = append(q.messages, m), q.bytes+m.size()
}

// peek returns the first message, if there is one.
func (q *queue) peek() (m message, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.messages) == 0 {
		return m, false
	}
	return q.messages[0], true
}

// pop removes and returns the first message, if there is one and it has at most limit bytes.
func (q *queue) pop(limit int) (m message, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.messages) == 0 || len(q.messages[0].data) > limit {
		return m, false
	}
	m, q.messages[0] = q.messages[0], message{}
	q.messages, q.bytes = q.messages[1:], q.bytes-m.size()
	return m, true
}

// size returns the approximate memory of the messages, in bytes.
func (q *queue) size() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}

func (q *queue) isFull() bool { return q.size() >= maxBacklog }

// leftovers holds messages for memberlist's gossip. Like memberlist's own queue, it prefers those that it has not sent yet.
// It is safe for concurrent use.
type leftovers struct {
	fresh, sent queue
	turns       atomic.Uint32
}

func (l *leftovers) size() int { return l.fresh.size() + l.sent.size() }

// takeTurn returns true on every other call.
func (l *leftovers) takeTurn() bool { return l.turns.Add(1)%2 == 0 }

// takePacket returns messages of up to limit bytes in total, counting overhead bytes for each.
func (l *leftovers) takePacket(overhead, limit int) (packet [][]byte) {
	for _, q := range []*queue{&l.fresh, &l.sent} {
		for m, ok := q.pop(limit - overhead); ok; m, ok = q.pop(limit - overhead) {
			packet, limit = append(packet, m.data), limit-overhead-len(m.data)
			m.sends--
			if m.sends > 0 {
				defer l.sent.push(m) // for a later packet
			}
		}
	}
	return packet
}
