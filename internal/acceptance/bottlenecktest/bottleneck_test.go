package bottlenecktest

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"
)

// A unit is what limits a bottleneck.
type unit string

const (
	messages unit = "messages" // of a broker
	packets  unit = "packets"  // of TCP
	kilobits unit = "kbit"     // of TCP, with the headers of a tunnel
)

// latency is the one-way delay of an idle network.
const latency = 500 * time.Microsecond

// deviceQueue is the default length in packets of the queue of a network device on Linux.
const deviceQueue = 1000

// A bottleneck delivers the packets of the model of TCP between hosts, which it knows by their indexes. It serves one queue at a fixed
// rate. The kit's network cannot replace it, because that has no queue that all hosts share, and its handshakes cost no capacity.
type bottleneck struct {
	// mu guards the following fields, and all state of the network that uses the bottleneck.
	mu        sync.Mutex
	capacity  float64                 // units per second, or 0 for no limit
	maxQueue  int                     // further parcels are dropped
	isCut     func(from, to int) bool // whether parcels are dropped; may be nil
	isLimited func(from, to int) bool // whether parcels pass the queue; nil means that all do
	used      float64                 // units that have entered the queue
	freeAt    time.Time               // when the queue will be empty

	queue, bypass chan parcel
}

type parcel struct {
	at     time.Time
	arrive func() // is called with mu held
}

// newBottleneck returns a bottleneck without a limit, which works until ctx ends.
func newBottleneck(ctx context.Context) *bottleneck {
	const room = 1 << 16
	b := &bottleneck{maxQueue: deviceQueue, queue: make(chan parcel, room), bypass: make(chan parcel, room)}
	go b.serve(ctx, b.queue)
	go b.serve(ctx, b.bypass)
	return b
}

func (b *bottleneck) serve(ctx context.Context, lane <-chan parcel) {
	for {
		select {
		case p := <-lane:
			time.Sleep(time.Until(p.at))
			b.locked(p.arrive)
		case <-ctx.Done():
			return
		}
	}
}

func (b *bottleneck) locked(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// send calls arrive once a parcel of the given cost has passed, unless it is dropped. The caller must hold b.mu.
func (b *bottleneck) send(from, to int, cost float64, arrive func()) {
	if b.isCut != nil && b.isCut(from, to) {
		return
	}
	lane, at := b.bypass, time.Now()
	if b.isLimited == nil || b.isLimited(from, to) {
		if b.capacity > 0 && len(b.queue) >= b.maxQueue {
			return
		}
		lane, at = b.queue, at.Add(b.delay())
		if b.capacity > 0 {
			at = at.Add(time.Duration(cost / b.capacity * float64(time.Second)))
		}
		b.used, b.freeAt = b.used+cost, at
	}
	select {
	case lane <- parcel{at.Add(latency), arrive}:
	default:
	}
}

// delay returns how long a new parcel would wait in the queue. The caller must hold b.mu.
func (b *bottleneck) delay() time.Duration { return max(0, time.Until(b.freeAt)) }

func (b *bottleneck) limit(capacity float64, maxQueue int) {
	b.locked(func() { b.capacity, b.maxQueue = capacity, cmp.Or(maxQueue, deviceQueue) })
}

func (b *bottleneck) load() (used float64, delay time.Duration) {
	b.locked(func() { used, delay = b.used, b.delay() })
	return used, delay
}

func (b *bottleneck) cutAll() (heal func())   { return b.cut(func(_, _ int) bool { return true }) }
func (b *bottleneck) cutSites() (heal func()) { return b.cut(betweenSites) }

func (b *bottleneck) cut(isCut func(from, to int) bool) (heal func()) {
	b.locked(func() { b.isCut = isCut })
	return func() { b.cut(nil) }
}

// betweenSites is true if two nodes are at different sites. The even nodes are at one site, and the odd ones at the other.
func betweenSites(from, to int) bool { return from%2 != to%2 }

func nameOf(i int) string { return fmt.Sprint("n", i) }

// numberOf is the inverse of nameOf. It returns -1 for any other name.
func numberOf(name string) (i int) {
	if _, err := fmt.Sscanf(name, "n%d", &i); err != nil {
		return -1
	}
	return i
}
