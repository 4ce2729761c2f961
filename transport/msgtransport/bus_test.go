package msgtransport_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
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

// A bus is an adapter for the kit's broker that inspects the messages, and has the faults of a bad client. Like a careless one, it
// wipes each message after using it.
type bus struct {
	base       *gossiptest.Broker
	maxMessage int // for the transports; the bus itself has no limit

	mu sync.Mutex // guards the fields below, and those of the clients
	faults
	random  *rand.Rand
	clients []*client
	isDark  bool // Connect gets no response
	watch   func(inbox string, message []byte)
	tally   tally
	seen    map[[3]uint64]bool // the segments, by their stream and number
}

// A tally counts what the clients of a bus have done.
type tally struct{ connects, messages, bytes, segments, resent, probes int }

func newBus(seed uint64, f faults) *bus {
	b := &bus{base: gossiptest.NewBroker(nil), random: rand.New(rand.NewPCG(seed, 0)), seen: make(map[[3]uint64]bool)}
	b.setFaults(f)
	return b
}

// change calls f while no message is being published.
func (b *bus) change(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *bus) setFaults(f faults) {
	b.change(func() { b.faults = f })
	b.base.SetModel(gossiptest.BrokerModel{Latency: f.latency, ByteRate: float64(f.rate)})
}

// take returns the tally since the last call.
func (b *bus) take() (t tally) {
	b.change(func() { t, b.tally = b.tally, tally{} })
	return t
}

// setDown stops or starts the bus. Stopping it breaks all connections.
func (b *bus) setDown(isDown bool) {
	if isDown {
		b.base.Stop()
	} else {
		b.base.Start()
	}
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
	base    msgtransport.Conn
	inbox   string
	deliver func([]byte)
	closed  chan struct{}

	isBroken bool // Publish fails, and nothing arrives
	isDeaf   bool // nothing arrives
	isMute   bool // Publish does nothing
	isStuck  bool // Publish blocks until Close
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
	c := &client{b: b, inbox: inbox, deliver: deliver, closed: make(chan struct{})}
	var err error
	if c.base, err = b.base.Adapter(nil).Connect(context.WithoutCancel(ctx), inbox, c.receive); err != nil {
		return nil, errBusDown
	}
	b.clients = append(b.clients, c)
	return c, nil
}

func (c *client) receive(message []byte) {
	b := c.b
	var delays []time.Duration // of each copy
	b.change(func() {
		for isDue := !c.isDeaf && !c.isBroken; isDue; isDue = b.random.Float64() < b.repeated {
			var delay time.Duration
			if b.random.Float64() < b.late {
				delay = b.random.N(20 * time.Millisecond)
			}
			delays = append(delays, delay)
		}
	})
	deliver := func() {
		own := bytes.Clone(message)
		c.deliver(own)
		clear(own)
	}
	for _, delay := range delays {
		if delay == 0 {
			deliver()
		} else {
			time.AfterFunc(delay, deliver)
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
	case c.isMute:
		return nil
	}
	b.count(message)
	return b.publish(c.base, inbox, message)
}

func (c *client) Close() error {
	c.b.change(func() { c.b.clients = slices.DeleteFunc(c.b.clients, func(x *client) bool { return x == c }) })
	close(c.closed) // panics at a second call
	return errors.Join(c.base.Close(), errors.New("bus: already disconnected"))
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

// publish passes a message to the broker, unless it is lost. The caller holds b.mu.
func (b *bus) publish(c msgtransport.Conn, inbox string, message []byte) error {
	if b.watch != nil {
		b.watch(inbox, message)
	}
	if b.random.Float64() < b.lost || b.drop != nil && b.drop(inbox, parse(message)) {
		return nil
	}
	if c.Publish(inbox, message) != nil {
		return errBusDown
	}
	return nil
}

// inject publishes a message as a client that is not a transport. The message is lost if the broker is down.
func (b *bus) inject(inbox string, message []byte) {
	if c, err := b.base.Adapter(nil).Connect(context.Background(), "injector", func([]byte) {}); err == nil {
		defer c.Close()
		b.change(func() { _ = b.publish(c, inbox, message) })
	}
}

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

// seeds returns the number of seeds for a test that has n of them with GRAPEVINE_FULL=1.
func seeds(n int) uint64 {
	if os.Getenv("GRAPEVINE_FULL") != "1" {
		n = shortrun.Size(n/5, n/50)
	}
	return uint64(max(n, 1))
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
