package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

func listen(t testing.TB, url, name string, options ...nats.Option) *Transport {
	t.Helper()
	tr, err := Listen(url, "test", name, append(options, hurried)...)
	check(t, err)
	t.Cleanup(func() { tr.Close() })
	return tr
}

func TestTransport(t *testing.T) {
	b := startBrokerWith(t, &server.Options{})
	silent := b.connect(t)
	_, err := silent.Subscribe("grapevine.test.link.silent", func(*nats.Msg) {})
	check(t, err)
	check(t, silent.Flush())

	listenAll := func(t *testing.T, b *broker, n int) (ts []transport.Transport) {
		for range n {
			ts = append(ts, listen(t, b.url(), rand.Text()))
		}
		return ts
	}
	conformance.TestTransport(t, conformance.TransportHarness{
		New: func(t *testing.T, n int) []transport.Transport { return listenAll(t, b, n) },
		Flaky: func(t *testing.T, n int) ([]transport.Transport, func(bool)) {
			own := startBrokerWith(t, &server.Options{})
			return listenAll(t, own, n), own.setFailing(t)
		},
		MaxFrame: server.MAX_PAYLOAD_SIZE - headerSize,
		Silent:   transport.MakeAddr("nats", "silent"),
		Timeout:  5 * patience,
	})
}

func BenchmarkTransport(b *testing.B) {
	b.Run("nats", func(b *testing.B) {
		url := startBrokerWith(b, &server.Options{}).url()
		conformance.BenchmarkTransport(b, listen(b, url, "from"), listen(b, url, "to"))
	})
	b.Run("streamtransport", func(b *testing.B) {
		listen := func() transport.Transport {
			tr, err := streamtransport.Listen("127.0.0.1:0", nil)
			check(b, err)
			b.Cleanup(func() { tr.Close() })
			return tr
		}
		conformance.BenchmarkTransport(b, listen(), listen())
	})
}

func message(kind byte, sent, consumed uint64, frame string) []byte {
	data := binary.BigEndian.AppendUint64([]byte{kind}, sent)
	data = binary.BigEndian.AppendUint64(data, consumed)
	return append(data, frame...)
}

// A rawPeer is a plain NATS client that has opened a link to a transport.
type rawPeer struct {
	tr    *Transport
	link  *link // the accepted end
	conn  *nats.Conn
	inbox *nats.Subscription
}

func newRawPeer(t *testing.T) *rawPeer {
	t.Helper()
	b := startBrokerWith(t, &server.Options{})
	p := &rawPeer{tr: listen(t, b.url(), "node"), conn: b.connect(t)}
	context.AfterFunc(patient(t), func() { p.tr.Close() }) // ends a call that hangs
	var err error
	p.inbox, err = p.conn.SubscribeSync("grapevine.test.link.raw.run.id")
	check(t, err)
	check(t, p.conn.PublishRequest("grapevine.test.link.node", p.inbox.Subject, message(kindOpen, 0, 0, "")))
	l, err := p.tr.Accept()
	check(t, err)
	p.link = l.(*link)
	return p
}

func (p *rawPeer) send(t *testing.T, data []byte) {
	t.Helper()
	check(t, p.conn.PublishRequest(p.link.local, p.inbox.Subject, data))
}

// await skips messages until one of the given kind arrives.
func (p *rawPeer) await(t *testing.T, kind byte) []byte {
	t.Helper()
	ctx := patient(t)
	for {
		m, err := p.inbox.NextMsgWithContext(ctx)
		check(t, err)
		if m.Data[0] == kind {
			return m.Data
		}
	}
}

// wantClosed checks that Recv returns the given number of frames, and then an error that names the reason.
func wantClosed(t *testing.T, l transport.Link, frames int, reason string) {
	t.Helper()
	for n := 0; ; n++ {
		_, err := l.Recv()
		if err == nil {
			continue
		}
		if n != frames || !errors.Is(err, transport.ErrClosed) || !strings.Contains(err.Error(), reason) {
			t.Errorf("Recv = %v after %d frames, want ErrClosed because %q after %d", err, n, reason, frames)
		}
		return
	}
}

