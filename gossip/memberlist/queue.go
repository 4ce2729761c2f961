package memberlist

import (
	"sync"

	"github.com/grapevine-go/grapevine/gossip"
)

// maxBacklog is the size in bytes at which a queue of messages counts as full.
const maxBacklog = 8 << 20

// A message is data of the application on its way through the bridge.
type message struct {
	data  []byte
	from  gossip.NodeID // the sender of an incoming broadcast, or 0
	sends int           // how often memberlist should still send it, if it has to go by gossip
}

// size returns the approximate memory of m, in bytes.
func (m message) size() int { return len(m.data) + 64 }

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

func (q *queue) isFull() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes >= maxBacklog
}
