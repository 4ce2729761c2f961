package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

func openBroker(t testing.TB, url string, options ...nats.Option) msgtransport.Broker {
	t.Helper()
	adapter, err := OpenBroker(url, "test", append(options, hurried)...)
	check(t, err)
	return adapter
}

func listenWith(t testing.TB, adapter msgtransport.Broker, name string, opts *streamtransport.Options) transport.Transport {
	t.Helper()
	tr, err := msgtransport.Listen(patient(t), transport.MakeAddr("nats", name), adapter, opts)
	check(t, err)
	t.Cleanup(func() { tr.Close() })
	return tr
}

func listen(t testing.TB, url, name string, options ...nats.Option) transport.Transport {
	t.Helper()
	return listenWith(t, openBroker(t, url, options...), name, nil)
}

// link returns both ends of a new link. It repeats the dial, because a transport may still be reconnecting.
func link(t *testing.T, from, to transport.Transport) (dialed, accepted transport.Link) {
	t.Helper()
	eventually(t, func() (err error) {
		dialed, err = from.Dial(t.Context(), to.Addr())
		return err
	})
	accepted, err := to.Accept()
	check(t, err)
	return dialed, accepted
}

// relay checks that a frame passes from one end of a link to the other.
func relay(t *testing.T, from, to transport.Link, frame []byte) {
	t.Helper()
	stop := context.AfterFunc(patient(t), func() { to.Close() }) // ends a call that hangs
	defer stop()
	sent := make(chan error, 1)
	go func() { sent <- from.Send(bytes.Clone(frame)) }()
	got, err := to.Recv()
	check(t, err)
	check(t, <-sent)
	if !bytes.Equal(got, frame) {
		t.Fatalf("Recv returns %d bytes that differ from the %d that were sent", len(got), len(frame))
	}
}

// eavesdrop subscribes to all subjects of b. The result returns the messages that b has delivered so far.
func eavesdrop(t *testing.T, b *broker) func() []*nats.Msg {
	t.Helper()
	conn := b.connect(t)
	sub, err := conn.SubscribeSync(">")
	check(t, err)
	check(t, conn.Flush())
	return func() (messages []*nats.Msg) {
		check(t, conn.Flush())
		n, _, err := sub.Pending()
		check(t, err)
		for range n {
			m, err := sub.NextMsg(patience)
			check(t, err)
			messages = append(messages, m)
		}
		return messages
	}
}