func TestBadMessagesCloseTheLink(t *testing.T) {
	first := message(kindFrame, 0, 0, "first")
	next := cost([]byte("first"))
	var flood [][]byte
	for sent := uint64(0); sent <= window; sent += frameOverhead {
		flood = append(flood, message(kindFrame, sent, 0, ""))
	}
	for _, c := range []struct {
		name     string
		messages [][]byte
		frames   int
		reason   string
	}{
		{name: "empty", messages: [][]byte{nil}, reason: "truncated"},
		{name: "short", messages: [][]byte{first[:headerSize-1]}, reason: "truncated"},
		{name: "unknown kind", messages: [][]byte{message(9, 0, 0, "")}, reason: "kind 9"},
		{name: "gap", messages: [][]byte{first, message(kindFrame, 2*next, 0, "third")}, frames: 1, reason: "lost"},
		{name: "gap at the tail", messages: [][]byte{first, message(kindAck, 2*next, 0, "")}, frames: 1, reason: "lost"},
		{name: "duplicate", messages: [][]byte{first, first}, frames: 1, reason: "lost"},
		{name: "ack of unsent frames", messages: [][]byte{message(kindAck, 0, 1, "")}, reason: "acknowledgment"},
		{name: "flood", messages: flood, frames: len(flood) - 1, reason: "window"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newRawPeer(t)
			for _, data := range c.messages {
				p.send(t, data)
			}
			p.await(t, kindClose)
			wantClosed(t, p.link, c.frames, c.reason)
		})
	}
}

// FuzzReceive checks that no message makes a link panic, queue more than it has counted, or widen its window.
func FuzzReceive(f *testing.F) {
	f.Add(message(kindFrame, 0, 0, "frame"), message(kindAck, frameOverhead+5, 100, ""))
	f.Add(message(kindAck, 0, 101, ""), []byte{kindClose})
	f.Fuzz(func(t *testing.T, first, second []byte) {
		l := new(Transport).newLink("peer", "id")
		l.sent = 100
		if l.receive(first) == nil {
			l.receive(second)
		}
		var queued uint64
		for _, frame := range l.queue {
			queued += cost(frame)
		}
		if queued != l.arrived || l.acked > l.sent {
			t.Errorf("queued %d of %d that have arrived; %d of %d are acknowledged", queued, l.arrived, l.acked, l.sent)
		}
	})
}

// TestStrayMessagesAreIgnored sends messages that neither belong to the open link nor open a valid one.
func TestStrayMessagesAreIgnored(t *testing.T) {
	const prefix = "grapevine.test.link."
	p := newRawPeer(t)
	open, long := message(kindOpen, 0, 0, ""), strings.Repeat("x", 65)
	for _, m := range []*nats.Msg{
		{Subject: p.link.local, Reply: prefix + "other.run.id", Data: message(kindClose, 0, 0, "")},
		{Subject: p.link.local, Reply: prefix + "raw.other.id", Data: message(kindFrame, 0, 0, "stray")},
		{Subject: p.link.local, Data: message(kindFrame, 0, 0, "stray")},
		{Subject: p.tr.subject("new"), Reply: prefix + "raw.run.new"},
		{Subject: p.tr.subject("new"), Reply: prefix + "raw.run.new", Data: open},
		{Subject: prefix + "node", Data: open},
		{Subject: prefix + "node", Reply: prefix + "raw.run.new"},
		{Subject: prefix + "node", Reply: prefix + "raw.run.new", Data: message(kindAck, 0, 0, "")},
		{Subject: prefix + "node", Reply: prefix + "node", Data: open},
		{Subject: prefix + "node", Reply: "raw.run.new", Data: open},
		{Subject: prefix + "node", Reply: prefix + long + ".run.new", Data: open},
		{Subject: prefix + "node", Reply: prefix + "raw." + long + ".new", Data: open},
		{Subject: prefix + "node", Reply: prefix + "raw.run." + long, Data: open},
		{Subject: prefix + "node", Reply: prefix + "last.run.new", Data: open}, // valid, and handled after the others
	} {
		check(t, p.conn.PublishMsg(m))
	}
	p.send(t, message(kindFrame, 0, 0, "real"))
	if frame, err := p.link.Recv(); err != nil || string(frame) != "real" {
		t.Errorf("Recv = %q, %v, want the peer's frame", frame, err)
	}
	l, err := p.tr.Accept()
	check(t, err)
	if got := l.Peer().Addr.String(); got != "last" {
		t.Errorf("Accept returns a link from %q, want only the valid one", got)
	}
}

