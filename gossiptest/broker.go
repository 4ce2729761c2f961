package gossiptest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
)

// A Broker is a message broker in memory, for nodes that use package msgtransport. Pass the result of [Broker.Adapter] to
// [msgtransport.Listen] in place of the adapter for your real broker. A Broker is safe for concurrent use.
//
// In a [Sim], a message travels through the simulated network from the host of its publisher to that of each subscriber. It has the
// latency of the [NetworkModel], and is subject to [Sim.Rule] and to network faults, as a datagram is: every kind of loss drops it.
// The messages between two hosts keep their order, unless a fault changes it. The broker has no host of its own, so during a partition
// each side has a working broker, as with a broker that is itself a cluster. To take the broker away, call [Broker.Stop].
//
// A host's connections end when its process crashes or stops. While the host is paused, they stay open, their calls block, and
// their messages wait.
//
// The seed determines all that the broker does. It does not determine the order of the goroutines in msgtransport, so it reproduces
// a run of whole nodes only approximately, as with [Host.Listen].
type Broker struct {
	sim *Sim            // nil outside a simulation
	net *simhost.Broker // likewise

	// In a simulation, mu may be acquired while the World is locked, and never the other way round.
	mu       sync.Mutex // guards the following fields, and those of the connections
	model    BrokerModel
	random   *rand.Rand
	isDown   bool
	inboxes  map[string]*brokerInbox // each inbox that has had a subscriber
	queue    []brokerMessage         // the messages that have not been routed yet, in the order of their due times
	wakeAt   time.Time               // the earliest pending call of routeDue, or zero
	freeAt   time.Time               // when all messages so far will have passed the bottleneck
	waiting  []time.Time             // when each message passes the bottleneck, in order; accept removes the times that are over
	messages int                     // see Load
}

// BrokerModel describes how a [Broker] works. The zero value is a broker without delays or limits, with [FanOut].
type BrokerModel struct {
	// Delivery says how the broker treats several subscribers of one inbox.
	Delivery Delivery

	// Latency is the time that each message spends in the broker, in addition to any wait for the bottleneck. In a [Sim], the
	// latency of the network is added to it.
	Latency time.Duration

	// MessageRate and ByteRate are the capacity per second of a bottleneck, which has one queue for all clients. A message counts
	// once for each subscriber that is to get it, or once if it has no subscriber. Zero means no limit.
	MessageRate, ByteRate float64

	// MaxQueue is the number of messages that can wait for the bottleneck. Further ones are dropped. Zero means no limit.
	MaxQueue int

	// IsLimited, if not nil, reports whether the messages from one host to another pass the bottleneck, which may be a line between
	// two sites. The arguments are values of [Host.Index], or -1 without a Sim. It must use nothing but its arguments.
	IsLimited func(from, to int) bool
}

// A Delivery says how a [Broker] treats several subscribers of one inbox.
type Delivery int

const (
	// FanOut passes each message to all subscribers, as NATS and Redis do.
	FanOut Delivery = iota

	// WorkQueue passes each message to a random one of the subscribers, as a queue of RabbitMQ does. An inbox keeps its messages
	// while it has no subscriber, even if the broker stops. Publish fails for an inbox that has never had one.
	WorkQueue

	// Takeover closes the connection of a subscriber when another one subscribes, as MQTT does if the client ID depends on the inbox.
	Takeover
)

// String returns the name of the constant, such as "FanOut".
func (d Delivery) String() string {
	if d < FanOut || d > Takeover {
		return fmt.Sprintf("Delivery(%d)", int(d))
	}
	return [...]string{"FanOut", "WorkQueue", "Takeover"}[d]
}

var (
	errBrokerDown   = errors.New("broker: connection refused")
	errDisconnected = errors.New("broker: not connected")
	errNoQueue      = errors.New("broker: no such queue")
)

// saltBroker gives the broker its own random sequence; see saltRand.
const saltBroker uint64 = 1100

// noHost is the host index of a client outside a simulation.
const noHost = -1

type brokerInbox struct {
	subscribers []*brokerConn   // oldest first
	kept        []brokerMessage // the messages that a WorkQueue holds for the next subscriber
}