func TestTransport(t *testing.T) {
	b := startBrokerWith(t, &server.Options{})
	listenAll := func(t *testing.T, b *broker, n int) (ts []transport.Transport) {
		adapter := openBroker(t, b.proxiedURL(t))
		for range n {
			ts = append(ts, listenWith(t, adapter, rand.Text(), nil))
		}
		return ts
	}
	conformance.TestTransport(t, conformance.TransportHarness{
		New: func(t *testing.T, n int) []transport.Transport { return listenAll(t, b, n) },
		Flaky: func(t *testing.T, n int) ([]transport.Transport, func(bool)) {
			own := startBrokerWith(t, &server.Options{})
			return listenAll(t, own, n), own.setFailing(t)
		},
		MaxFrame: streamtransport.DefaultMaxFrame,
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

// TestSubjects pins the subjects, on which the broker's permissions and the nodes of other versions depend.
func TestSubjects(t *testing.T) {
	b := startBrokerWith(t, &server.Options{})
	overheard := eavesdrop(t, b)
	custom := nats.CustomInboxPrefix("custom") // the caller may pass the same options to the resolver
	link(t, listen(t, b.url(), "a", custom), listen(t, b.url(), "b"))
	subjects := make(map[string]bool)
	for _, m := range overheard() {
		subjects[m.Subject] = true
	}
	got, want := slices.Sorted(maps.Keys(subjects)), []string{"grapevine.test.inbox.a", "grapevine.test.inbox.b"}
	if !slices.Equal(got, want) {
		t.Errorf("the messages have the subjects %q, want %q", got, want)
	}
}

// TestMaxPayload checks that frames of any size pass, whatever the limit of the server or the account.
func TestMaxPayload(t *testing.T) {
	for _, c := range []struct {
		config string
		want   int
	}{
		{config: "max_payload: 1MB", want: 128 << 10}, // the default
		{config: "max_payload: 65553", want: 65553},
		{config: "max_payload: 512", want: 512},
		{config: "no_auth_user: u, accounts {A {users: [{user: u, password: p}], limits {max_payload: 8192}}}", want: 8192},
	} {
		t.Run(fmt.Sprint(c.want), func(t *testing.T) {
			options := new(server.Options)
			check(t, options.ProcessConfigString(c.config))
			options.NoLog = true
			url := startBrokerWith(t, options).url()
			for range 20 { // an account's limit races with the end of the handshake
				if got := openBroker(t, url).MaxMessage; got != c.want {
					t.Fatalf("with %q, MaxMessage = %d, want %d", c.config, got, c.want)
				}
			}
			dialed, accepted := link(t, listen(t, url, "from"), listen(t, url, "to"))
			relay(t, dialed, accepted, bytes.Repeat([]byte(rand.Text()), 50_000))
		})
	}
}

// TestEncryption checks that the README's option hides the frames from the broker.
func TestEncryption(t *testing.T) {
	keyring, err := transport.NewKeyring([]byte(rand.Text()))
	check(t, err)
	for _, opts := range []*streamtransport.Options{nil, {TLS: keyring.TLS()}} {
		b := startBrokerWith(t, &server.Options{})
		overheard := eavesdrop(t, b)
		adapter := openBroker(t, b.url())
		dialed, accepted := link(t, listenWith(t, adapter, "from", opts), listenWith(t, adapter, "to", opts))
		frame := []byte(rand.Text())
		relay(t, dialed, accepted, frame)
		relay(t, accepted, dialed, nil)
		relay(t, dialed, accepted, nil) // the broker has now passed the first frame to every subscriber

		isReadable := false
		for _, m := range overheard() {
			isReadable = isReadable || bytes.Contains(m.Data, frame)
		}
		if isReadable != (opts == nil) {
			t.Errorf("with TLS %t, the broker can read the frame: %t", opts != nil, isReadable)
		}
	}
}

// TestSharedName checks that two transports with one name do not disturb each other's links.
func TestSharedName(t *testing.T) {
	url := startBrokerWith(t, &server.Options{}).url()
	first, second, other := listen(t, url, "twin"), listen(t, url, "twin"), listen(t, url, "other")
	exchange := func(a, b transport.Link) {
		for i := range 100 {
			relay(t, a, b, fmt.Append(nil, i))
			relay(t, b, a, fmt.Append(nil, i))
		}
	}
	exchange(link(t, first, other))
	exchange(link(t, second, other))

	dialed, err := other.Dial(patient(t), first.Addr())
	check(t, err)
	accepted := make(chan transport.Link, 2) // one for each twin
	var accepting sync.WaitGroup
	for _, twin := range []transport.Transport{first, second} {
		accepting.Go(func() {
			if l, err := twin.Accept(); err == nil {
				accepted <- l
			}
		})
	}
	select {
	case l := <-accepted:
		exchange(dialed, l)
	case <-patient(t).Done():
		t.Error("neither transport has accepted the link")
	}
	first.Close()
	second.Close()
	accepting.Wait()
	if len(accepted) > 0 {
		t.Error("both transports have accepted the link")
	}
}

// TestClientDoesNotReconnect checks that a caller's options cannot make the NATS client compete with the transport.
func TestClientDoesNotReconnect(t *testing.T) {
	b := startBrokerWith(t, &server.Options{})
	eager := func(o *nats.Options) error {
		o.AllowReconnect = true
		o.MaxReconnect = -1
		o.RetryOnFailedConnect = true
		return nil
	}
	adapter := openBroker(t, b.url(), eager)
	conn, err := adapter.Connect(t.Context(), "node", func([]byte) {})
	check(t, err)
	defer conn.Close()
	if o := conn.(natsConn).Opts; o.AllowReconnect || o.RetryOnFailedConnect {
		t.Fatalf("AllowReconnect = %t and RetryOnFailedConnect = %t, want both false", o.AllowReconnect, o.RetryOnFailedConnect)
	}

	b.stop()
	eventually(t, func() error {
		if err := conn.Publish("node", nil); !errors.Is(err, nats.ErrConnectionClosed) {
			return fmt.Errorf("during the outage, Publish = %v, want ErrConnectionClosed", err)
		}
		return nil
	})
}

// TestOutlastsReconnectLimit checks that a caller's options cannot make the plugins give up.
func TestOutlastsReconnectLimit(t *testing.T) {
	b := startBroker(t)
	var attempts atomic.Int64 // of the resolver
	var dialer countingDialer // of one transport
	limited := func(o *nats.Options) error {
		o.MaxReconnect = 1
		o.CustomReconnectDelayCB = func(int) time.Duration {
			attempts.Add(1)
			return time.Millisecond
		}
		return nil
	}
	from, to := listen(t, b.url(), "from", limited, nats.SetCustomDialer(&dialer)), listen(t, b.url(), "to", limited)
	r, err := OpenResolver(b.url(), "test", limited, hurried)
	check(t, err)
	defer r.Close()

	b.stop()
	eventually(t, func() error {
		if attempts.Load() <= nats.DefaultMaxReconnect+1 || dialer.failures.Load() < 3 {
			return fmt.Errorf("the resolver has made %d attempts, and the transport %d", attempts.Load(), dialer.failures.Load())
		}
		return nil
	})
	eventually(t, b.start)
	register(t, r, from.Addr())
	dialed, accepted := link(t, from, to)
	relay(t, dialed, accepted, []byte("after"))
}

// A countingDialer counts the dials that fail.
type countingDialer struct{ failures atomic.Int64 }

func (d *countingDialer) Dial(network, address string) (net.Conn, error) {
	conn, err := net.Dial(network, address)
	if err != nil {
		d.failures.Add(1)
	}
	return conn, err
}

// TestOutlastsOneServer checks that a transport moves to another server of its list.
func TestOutlastsOneServer(t *testing.T) {
	first, second := startBrokerWith(t, &server.Options{}), startBrokerWith(t, &server.Options{})
	adapter := openBroker(t, first.url()+","+second.url(), nats.DontRandomize())
	from, to := listenWith(t, adapter, "from", nil), listenWith(t, adapter, "to", nil)
	first.stop()
	dialed, accepted := link(t, from, to)
	relay(t, dialed, accepted, []byte("after"))
}

// TestStalledBroker checks that calls remain interruptible while the NATS client is blocked in a write, and that the transport
// then replaces the connection.
func TestStalledBroker(t *testing.T) {
	t.Parallel()
	b := startBrokerWith(t, &server.Options{})
	dialer := &stallingDialer{stalled: make(chan struct{}), release: t.Context().Done()}
	from, to := listen(t, b.url(), "from", nats.SetCustomDialer(dialer)), listen(t, b.url(), "to")
	l, _ := link(t, from, to)
	dialer.isArmed.Store(true)
	sent := make(chan error, 1)
	go func() {
		var err error
		for err == nil {
			err = l.Send(make([]byte, 1<<20))
		}
		sent <- err
	}()
	<-dialer.stalled

	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := from.Dial(ctx, transport.MakeAddr("nats", "absent")); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Dial = %v, want context.DeadlineExceeded", err)
	}
	l.Close()
	if err := <-sent; !errors.Is(err, transport.ErrClosed) {
		t.Errorf("Send = %v, want ErrClosed", err)
	}
	dialed, accepted := link(t, to, from)
	relay(t, dialed, accepted, []byte("after"))
}

// A stallingDialer opens connections of which the first write after isArmed is set blocks until release is closed.
type stallingDialer struct {
	isArmed atomic.Bool
	stalled chan struct{} // closed when the write blocks
	release <-chan struct{}
}

func (d *stallingDialer) Dial(network, address string) (net.Conn, error) {
	conn, err := net.Dial(network, address)
	if err != nil {
		return nil, err
	}
	return stallingConn{conn, d}, nil
}

type stallingConn struct {
	net.Conn
	dialer *stallingDialer
}

func (c stallingConn) Write(data []byte) (int, error) {
	if c.dialer.isArmed.Swap(false) {
		close(c.dialer.stalled)
		<-c.dialer.release
	}
	return c.Conn.Write(data)
}

func TestListenErrors(t *testing.T) {
	t.Parallel()
	all := &server.SubjectPermission{Deny: []string{">"}}
	denying := func(p *server.Permissions) *server.Options {
		return &server.Options{Users: []*server.User{{Username: "u", Password: "p", Permissions: p}}}
	}
	for _, c := range []struct {
		cluster, name string
		options       *server.Options
		want          string
	}{
		{cluster: "", name: "a", options: &server.Options{}, want: "cluster name"},
		{cluster: "a.b", name: "a", options: &server.Options{}, want: "cluster name"},
		{cluster: strings.Repeat("x", 65), name: "a", options: &server.Options{}, want: "cluster name"},
		{cluster: "test", name: "a.b", options: &server.Options{}, want: "letters, digits"},
		{cluster: "test", name: "small", options: &server.Options{MaxPayload: 511}, want: "MaxMessage is 511"},
		{cluster: "test", name: "stranger", options: &server.Options{Authorization: "token"}, want: "Authorization Violation"},
		{cluster: "test", name: "deaf", options: denying(&server.Permissions{Subscribe: all}), want: "Permissions Violation"},
		{cluster: "test", name: "mute", options: denying(&server.Permissions{Publish: all}), want: "permissions"},
	} {
		adapter, err := OpenBroker(startBrokerWith(t, c.options).url(), c.cluster, nats.UserInfo("u", "p"), hurried)
		if err == nil {
			var tr *streamtransport.Transport
			tr, err = msgtransport.Listen(patient(t), transport.MakeAddr("nats", c.name), adapter, nil)
			if err == nil {
				tr.Close()
			}
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("listening as %q in cluster %q returns %v, want an error with %q", c.name, c.cluster, err, c.want)
		}
	}
}
