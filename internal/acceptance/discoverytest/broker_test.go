package discoverytest

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// A kind says how a broker treats several connections.
type kind string

const (
	fanOut    kind = "fan-out"    // all subscribers of an inbox get each message
	workQueue kind = "work-queue" // one of them does; an inbox exists from its first subscription, and keeps its messages
	takeover  kind = "takeover"   // a subscription ends the previous one to its inbox
	oneClient kind = "one-client" // a connection ends the previous one of its process
)

// lobby is the shared inbox, according to the DESIGN.md of msgtransport.
const lobby = "_any_"

var (
	errDown   = errors.New("broker: not connected")
	errDenied = errors.New("broker: permission denied")
)

// A broker is a message broker in memory. Its mutex guards all of its fields, and those of its clients.
type broker struct {
	mu     sync.Mutex
	kind   kind
	random *rand.Rand

	latency  time.Duration
	loss     float64
	isDown   bool
	endDelay time.Duration                 // how long the kind oneClient takes to end a connection
	isSilent bool                          // whether Publish hides that a connection has been ended
	denies   func(verb, inbox string) bool // may be nil; the verb is "publish" or "subscribe"
	side     map[string]int                // for each process; each side is like a broker of its own
	paused   map[string]bool               // for each process; its connections stay open, and what they receive waits

	clients  map[string][]*client // by inbox
	kept     map[string][]parcel  // the inboxes of a work queue
	connects map[[2]string]int    // by process and inbox
	messages int                  // the deliveries, and the messages that had no subscriber
}

type parcel struct {
	at   time.Time
	data []byte
}

// A client is a connection of a process.
type client struct {
	*broker
	process, inbox string
	queue          []parcel
	isEnded        bool
	wake, closed   chan struct{}
}

func newBroker(k kind, seed uint64) *broker {
	return &broker{
		kind: k, random: rand.New(rand.NewPCG(seed, 0)), latency: 2 * time.Millisecond,
		side: map[string]int{}, paused: map[string]bool{},
		clients: map[string][]*client{}, kept: map[string][]parcel{}, connects: map[[2]string]int{},
	}
}

func (b *broker) locked(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// end ends the connections that match. The caller holds b.mu.
func (b *broker) end(matches func(*client) bool) {
	for inbox, all := range b.clients {
		b.clients[inbox] = slices.DeleteFunc(all, func(c *client) bool {
			if matches(c) {
				c.isEnded, c.queue = true, nil
			}
			return c.isEnded
		})
	}
}

// stopFor stops the broker, and starts it again after d, without waiting for that.
func (b *broker) stopFor(d time.Duration) {
	b.locked(func() {
		b.isDown = true
		b.end(func(*client) bool { return true })
	})
	time.AfterFunc(d, func() { b.locked(func() { b.isDown = false }) })
}

// pauseFor pauses the given nodes, and lets them continue after d, without waiting for that.
func (b *broker) pauseFor(d time.Duration, nodes []*node) {
	b.locked(func() {
		for _, n := range nodes {
			b.paused[n.name] = true
		}
	})
	time.AfterFunc(d, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		clear(b.paused)
		for _, all := range b.clients {
			for _, c := range all {
				c.poke()
			}
		}
	})
}

// listeners returns the processes that subscribe to the lobby.
func (b *broker) listeners() (names []string) {
	b.locked(func() {
		for _, c := range b.clients[lobby] {
			names = append(names, c.process)
		}
	})
	return names
}

// rate waits for d, and returns the messages per second meanwhile.
func (b *broker) rate(d time.Duration) (perSecond float64) {
	b.locked(func() { b.messages = 0 })
	time.Sleep(d)
	b.locked(func() { perSecond = float64(b.messages) / d.Seconds() })
	return perSecond
}

func (b *broker) connect(_ context.Context, process, inbox string, deliver func([]byte)) (*client, error) {
	var latency time.Duration
	b.locked(func() { latency = b.latency })
	time.Sleep(3 * latency)

	b.mu.Lock()
	defer b.mu.Unlock()
	b.connects[[2]string{process, inbox}]++
	switch {
	case b.isDown || b.paused[process]:
		return nil, errDown
	case b.denies != nil && b.denies("subscribe", inbox):
		return nil, errDenied
	case b.kind == takeover:
		b.end(func(c *client) bool { return c.inbox == inbox && b.side[c.process] == b.side[process] })
	case b.kind == oneClient:
		older := slices.Concat(b.clients[process], b.clients[lobby])
		isOlder := func(c *client) bool { return c.process == process && slices.Contains(older, c) }
		time.AfterFunc(b.endDelay, func() { b.locked(func() { b.end(isOlder) }) })
	}
	c := &client{broker: b, process: process, inbox: inbox, wake: make(chan struct{}, 1), closed: make(chan struct{})}
	if b.kind == workQueue {
		c.queue, b.kept[inbox] = b.kept[inbox], nil
	}
	b.clients[inbox] = append(b.clients[inbox], c)
	go c.receive(deliver)
	return c, nil
}

func (c *client) receive(deliver func([]byte)) {
	for {
		var due []parcel
		var next <-chan time.Time
		c.locked(func() {
			if c.paused[c.process] {
				return
			}
			n := 0
			for n < len(c.queue) && time.Until(c.queue[n].at) <= 0 {
				n++
			}
			due, c.queue = c.queue[:n], c.queue[n:]
			if len(c.queue) > 0 {
				next = time.After(time.Until(c.queue[0].at))
			}
		})
		for _, p := range due {
			deliver(p.data)
		}
		select {
		case <-next:
		case <-c.wake:
		case <-c.closed:
			return
		}
	}
}

func (c *client) poke() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *client) Publish(inbox string, message []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.paused[c.process], c.isEnded && c.isSilent:
		return nil
	case c.isEnded:
		return errDown
	case c.denies != nil && c.denies("publish", inbox):
		return errDenied
	}
	return c.route(c.process, inbox, message)
}

// route queues a message for the subscribers of inbox. The caller holds b.mu.
func (b *broker) route(from, inbox string, message []byte) error {
	p := parcel{at: time.Now().Add(b.latency), data: bytes.Clone(message)}
	to := slices.DeleteFunc(slices.Clone(b.clients[inbox]), func(c *client) bool { return b.side[c.process] != b.side[from] })
	if b.kind == workQueue && len(to) > 0 {
		to = to[b.random.IntN(len(to)):][:1]
	}
	b.messages += max(len(to), 1)

	if b.kind == workQueue && len(b.clients[inbox]) == 0 {
		kept, exists := b.kept[inbox]
		if !exists {
			return errors.New("broker: no such queue")
		}
		b.kept[inbox] = append(kept, p)
	}
	for _, c := range to {
		if b.random.Float64() >= b.loss {
			c.queue = append(c.queue, p)
			c.poke()
		}
	}
	return nil
}

// Close leaves the connection of a paused process open at the broker for as long as the pause lasts.
func (c *client) Close() error {
	close(c.closed)
	c.release()
	return nil
}

func (c *client) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.paused[c.process] {
		time.AfterFunc(time.Second, c.release)
		return
	}
	c.end(func(x *client) bool { return x == c })
}
