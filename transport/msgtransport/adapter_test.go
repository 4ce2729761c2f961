package msgtransport_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

type connectFunc = func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error)

// hooks changes the connections of an adapter. A nil function changes nothing.
type hooks struct {
	publish func(c msgtransport.Conn, inbox string, message []byte) error
	close   func() error // is called after the connection has closed
}

type hookedConn struct {
	msgtransport.Conn
	hooks
}

func (c hookedConn) Publish(inbox string, message []byte) error {
	if c.publish == nil {
		return c.Conn.Publish(inbox, message)
	}
	return c.publish(c.Conn, inbox, message)
}

func (c hookedConn) Close() error {
	err := c.Conn.Close()
	if c.close == nil {
		return err
	}
	return c.close()
}

func (b *bus) with(h hooks) msgtransport.Broker {
	return msgtransport.Broker{Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
		c, err := b.connect(ctx, inbox, deliver)
		return hookedConn{c, h}, err
	}}
}

// altering returns an adapter that publishes the result of f, unless that is nil.
func (b *bus) altering(f func(message []byte) []byte) msgtransport.Broker {
	return b.with(hooks{publish: func(_ msgtransport.Conn, inbox string, message []byte) error {
		if message = f(message); message != nil {
			b.inject(inbox, message)
		}
		return nil
	}})
}

func TestListenChecksArguments(t *testing.T) {
	b := newBus(1, faults{})
	for _, c := range []struct {
		addr   transport.Addr
		broker msgtransport.Broker
		opts   *streamtransport.Options
		want   []string
	}{
		{want: []string{"1 to 64", "Connect is nil"}},
		{addr: addr("node.1"), broker: b.broker(), want: []string{`"bus:node.1"`, "letters, digits"}},
		{addr: addr(lobby), broker: b.broker(), want: []string{"is reserved"}},
		{addr: addr(strings.Repeat("n", 65)), broker: b.broker(), want: []string{"1 to 64"}},
		{addr: transport.MakeAddr("", "n"), broker: b.broker(), want: []string{"no network"}},
		{addr: addr("n"), broker: msgtransport.Broker{Connect: b.connect, MaxMessage: 511}, want: []string{"MaxMessage is 511"}},
		{addr: addr("n"), broker: msgtransport.Broker{Connect: b.connect, MaxMessage: 16<<20 + 1}, want: []string{"to 16777216"}},
		{addr: addr("n"), broker: b.broker(), opts: &streamtransport.Options{Advertise: addr("m")}, want: []string{"Advertise must not"}},
		{addr: addr("n"), broker: b.broker(), opts: &streamtransport.Options{MaxFrame: 1}, want: []string{`"bus:n": MaxFrame 1`}},
	} {
		_, err := msgtransport.Listen(t.Context(), c.addr, c.broker, c.opts)
		wantText(t, "the error of Listen", err, c.want...)
	}
	if got := b.take(); got.connects > 0 {
		t.Errorf("Listen has connected %d times with invalid arguments", got.connects)
	}
}

func TestInboxNeedsNoCredentialsOnAnyNetwork(t *testing.T) {
	bubble(t, "ws", func(t *testing.T) {
		tr, err := msgtransport.Listen(t.Context(), transport.MakeAddr("ws", "n"), newBus(1, faults{}).broker(), nil)
		check(t, err)
		check(t, tr.Close())
	})
}

