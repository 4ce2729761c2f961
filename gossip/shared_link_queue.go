package gossip

import (
	"slices"
	"sync"
)

// A sendQueue holds the frames for the writer goroutine of a link. The writer runs only while there is work, because
// most links are idle, and a parked goroutine keeps its stack. A sendQueue is safe for concurrent use.
type sendQueue struct {
	startWriter func() // set before the first call of put or close
	hasFailed   bool   // whether a send has failed; owned by the writer

	// If added is not nil, the writer waits on it instead of exiting. A simulation needs that, because it is not
	// reproducible whether a writer exits just before or just after the next frame is queued.
	added *sync.Cond

	mu        sync.Mutex // guards the fields below
	frames    [][]byte
	isClosed  bool
	hasWriter bool // whether a writer will call take again, or has seen isClosed
}

// keepWriter starts a writer that runs until the queue is closed.
func (q *sendQueue) keepWriter() {
	q.added = sync.NewCond(&q.mu)
	q.hasWriter = true
	q.startWriter()
}

func (q *sendQueue) put(frame []byte) {
	q.mu.Lock()
	q.frames = append(q.frames, frame)
	q.unlockAndWake()
}

// close makes the writer finish after the queued frames.
func (q *sendQueue) close() {
	q.mu.Lock()
	q.isClosed = true
	q.unlockAndWake()
}

func (q *sendQueue) unlockAndWake() {
	hadWriter := q.hasWriter
	q.hasWriter = true
	q.mu.Unlock()
	if !hadWriter {
		q.startWriter()
	} else if q.added != nil {
		q.added.Signal()
	}
}

func (q *sendQueue) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.frames)
}

// take returns the next frame. If ok is false, the queue is empty and the writer must exit. It is the last writer if
// isClosed is true.
func (q *sendQueue) take() (frame []byte, ok, isClosed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.added != nil && len(q.frames) == 0 && !q.isClosed {
		q.added.Wait()
	}
	if len(q.frames) == 0 {
		q.hasWriter = q.isClosed
		return nil, false, q.isClosed
	}
	frame = q.frames[0]
	q.frames = slices.Delete(q.frames, 0, 1)
	return frame, true, false
}