// TestHeartbeatsRevealLosses checks the losses that no later frame reveals.
func TestHeartbeatsRevealLosses(t *testing.T) {
	t.Parallel()
	t.Run("last frame", func(t *testing.T) {
		t.Parallel()
		p := newRawPeer(t)
		check(t, p.link.Send(nil))
		p.await(t, kindFrame)
		if got, want := p.await(t, kindAck), message(kindAck, frameOverhead, 0, ""); !slices.Equal(got, want) {
			t.Errorf("the heartbeat is %v, want %v", got, want)
		}
	})
	t.Run("close", func(t *testing.T) {
		p := newRawPeer(t)
		check(t, p.link.Close())
		p.await(t, kindClose)
		p.send(t, message(kindAck, 0, 0, "")) // as if the close had been lost
		p.await(t, kindClose)
	})
	t.Run("disconnected peer", func(t *testing.T) {
		p := newRawPeer(t)
		check(t, p.inbox.Unsubscribe())
		check(t, p.conn.Flush())
		p.tr.eachLink((*link).heartbeat)
		wantClosed(t, p.link, 0, "not connected")
	})
	t.Run("silent peer", func(t *testing.T) {
		p := newRawPeer(t)
		for range maxSilence + 1 {
			p.tr.eachLink((*link).heartbeat)
		}
		wantClosed(t, p.link, 0, "does not respond")
	})
}

// TestSharedName checks that two transports with one name do not disturb each other's links.
func TestSharedName(t *testing.T) {
	url := startBrokerWith(t, &server.Options{}).url()
	first, second, other := listen(t, url, "twin"), listen(t, url, "twin"), listen(t, url, "other")
	ctx := patient(t)
	for _, tr := range []*Transport{first, second, other} {
		context.AfterFunc(ctx, func() { tr.Close() }) // ends a call that hangs
	}
	relay := func(from, to transport.Link) error {
		from.Send(nil)
		_, err := to.Recv()
		return err
	}
	accept := func(tr *Transport) transport.Link {
		l, err := tr.Accept()
		check(t, err)
		return l
	}

	dialed, err := first.Dial(ctx, other.Addr())
	check(t, err)
	accepted := accept(other)
	for range 100 {
		check(t, relay(dialed, accepted))
		check(t, relay(accepted, dialed))
	}

	dialed, err = other.Dial(ctx, first.Addr())
	check(t, err)
	winner, loser := accept(first), accept(second)
	if dialed.(*link).remote != winner.(*link).local {
		winner, loser = loser, winner
	}
	check(t, loser.Close())
	for range 100 {
		check(t, relay(dialed, winner))
		check(t, relay(winner, dialed))
	}
}

func TestFullBacklogRefuses(t *testing.T) {
	url := startBrokerWith(t, &server.Options{}).url()
	from, to := listen(t, url, "from"), listen(t, url, "to")
	for range backlogSize {
		_, err := from.Dial(t.Context(), to.Addr())
		check(t, err)
	}
	if _, err := from.Dial(t.Context(), to.Addr()); err == nil || !strings.Contains(err.Error(), "peer has closed") {
		t.Errorf("Dial = %v, want a refusal", err)
	}
}