// TestListenFails also checks, through the bubble, that no goroutine is left.
func TestListenFails(t *testing.T) {
	errTooLarge := errors.New("maximum payload exceeded")
	ifLarge := func(f func([]byte) []byte) func(*bus) msgtransport.Broker {
		return func(b *bus) msgtransport.Broker {
			return b.altering(func(message []byte) []byte {
				if len(message) >= 32<<10 {
					return f(message)
				}
				return message
			})
		}
	}
	const size = "Broker.MaxMessage with a message of 32768 bytes"
	for _, c := range []struct {
		name    string
		broker  func(*bus) msgtransport.Broker
		timeout time.Duration
		want    string
		wraps   error
	}{
		{name: "down", want: "connect to the broker", wraps: errBusDown, broker: func(b *bus) msgtransport.Broker {
			b.setDown(true)
			return b.broker()
		}},
		{name: "dark", want: "no response within 30s", broker: func(b *bus) msgtransport.Broker {
			b.isDark = true
			return b.broker()
		}},
		{name: "deadline", timeout: time.Second, want: "connect to the broker", wraps: context.DeadlineExceeded, broker: func(b *bus) msgtransport.Broker {
			b.isDark = true
			return b.broker()
		}},
		{name: "no subscription", want: "check that Broker.Connect subscribes", broker: func(b *bus) msgtransport.Broker {
			return b.altering(func([]byte) []byte { return nil })
		}},
		{name: "only text", want: "preserves arbitrary bytes", broker: func(b *bus) msgtransport.Broker {
			return b.altering(func(message []byte) []byte { return bytes.ToValidUTF8(message, []byte("?")) })
		}},
		{name: "drops large messages", want: size, broker: ifLarge(func([]byte) []byte { return nil })},
		{name: "truncates large messages", want: size, broker: ifLarge(func(m []byte) []byte { return m[:len(m)-1] })},
		{name: "refuses large messages", want: size, wraps: errTooLarge, broker: func(b *bus) msgtransport.Broker {
			return b.with(hooks{publish: func(c msgtransport.Conn, inbox string, message []byte) error {
				if len(message) > 8000 {
					return errTooLarge
				}
				return c.Publish(inbox, message)
			}})
		}},
	} {
		bubble(t, c.name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			if c.timeout > 0 {
				ctx, cancel = context.WithTimeout(ctx, c.timeout)
			}
			defer cancel()
			b := newBus(1, faults{latency: time.Millisecond})
			tr, err := msgtransport.Listen(ctx, addr("n"), c.broker(b), nil)
			wantText(t, "the error of Listen", err, c.want)
			if tr != nil || c.wraps != nil && !errors.Is(err, c.wraps) {
				t.Errorf("Listen = %v, %v; want an error that wraps %v", tr, err, c.wraps)
			}
			b.each("", func(*client) { t.Error("a connection is still open") })
		})
	}
}

// TestMaxMessageIsKept uses the longest names, which leave the least room for a payload.
func TestMaxMessageIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		b.maxMessage = 512
		b.watch = func(_ string, message []byte) {
			if len(message) > 512 {
				t.Errorf("published %d bytes", len(message))
			}
		}
		dialed, accepted := link(t, b.listen(t, strings.Repeat("a", 64)), b.listen(t, strings.Repeat("b", 64)))
		b.setFaults(faults{latency: time.Millisecond, lost: .3}) // would make one dial in thirty fail
		relay(t, dialed, accepted, 100_000)
	})
}

func TestAdapterMistakesAreNamed(t *testing.T) {
	listenWith := func(t *testing.T, connect connectFunc) error {
		_, err := msgtransport.Listen(t.Context(), addr("n"), msgtransport.Broker{Connect: connect}, nil)
		return err
	}
	for _, m := range append(nodetest.Mistakes(), nodetest.NoConn()) {
		bubble(t, "Connect/"+m.Name, func(t *testing.T) {
			m.Want(t, "Broker.Connect", listenWith(t, func(context.Context, string, func([]byte)) (msgtransport.Conn, error) {
				return nil, m.Make()
			}))
		})
	}
	for _, m := range nodetest.Mistakes() {
		bubble(t, "Close/"+m.Name, func(t *testing.T) {
			m.Want(t, "Conn.Close", listen(t, "n", newBus(1, faults{}).with(hooks{close: m.Make}), nil).Close())
		})
		bubble(t, "Publish/"+m.Name, func(t *testing.T) {
			var isFaulty atomic.Bool
			b := newBus(1, faults{latency: time.Millisecond})
			faulty := b.with(hooks{publish: func(c msgtransport.Conn, inbox string, message []byte) error {
				if isFaulty.Load() {
					return m.Make()
				}
				return c.Publish(inbox, message)
			}})
			nodes := []*node{startNode(t, b.listen(t, "n0"), 1, nil), startNode(t, listen(t, "n1", faulty, nil), 2, nil)}
			isFaulty.Store(true)
			time.Sleep(time.Minute)
			m.Want(t, "Conn.Publish", nodes[1].Status().AddressError)
			if got := b.take(); got.connects > 100 {
				t.Errorf("connected %d times in a minute", got.connects)
			}
			isFaulty.Store(false)
			agree(t, nodes, "k", 1)
		})
	}
}