type brokerMessage struct {
	from  int // the index of the publisher's host
	inbox string
	data  []byte
	due   time.Time
}

// NewBroker returns a running broker for the hosts of s, with the zero [BrokerModel]. If s is nil, the broker works without a
// simulation, in real time or in the testing/synctest bubble in which it was created. A broker needs no cleanup, but each of its
// connections has a goroutine until it ends.
func NewBroker(s *Sim) *Broker {
	b := &Broker{sim: s, inboxes: make(map[string]*brokerInbox)}
	var seed uint64
	if s != nil {
		seed, b.net = s.seed, (*simhost.Broker)(s.world)
		s.useConns() // a second run of the seed may differ
		s.world.Locked(func() { s.history.NonGossip = true })
	}
	b.random = rand.New(rand.NewPCG(seed, saltBroker))
	return b
}

// SetModel sets the model from now on. Messages that have been published keep their delays, and existing subscriptions stay.
// SetModel panics if a field is negative or unknown.
func (b *Broker) SetModel(m BrokerModel) {
	if m.Delivery < FanOut || m.Delivery > Takeover || m.Latency < 0 || !(m.MessageRate >= 0) || !(m.ByteRate >= 0) || m.MaxQueue < 0 {
		panic(fmt.Sprintf("gossiptest: invalid BrokerModel: %+v", m))
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.model = m
}

// Adapter returns the adapter through which the process on h reaches the broker. Its field MaxMessage is zero, and the broker
// accepts messages of any size. To inject the faults of a client library, such as a denied permission, wrap its field Connect.
//
// The host must belong to the Sim that was passed to [NewBroker], or be nil if that was nil. Otherwise Adapter panics.
func (b *Broker) Adapter(h *Host) msgtransport.Broker {
	if h == nil && b.sim != nil || h != nil && h.sim != b.sim {
		panic("gossiptest: Broker.Adapter: in a simulation, pass the Sim to NewBroker and the Host to Adapter; otherwise pass nil to both")
	}
	return msgtransport.Broker{Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
		c := &brokerConn{b: b, host: noHost, inbox: inbox}
		c.changed.L = &b.mu
		if h != nil {
			c.host, c.run = h.index, h.run
		}
		if err := c.call(ctx, "subscribe to "+inbox, c.subscribe); err != nil {
			return nil, err
		}
		go c.receive(deliver)
		return c, nil
	}}
}

// Stop stops the broker until [Broker.Start]. It ends all connections, and discards the messages that are under way. Meanwhile,
// Connect fails. Publish fails on a connection that has ended, even after Start.
func (b *Broker) Stop() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isDown = true
	b.queue, b.waiting, b.freeAt = nil, nil, time.Time{}
	for _, in := range b.inboxes {
		in.end(func(*brokerConn) bool { return true })
	}
}

// Start lets a stopped broker accept connections again. It does nothing if the broker is running.
func (b *Broker) Start() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isDown = false
}

// Subscribers returns the [Host.Index] of each connection that subscribes to inbox, oldest first. Without a Sim, each is -1.
func (b *Broker) Subscribers(inbox string) (hosts []int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if in := b.inboxes[inbox]; in != nil {
		for _, c := range in.subscribers {
			hosts = append(hosts, c.host)
		}
	}
	return hosts
}

// Disconnect ends the connections of the given hosts that subscribe to inbox, or those of all hosts if none is given. The inbox of
// a node is the name in its address.
func (b *Broker) Disconnect(inbox string, hosts ...int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if in := b.inboxes[inbox]; in != nil {
		in.end(func(c *brokerConn) bool { return len(hosts) == 0 || slices.Contains(hosts, c.host) })
	}
}

// Load returns the number of messages that have entered the bottleneck so far, counted as for [BrokerModel.MessageRate] even if there is
// no limit. It also returns how long a new message would have to wait for the others.
func (b *Broker) Load() (messages int, delay time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.messages, max(time.Until(b.freeAt), 0)
}

// The callers of the following methods hold b.mu and, in a simulation, the lock of the World.

// passes reports whether no partition keeps the messages of one host from another.
func (b *Broker) passes(from, to int) bool { return b.net == nil || b.net.Passes(from, to) }