// TestOutlastsReconnectLimit checks that a caller's options cannot make the plugins give up.
func TestOutlastsReconnectLimit(t *testing.T) {
	b := startBroker(t)
	var outage sync.WaitGroup
	limited := func(o *nats.Options) error {
		o.MaxReconnect = 1
		outage.Add(1)
		done := sync.OnceFunc(outage.Done)
		o.ClosedCB = func(*nats.Conn) { done() }
		o.CustomReconnectDelayCB = func(attempts int) time.Duration {
			if attempts > nats.DefaultMaxReconnect+1 {
				done()
			}
			return time.Millisecond
		}
		return nil
	}
	from, to := listen(t, b.url(), "from", limited), listen(t, b.url(), "to", limited)
	r, err := OpenResolver(b.url(), "test", limited, hurried)
	check(t, err)
	defer r.Close()
	l, err := from.Dial(patient(t), to.Addr())
	check(t, err)

	b.stop()
	outage.Wait()
	wantClosed(t, l, 0, "NATS broker")
	if _, err := from.Dial(patient(t), to.Addr()); !errors.Is(err, errNoBroker) {
		t.Fatalf("during the outage, Dial = %v, want %v", err, errNoBroker)
	}
	eventually(t, b.start)
	register(t, r, from.Addr())
	eventually(t, func() error {
		_, err := from.Dial(t.Context(), to.Addr())
		return err
	})
}

// TestStalledBroker checks that calls remain interruptible while the NATS client is blocked in a write.
func TestStalledBroker(t *testing.T) {
	b := startBrokerWith(t, &server.Options{})
	unblock, blocked := make(chan struct{}), make(chan struct{}, 1)
	from := listen(t, b.url(), "from", nats.SetCustomDialer(blockingConn{blocked: blocked, unblock: unblock}))
	to := listen(t, b.url(), "to")
	defer close(unblock)
	l, err := from.Dial(patient(t), to.Addr())
	check(t, err)
	check(t, l.Send(make([]byte, window)))
	<-blocked

	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := from.Dial(ctx, to.Addr()); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Dial = %v, want context.DeadlineExceeded", err)
	}
	go l.Close()
	if err := l.Send(nil); !errors.Is(err, transport.ErrClosed) {
		t.Errorf("Send = %v, want ErrClosed", err)
	}
}

// A blockingConn is a connection, and its own dialer. A write of a whole window blocks until unblock is closed.
type blockingConn struct {
	net.Conn
	blocked, unblock chan struct{}
}

func (c blockingConn) Dial(network, address string) (_ net.Conn, err error) {
	c.Conn, err = net.Dial(network, address)
	return c, err
}

func (c blockingConn) Write(data []byte) (int, error) {
	if len(data) >= window {
		c.blocked <- struct{}{}
		<-c.unblock
	}
	return c.Conn.Write(data)
}

// TestClosedConnectionEndsAccept checks that a node learns when the NATS client has given up.
func TestClosedConnectionEndsAccept(t *testing.T) {
	p := newRawPeer(t)
	p.tr.conn.Close()
	if _, err := p.tr.Accept(); !errors.Is(err, transport.ErrClosed) || !strings.Contains(err.Error(), "NATS has closed") {
		t.Errorf("Accept = %v, want ErrClosed with its cause", err)
	}
}

func TestListenErrors(t *testing.T) {
	denied := &server.Permissions{Subscribe: &server.SubjectPermission{Deny: []string{">"}}}
	for _, c := range []struct {
		name    string
		options *server.Options
		want    string
	}{
		{name: "a.b", options: &server.Options{}, want: "letters, digits"},
		{name: "small", options: &server.Options{MaxPayload: 64 << 10}, want: "max_payload is 65536 bytes; raise it to at least 65553"},
		{name: "denied", options: &server.Options{Users: []*server.User{{Username: "u", Password: "p", Permissions: denied}}}, want: "Permissions Violation"},
	} {
		tr, err := Listen(startBrokerWith(t, c.options).url(), "test", c.name, nats.UserInfo("u", "p"), hurried)
		if err == nil {
			tr.Close()
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("Listen as %q = %v, want an error with %q", c.name, err, c.want)
		}
	}
}
