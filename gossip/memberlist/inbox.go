package memberlist

import (
	"context"
	"math"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// directTurn is how long the handler of a native member's direct message may keep other deliveries waiting.
	directTurn = 50 * time.Millisecond

	// maxHandlers is the number of direct messages from native members that can be in NotifyMsg concurrently.
	maxHandlers = 256
)

// An inbox passes messages to the application. It queues those from Grapevine, because the senders of a burst would
// overwrite their events while a slow NotifyMsg works through them. It is safe for concurrent use.
//
// memberlist delivers all packets on one goroutine, and applications rely on that, so packets and broadcasts take turns.
// It delivers each stream on a goroutine of its own, so reliable messages neither wait for a turn nor hold one.
type inbox struct {
	app  Delegate
	turn chan struct{} // holds a value during a delivery

	mu          sync.Mutex           // guards the fields below
	deliveredAt [burstSize]time.Time // a ring with the ends of the latest deliveries
	latest      int                  // an index of deliveredAt

	broadcasts, direct queue
	added, taken       chan struct{} // signal changes of broadcasts
	addedDirect        chan struct{}
	slowHandlers       atomic.Int32 // the direct messages that have outlasted their turn, and are still being handled
}

func newInbox(app Delegate) *inbox {
	return &inbox{
		app: app, turn: make(chan struct{}, 1),
		added: make(chan struct{}, 1), taken: make(chan struct{}, 1), addedDirect: make(chan struct{}, 1),
	}
}

// waitForRoom waits while the queue of broadcasts is full, and returns false if ctx is done first.
func (in *inbox) waitForRoom(ctx context.Context) bool {
	for in.broadcasts.isFull() {
		select {
		case <-in.taken:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

func (in *inbox) addBroadcast(m message) {
	in.broadcasts.push(m)
	signal(in.added)
}

// removeBroadcast removes the oldest broadcast.
func (in *inbox) removeBroadcast() {
	in.broadcasts.pop(math.MaxInt)
	signal(in.taken)
}

// addDirect queues a direct message from a native member, and returns false if the inbox is full.
func (in *inbox) addDirect(data []byte) bool {
	if in.direct.isFull() {
		return false
	}
	in.direct.push(message{data: data})
	signal(in.addedDirect)
	return true
}

// runDirect delivers the direct messages of native members, until ctx is done. Such a message may stand for a packet or for
// a stream. It takes a turn like a packet, unless its handler or an earlier one turns out to be slow.
func (in *inbox) runDirect(ctx context.Context) {
	handlers := make(chan struct{}, maxHandlers)
	for acquire(ctx, handlers) {
		m, ok := in.direct.pop(math.MaxInt)
		for ; !ok; m, ok = in.direct.pop(math.MaxInt) {
			select {
			case <-in.addedDirect:
			case <-ctx.Done():
				return
			}
		}
		hasTurn := in.slowHandlers.Load() == 0 && acquire(ctx, in.turn)
		done := make(chan struct{})
		go func() {
			defer close(done)
			in.app.NotifyMsg(m.data)
		}()
		select {
		case <-done:
			<-handlers
		case <-time.After(directTurn):
			in.slowHandlers.Add(1)
			go func() {
				<-done
				in.slowHandlers.Add(-1)
				<-handlers
			}()
		}
		if hasTurn {
			<-in.turn
		}
	}
}

// deliver calls NotifyMsg for a packet or a broadcast.
func (in *inbox) deliver(data []byte) {
	in.turn <- struct{}{}
	defer func() { <-in.turn }()
	in.app.NotifyMsg(data)
	in.mu.Lock()
	defer in.mu.Unlock()
	in.latest = (in.latest + 1) % burstSize
	in.deliveredAt[in.latest] = time.Now()
}

// hasDeliveredSince reports whether n calls of deliver have ended after t. The number is between 1 and burstSize.
func (in *inbox) hasDeliveredSince(n int, t time.Time) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.deliveredAt[(in.latest+burstSize+1-n)%burstSize].After(t)
}

// isReadingStream reports whether memberlist has called the caller's method for a stream. Its Delegate interface does not
// say, so this looks for the function that reads reliable messages, whose name all versions and known forks share.
func isReadingStream() bool {
	var callers [4]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers[:])])
	for more := true; more; {
		var f runtime.Frame
		if f, more = frames.Next(); strings.HasSuffix(f.Function, ".readUserMsg") {
			return true
		}
	}
	return false
}

// acquire puts a value into the semaphore c, and returns false if ctx is done first.
func acquire(ctx context.Context, c chan<- struct{}) bool {
	select {
	case c <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}
