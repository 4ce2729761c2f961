package msgtransport_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

var errBusDown = errors.New("bus: connection refused")

// faults describes how a bus treats messages.
type faults struct {
	latency              time.Duration // from the publisher to the subscriber
	lost, repeated, late float64       // probabilities; a late message takes up to 20 ms longer
	rate                 int           // the bytes per second of a queue that all clients share; zero means no limit

	drop func(inbox string, p packet) bool // loses the messages for which it returns true
}

// A bus is a broker in memory. Like a careless client, it wipes each message after delivering it.
type bus struct {
	maxMessage int // for the transports; the bus itself has no limit

	mu sync.Mutex // guards the fields below, and those of the clients
	faults
	random  *rand.Rand
	clients []*client
	isDown  bool      // Connect and Publish fail
	isDark  bool      // Connect gets no response
	freeAt  time.Time // when the shared queue becomes empty
	watch   func(inbox string, message []byte)
	tally   tally
	seen    map[[3]uint64]bool // the segments, by their stream and number
}

// A tally counts what the clients of a bus have done.
type tally struct{ connects, messages, bytes, segments, resent, probes int }

func newBus(seed uint64, f faults) *bus {
	return &bus{faults: f, random: rand.New(rand.NewPCG(seed, 0)), seen: make(map[[3]uint64]bool)}
}

// change calls f while no message is being published.
func (b *bus) change(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *bus) setFaults(f faults) { b.change(func() { b.faults = f }) }

// take returns the tally since the last call.
func (b *bus) take() (t tally) {
	b.change(func() { t, b.tally = b.tally, tally{} })
	return t
}

// setDown stops or starts the bus. Stopping it breaks all connections.
func (b *bus) setDown(isDown bool) {
	b.change(func() {
		b.isDown = isDown
		for _, c := range b.clients {
			c.isBroken = c.isBroken || isDown
		}
	})
}

// each changes the open connections that subscribe to inbox, or all if that is empty.
func (b *bus) each(inbox string, f func(*client)) {
	b.change(func() {
		for _, c := range b.clients {
			if inbox == "" || c.inbox == inbox {
				f(c)
			}
		}
	})
}

// freeze makes a connection discard messages in both directions, without an error.
func freeze(c *client) { c.isDeaf, c.isMute = true, true }

// A client is a connection to a bus.
type client struct {
	b       *bus
	inbox   string
	deliver func([]byte)
	wake    chan struct{}
	closed  chan struct{}

	queue    []delivery
	isBroken bool // Publish fails, and nothing arrives
	isDeaf   bool // nothing arrives
	isMute   bool // Publish does nothing
	isStuck  bool // Publish blocks until Close
}

type delivery struct {
	at      time.Time
	message []byte
}

func (b *bus) connect(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tally.connects++
	for pause := time.Second; b.isDark; pause *= 2 { // as TCP repeats its first packet
		b.mu.Unlock()
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
		b.mu.Lock()
		if err := ctx.Err(); err != nil {
			return nil, err
		}
	}
	if b.isDown {
		return nil, errBusDown
	}
	c := &client{b: b, inbox: inbox, deliver: deliver, wake: make(chan struct{}, 1), closed: make(chan struct{})}
	b.clients = append(b.clients, c)
	go c.receive()
	return c, nil
}

func (c *client) receive() {
	for {
		var due []delivery
		var next <-chan time.Time
		c.b.change(func() {
			for len(c.queue) > 0 && time.Until(c.queue[0].at) <= 0 {
				if !c.isDeaf && !c.isBroken {
					due = append(due, c.queue[0])
				}
				c.queue = c.queue[1:]
			}
			if len(c.queue) > 0 {
				next = time.After(time.Until(c.queue[0].at))
			}
		})
		for _, d := range due {
			c.deliver(d.message)
			clear(d.message)
		}
		select {
		case <-next:
		case <-c.wake:
		case <-c.closed:
			return
		}
	}
}

func (c *client) Publish(inbox string, message []byte) error {
	defer clear(message)
	b := c.b
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case c.isStuck:
		b.mu.Unlock()
		defer b.mu.Lock()
		<-c.closed
		return errBusDown
	case c.isBroken:
		return errBusDown
	case !c.isMute:
		b.count(message)
		b.route(inbox, message)
	}
	return nil
}

func (c *client) Close() error {
	c.b.change(func() { c.b.clients = slices.DeleteFunc(c.b.clients, func(x *client) bool { return x == c }) })
	close(c.closed) // panics at a second call
	return errors.New("bus: already disconnected")
}

func (b *bus) count(message []byte) {
	p := parse(message)
	b.tally.messages++
	b.tally.bytes += len(message)
	switch id := [3]uint64{p.fromRun, p.fromSerial, p.seq}; {
	case p.kind == kindAck && p.flags == urgent:
		b.tally.probes++
	case p.kind != kindData:
	case b.seen[id]:
		b.tally.resent++
	default:
		b.seen[id] = true
		b.tally.segments++
	}
}