// TestAdapterThatHangs has an adapter whose first connection never returns from Publish or Close, and whose second Connect
// ignores its context.
func TestAdapterThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, release := newBus(1, faults{latency: time.Millisecond}), make(chan struct{})
		var isHanging atomic.Bool
		hang := func() error {
			<-release
			return nil
		}
		hanging := b.with(hooks{close: hang, publish: func(c msgtransport.Conn, inbox string, message []byte) error {
			if isHanging.Load() {
				return hang()
			}
			return c.Publish(inbox, message)
		}})
		var calls atomic.Int64
		from := listen(t, "from", msgtransport.Broker{Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
			switch calls.Add(1) {
			case 1:
				return hanging.Connect(ctx, inbox, deliver)
			case 2:
				_ = hang()
			}
			return b.connect(ctx, inbox, deliver)
		}}, nil)

		dialed, accepted := link(t, from, b.listen(t, "to"))
		isHanging.Store(true)
		if took := relay(t, dialed, accepted, 10); took > 13*time.Second {
			t.Errorf("the frame took %v", took)
		}
		check(t, from.Close())
		close(release)
		synctest.Wait()
		b.each("from", func(*client) { t.Error("the connection that came too late is still open") })
	})
}

// TestStuckPublishIsNoticed keeps segments arriving, which must not pass for signs of life.
func TestStuckPublishIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		dialed, _ := link(t, b.listen(t, "from"), b.listen(t, "to"))
		b.each("to", func(c *client) { c.isStuck = true })
		b.take()
		for range 10 {
			check(t, dialed.Send(nil))
			time.Sleep(time.Second)
		}
		if got := b.take(); got.connects != 1 {
			t.Errorf("reconnected %d times, want once", got.connects)
		}
	})
}

func TestBlockedInboxIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		blocking := b.with(hooks{publish: func(c msgtransport.Conn, inbox string, message []byte) error {
			if inbox == "n0" {
				<-c.(*client).closed
			}
			return c.Publish(inbox, message)
		}})
		n := startNode(t, listen(t, "n1", blocking, nil), 1, nil)
		time.Sleep(10 * time.Second)
		wantText(t, "the log", n.log, `Conn.Publish is blocked with a message for inbox \"n0\"`)
	})
}

// TestContextLastsAsLongAsConnection has an adapter that subscribes only until its context is done.
func TestContextLastsAsLongAsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		var connection context.Context
		listening, cancel := context.WithCancel(t.Context())
		tr, err := msgtransport.Listen(listening, addr("n"), msgtransport.Broker{
			Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
				connection = ctx
				return b.connect(ctx, inbox, deliver)
			},
		}, nil)
		cancel()
		check(t, err)
		time.Sleep(time.Minute)
		before := connection.Err()
		check(t, tr.Close())
		if after := connection.Err(); before != nil || after == nil || b.take().connects != 1 {
			t.Errorf("the context has the error %v before Close, and %v after it", before, after)
		}
	})
}

// TestConcurrentDelivery has an adapter that starts a goroutine for each message.
func TestConcurrentDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		broker := msgtransport.Broker{MaxMessage: 512, Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
			return b.connect(ctx, inbox, func(message []byte) { go deliver(bytes.Clone(message)) })
		}}
		dialed, accepted := link(t, listen(t, "from", broker, nil), listen(t, "to", broker, nil))
		relay(t, dialed, accepted, 500_000)
		if got := b.take(); got.resent > 0 {
			t.Errorf("%d of %d segments were sent twice", got.resent, got.segments)
		}
	})
}

// TestRefusedInboxDisturbsNoLink has a broker that returns an error for the inbox of a seed that does not exist.
func TestRefusedInboxDisturbsNoLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		strict := b.with(hooks{publish: func(c msgtransport.Conn, inbox string, message []byte) error {
			if inbox == "n0" {
				return fmt.Errorf("no such queue: %w", context.DeadlineExceeded)
			}
			return c.Publish(inbox, message)
		}})
		n := startNode(t, listen(t, "n1", strict, nil), 1, nil)
		time.Sleep(time.Minute)
		wantText(t, "the log", n.log.Records("message not published", slog.LevelWarn), "no such queue")
		attempts := n.Status().Attempts
		wantText(t, "Attempts", attempts, `publish to inbox "n0": no such queue`)
		if got := b.take(); got.connects != 1 {
			t.Errorf("connected %d times, want once", got.connects)
		}
	})
}

// TestBrokerThatHasBecomeSlow lets every Connect after the first take longer than the usual timeout.
func TestBrokerThatHasBecomeSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		var calls atomic.Int64
		slow := msgtransport.Broker{Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
			if calls.Add(1) > 1 {
				select {
				case <-time.After(8 * time.Second):
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			}
			return b.connect(ctx, inbox, deliver)
		}}
		from, to := listen(t, "from", slow, nil), b.listen(t, "to")
		b.each("from", freeze)
		time.Sleep(6 * time.Minute)
		dialed, accepted := link(t, from, to)

		b.each("from", freeze) // now the transport knows how long it takes
		if took := relay(t, dialed, accepted, 10); took > 15*time.Second {
			t.Errorf("the frame took %v", took)
		}
	})
}