// accept queues a message that has been published, or drops it if the queue is full.
func (b *Broker) accept(m brokerMessage) error {
	model, now := &b.model, time.Now()
	if model.Delivery == WorkQueue && b.inboxes[m.inbox] == nil {
		return errNoQueue
	}
	m.due = now
	if copies := b.limitedCopies(m); copies > 0 {
		for len(b.waiting) > 0 && !b.waiting[0].After(now) {
			b.waiting = b.waiting[1:]
		}
		if model.MaxQueue > 0 && len(b.waiting) >= model.MaxQueue {
			return nil
		}
		if b.freeAt.After(now) {
			m.due = b.freeAt
		}
		m.due = m.due.Add(max(timeFor(copies, model.MessageRate), timeFor(copies*len(m.data), model.ByteRate)))
		b.freeAt = m.due
		b.messages += copies
		b.waiting = append(b.waiting, m.due)
	}
	m.due = m.due.Add(model.Latency)

	i := len(b.queue)
	for i > 0 && b.queue[i-1].due.After(m.due) {
		i--
	}
	b.queue = slices.Insert(b.queue, i, m)
	b.routeDue()
	return nil
}

// timeFor returns how long an amount takes at the given rate per second, where zero means no limit.
func timeFor(amount int, rate float64) time.Duration {
	if rate == 0 {
		return 0
	}
	return time.Duration(float64(amount) * float64(time.Second) / rate)
}

// limitedCopies returns how often m counts at the bottleneck.
func (b *Broker) limitedCopies(m brokerMessage) (copies int) {
	isLimited := b.model.IsLimited
	for _, c := range b.reachable(m) {
		if isLimited == nil || isLimited(m.from, c.host) {
			copies++
		}
	}
	if isLimited == nil {
		copies = max(copies, 1)
	}
	if b.model.Delivery == WorkQueue {
		copies = min(copies, 1)
	}
	return copies
}

// reachable returns the subscribers of m's inbox that no partition separates from its publisher.
func (b *Broker) reachable(m brokerMessage) []*brokerConn {
	in := b.inboxes[m.inbox]
	if in == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(in.subscribers), func(c *brokerConn) bool { return !b.passes(m.from, c.host) })
}

// routeDue routes the messages that are due, and arranges to be called again for the next one.
func (b *Broker) routeDue() {
	now := time.Now()
	for len(b.queue) > 0 && !b.queue[0].due.After(now) {
		b.route(b.queue[0])
		b.queue[0] = brokerMessage{}
		b.queue = b.queue[1:]
	}
	if len(b.queue) == 0 || !b.wakeAt.IsZero() && !b.wakeAt.After(b.queue[0].due) {
		return
	}
	due := b.queue[0].due
	b.wakeAt = due
	wake := func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.wakeAt.Equal(due) {
			b.wakeAt = time.Time{}
		}
		b.routeDue()
	}
	if b.net != nil {
		b.net.After(due.Sub(now), wake)
	} else {
		time.AfterFunc(due.Sub(now), wake)
	}
}

// route sends a message that leaves the queue to those who subscribe by then.
func (b *Broker) route(m brokerMessage) {
	to := b.reachable(m)
	if in := b.inboxes[m.inbox]; b.model.Delivery == WorkQueue && in != nil {
		if len(in.subscribers) == 0 {
			in.kept = append(in.kept, m)
		} else if len(to) > 1 {
			to = to[b.random.IntN(len(to)):][:1]
		}
	}
	for _, c := range to {
		b.send(m, c, false)
	}
}

// send passes m to a subscriber, through the network if there is one. wasKept says whether m has waited for a subscriber.
func (b *Broker) send(m brokerMessage, c *brokerConn, wasKept bool) {
	if b.net == nil {
		c.push(m.data)
		return
	}
	b.net.Send(m.from, c.host, m.data, wasKept, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		c.push(m.data)
	})
}

// end ends the connections that match. The caller holds the broker's mutex, and need not lock the World.
func (in *brokerInbox) end(matches func(*brokerConn) bool) {
	in.subscribers = slices.DeleteFunc(in.subscribers, func(c *brokerConn) bool {
		if matches(c) {
			c.hasEnded, c.arrived = true, nil
			c.changed.Signal()
		}
		return c.hasEnded
	})
}