// route queues a message for the subscribers of inbox. The caller holds b.mu.
func (b *bus) route(inbox string, message []byte) {
	if b.watch != nil {
		b.watch(inbox, message)
	}
	at := time.Now()
	if b.rate > 0 {
		if b.freeAt.After(at) {
			at = b.freeAt
		}
		at = at.Add(time.Duration(len(message)) * time.Second / time.Duration(b.rate))
		b.freeAt = at
	}
	if b.random.Float64() < b.lost || b.drop != nil && b.drop(inbox, parse(message)) {
		return
	}
	for _, c := range b.clients {
		for isDue := c.inbox == inbox; isDue; isDue = b.random.Float64() < b.repeated {
			d := delivery{at: at.Add(b.latency), message: bytes.Clone(message)}
			if b.random.Float64() < b.late {
				d.at = d.at.Add(time.Duration(b.random.Int64N(int64(20 * time.Millisecond))))
			}
			i := len(c.queue)
			for i > 0 && c.queue[i-1].at.After(d.at) {
				i--
			}
			c.queue = slices.Insert(c.queue, i, d)
			select {
			case c.wake <- struct{}{}:
			default:
			}
		}
	}
}

// inject publishes a message as a client that is not a transport.
func (b *bus) inject(inbox string, message []byte) { b.change(func() { b.route(inbox, message) }) }

func (b *bus) broker() msgtransport.Broker {
	return msgtransport.Broker{Connect: b.connect, MaxMessage: b.maxMessage}
}

func addr(name string) transport.Addr { return transport.MakeAddr("bus", name) }

func (b *bus) listen(t testing.TB, name string) *streamtransport.Transport {
	t.Helper()
	return listen(t, name, b.broker(), nil)
}

func listen(t testing.TB, name string, b msgtransport.Broker, opts *streamtransport.Options) *streamtransport.Transport {
	t.Helper()
	tr, err := msgtransport.Listen(t.Context(), addr(name), b, opts)
	check(t, err)
	t.Cleanup(func() { tr.Close() })
	return tr
}

// link returns the two ends of a new link.
func link(t testing.TB, from, to transport.Transport) (dialed, accepted transport.Link) {
	t.Helper()
	dialed, err := from.Dial(t.Context(), to.Addr())
	check(t, err)
	accepted, err = to.Accept()
	check(t, err)
	return dialed, accepted
}

// relay sends a frame of the given size, checks that it arrives, and returns how long that took.
func relay(t testing.TB, from, to transport.Link, size int) time.Duration {
	t.Helper()
	frame, start := make([]byte, size), time.Now()
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(frame)
	sent := make(chan error, 1)
	go func() { sent <- from.Send(frame) }()
	got, err := to.Recv()
	if err := errors.Join(err, <-sent); err != nil || !bytes.Equal(got, frame) {
		t.Errorf("received %d bytes with error %v, want the %d that were sent", len(got), err, size)
	}
	return time.Since(start)
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// bubble runs f as a subtest in virtual time.
func bubble(t *testing.T, name string, f func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, f) })
}

// seeds returns the number of seeds for a test that has n of them without -short.
func seeds(n int) uint64 {
	if testing.Short() {
		return uint64(max(n/20, 1))
	}
	return uint64(n)
}

// A packet is a message as DESIGN.md specifies it. The tests do not use the package's own encoder.
type packet struct {
	kind, flags                          byte
	toRun, fromRun, toSerial, fromSerial uint64
	stamp, echo, delay                   uint64
	seq, ack, held, limit                uint64
	name                                 string
	payload                              []byte
}

const (
	kindPing = 1 + iota
	kindOpen
	kindAck
	kindData
	kindClose
	kindReset

	urgent = 1
)

func (p *packet) varints() []*uint64 {
	return []*uint64{&p.toSerial, &p.fromSerial, &p.stamp, &p.echo, &p.delay, &p.seq, &p.ack, &p.held, &p.limit}
}

func (p packet) bytes() []byte {
	b := []byte{0x89, 'G', 'V', 1, p.kind, p.flags}
	b = binary.BigEndian.AppendUint32(b, uint32(len(p.payload)))
	b = binary.BigEndian.AppendUint64(b, p.toRun)
	b = binary.BigEndian.AppendUint64(b, p.fromRun)
	for _, n := range p.varints() {
		b = binary.AppendUvarint(b, *n)
	}
	return slices.Concat(b, []byte{byte(len(p.name))}, []byte(p.name), p.payload)
}

// parse decodes a valid message.
func parse(b []byte) packet {
	p := packet{kind: b[4], flags: b[5], toRun: binary.BigEndian.Uint64(b[10:]), fromRun: binary.BigEndian.Uint64(b[18:])}
	b = b[26:]
	for _, n := range p.varints() {
		var size int
		*n, size = binary.Uvarint(b)
		b = b[size:]
	}
	p.name, p.payload = string(b[1:1+b[0]]), b[1+b[0]:]
	return p
}
