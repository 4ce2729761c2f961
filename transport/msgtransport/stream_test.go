package msgtransport_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
)

// relayAll opens n links, and returns how long it takes to send a frame on all of them concurrently.
func relayAll(t *testing.T, from, to transport.Transport, n, size int) time.Duration {
	var ends [][2]transport.Link
	for range n {
		dialed, accepted := link(t, from, to)
		ends = append(ends, [...]transport.Link{dialed, accepted})
	}
	start := time.Now()
	var wg sync.WaitGroup
	for _, e := range ends {
		wg.Go(func() { relay(t, e[0], e[1], size) })
	}
	wg.Wait()
	return time.Since(start)
}

// TestBacklog checks that a slow broker gets each segment once, is kept busy, and is not taken for dead.
func TestBacklog(t *testing.T) {
	limited := faults{latency: time.Millisecond, rate: 100_000}
	for _, c := range []struct {
		name        string
		faults      faults
		links, size int
		limit       time.Duration
	}{
		{name: "distant", faults: faults{latency: 200 * time.Millisecond}, links: 1, size: 4e6, limit: 10 * time.Second},
		{name: "very distant", faults: faults{latency: 1500 * time.Millisecond}, links: 1, size: 4e6, limit: 80 * time.Second},
		{name: "limited", faults: limited, links: 1, size: 4e6, limit: 42 * time.Second},
		{name: "limited, 20 links", faults: limited, links: 20, size: 200e3, limit: 47 * time.Second},
		{name: "limited, 1000 links", faults: limited, links: 1000, size: 4e3, limit: 60 * time.Second},
	} {
		bubble(t, c.name, func(t *testing.T) {
			if c.links > 20 {
				shortrun.Skip(t, "the other rows run the same code with less data")
			}
			b := newBus(1, c.faults)
			b.maxMessage = 128 << 10
			from, to := b.listen(t, "from"), b.listen(t, "to")
			b.listen(t, "bystander")
			took := relayAll(t, from, to, c.links, c.size)
			got := b.take()
			t.Logf("%+v in %v", got, took)
			if took > c.limit || got.resent > 0 || got.connects != 3 {
				t.Errorf("took %v, with %d segments sent twice and %d connections; want %v, 0 and 3", took, got.resent, got.connects, c.limit)
			}
		})
	}
}

// TestSuddenBacklog slows the broker down after the window has grown, so that pings wait behind many seconds of segments.
func TestSuddenBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		dialed, accepted := link(t, b.listen(t, "from"), b.listen(t, "to"))
		relay(t, dialed, accepted, 4e6)
		b.setFaults(faults{latency: time.Millisecond, rate: 100_000})
		relay(t, dialed, accepted, 2e6)
		if got := b.take(); got.resent > 0 || got.connects != 2 {
			t.Errorf("%d segments were sent twice, on %d connections; want 0 and 2", got.resent, got.connects)
		}

		// With an even longer queue, the sender hears nothing and may reconnect. The receiver sees the segments arrive.
		b.setFaults(faults{latency: time.Millisecond})
		relay(t, dialed, accepted, 4e6)
		var before *client
		b.each("to", func(c *client) { before = c })
		b.setFaults(faults{latency: time.Millisecond, rate: 30_000})
		relay(t, dialed, accepted, 500e3)
		b.each("to", func(c *client) {
			if c != before {
				t.Error("the receiver has reconnected")
			}
		})
	})
}

func TestThousandLinksOnLossyBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond, lost: .05, repeated: .01, late: .01})
		took := relayAll(t, b.listen(t, "from"), b.listen(t, "to"), shortrun.Size(1000, 100), 4e3)
		t.Logf("%+v in %v", b.take(), took)
		if took > 15*time.Second {
			t.Errorf("took %v", took)
		}
	})
}

// TestRetransmissionsBackOff lets the broker drop every segment, with and without the probes that follow them.
func TestRetransmissionsBackOff(t *testing.T) {
	for name, drop := range map[string]func(string, packet) bool{
		"segments":   func(_ string, p packet) bool { return p.kind == kindData },
		"everything": func(_ string, p packet) bool { return p.kind != kindPing },
	} {
		bubble(t, name, func(t *testing.T) {
			b := newBus(1, faults{latency: time.Millisecond})
			dialed, accepted := link(t, b.listen(t, "from"), b.listen(t, "to"))
			time.Sleep(time.Second)
			b.setFaults(faults{latency: time.Millisecond, drop: drop})
			b.take()
			time.AfterFunc(20*time.Second, func() { b.setFaults(faults{latency: time.Millisecond}) })
			took := relay(t, dialed, accepted, 100)
			if got := b.take(); got.resent > 20 || got.probes > 20 || took > 23*time.Second {
				t.Errorf("the frame took %v, with %+v; want at most 20 probes and retransmissions in 20 seconds", took, got)
			}
		})
	}
}

// TestAnyMessageMayBeLost drops each message of a link's life in turn. The link has a full window, and closes after its last frame.
func TestAnyMessageMayBeLost(t *testing.T) {
	for victim, isLost := 0, true; isLost; victim++ {
		synctest.Test(t, func(t *testing.T) {
			b := newBus(1, faults{latency: time.Millisecond})
			from, to := b.listen(t, "from"), b.listen(t, "to")
			count := 0
			b.setFaults(faults{latency: time.Millisecond, drop: func(string, packet) bool {
				count++
				return count-1 == victim
			}})

			start := time.Now()
			dialed, accepted := link(t, from, to)
			go func() {
				defer dialed.Close()
				if err := dialed.Send(make([]byte, 100_000)); err != nil {
					t.Error(err)
				}
				if _, err := dialed.Recv(); err != nil {
					t.Error(err)
				}
				if err := dialed.Send([]byte("last")); err != nil {
					t.Error(err)
				}
			}()
			time.Sleep(300 * time.Millisecond)
			_, err := accepted.Recv()
			check(t, errors.Join(err, accepted.Send(nil)))
			frame, err := accepted.Recv()
			_, closeErr := accepted.Recv()
			if took := time.Since(start); string(frame) != "last" || !errors.Is(closeErr, transport.ErrClosed) || took > time.Second {
				t.Errorf("without message %d, Recv = %q, %v and then %v, after %v", victim, frame, err, closeErr, took)
			}
			b.change(func() { isLost = count > victim })
		})
	}
}

func TestSilentPeerClosesTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		to := b.listen(t, "to")
		dialed, _ := link(t, b.listen(t, "from"), to)
		b.each("to", freeze)
		to.Close()
		b.listen(t, "to") // a new process with the same name
		check(t, dialed.Send(nil))
		_, err := dialed.Recv()
		wantText(t, "the error of Recv", err, "has not answered through the broker for 30s")
	})
}

func TestIdleLinkSendsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		dialed, accepted := link(t, b.listen(t, "from"), b.listen(t, "to"))
		time.Sleep(time.Second)
		b.change(func() {
			b.watch = func(_ string, message []byte) {
				if p := parse(message); p.kind != kindPing {
					t.Errorf("an idle link has sent %+v", p)
				}
			}
		})
		time.Sleep(time.Hour)
		b.change(func() { b.watch = nil })
		relay(t, accepted, dialed, 10)
	})
}

// TestSharedName checks that of two transports with one name, only one accepts a link, and the other does not disturb it.
func TestSharedName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond, lost: .05, repeated: .2, late: .2})
		b.maxMessage = 512
		links := make(chan transport.Link, 2)
		for range 2 {
			twin := b.listen(t, "twin")
			go func() {
				for l, err := twin.Accept(); err == nil; l, err = twin.Accept() {
					links <- l
				}
			}()
		}
		dialed, err := b.listen(t, "from").Dial(t.Context(), addr("twin"))
		check(t, err)
		accepted := <-links
		relay(t, dialed, accepted, 200_000)
		time.Sleep(time.Minute)
		relay(t, accepted, dialed, 200_000)
		if len(links) > 0 {
			t.Error("one dial has led to two links")
		}
	})
}

// TestReplayOpensNoLink publishes all messages of a link again after it has closed.
func TestReplayOpensNoLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		from, to := b.listen(t, "from"), b.listen(t, "to")
		var recorded [][]byte
		b.change(func() {
			b.watch = func(inbox string, message []byte) {
				if inbox == "to" {
					recorded = append(recorded, parse(message).bytes())
				}
			}
		})
		dialed, accepted := link(t, from, to)
		relay(t, dialed, accepted, 10)
		check(t, errors.Join(dialed.Close(), accepted.Close()))
		time.Sleep(time.Second)

		b.change(func() { b.watch = nil })
		for _, message := range recorded {
			b.inject("to", message)
			time.Sleep(100 * time.Microsecond)
		}
		time.AfterFunc(time.Minute, func() { to.Close() })
		if l, err := to.Accept(); err == nil {
			t.Errorf("accepted a link from %v", l.Peer().Addr)
		}
	})
}

func TestDialErrors(t *testing.T) {
	for want, to := range map[string]transport.Addr{
		`no node named "nobody" answers`: addr("nobody"),
		`in the network "tcp"`:           transport.MakeAddr("tcp", "10.0.0.1:7946"),
		"letters, digits":                addr("a/#"),
		"is reserved":                    addr(lobby),
	} {
		bubble(t, fmt.Sprint(to), func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second) // as in a node
			defer cancel()
			_, err := newBus(1, faults{}).listen(t, "from").Dial(ctx, to)
			wantText(t, "the error of Dial", err, want)
		})
	}
}

// TestCloseReachesPeers checks that a transport's Close waits for a client that buffers its messages, and discards them when it is closed.
func TestCloseReachesPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: 50 * time.Millisecond})
		var isClosed atomic.Bool
		var sendAt time.Time
		from := listen(t, "from", b.with(hooks{
			publish: func(c msgtransport.Conn, inbox string, message []byte) error {
				sendAt = sendAt.Add(time.Millisecond) // keeps the order
				if earliest := time.Now().Add(50 * time.Millisecond); sendAt.Before(earliest) {
					sendAt = earliest
				}
				time.AfterFunc(time.Until(sendAt), func() {
					if !isClosed.Load() {
						b.inject(inbox, message)
					}
				})
				return nil
			},
			close: func() error {
				isClosed.Store(true)
				return nil
			},
		}), nil)
		dialed, accepted := link(t, from, b.listen(t, "to"))
		check(t, errors.Join(dialed.Send([]byte("last")), from.Close()))
		watchdog := time.AfterFunc(time.Second, func() {
			t.Error("the link is still open")
			accepted.Close()
		})
		defer watchdog.Stop()
		frame, err := accepted.Recv()
		_, closeErr := accepted.Recv()
		if string(frame) != "last" || !errors.Is(closeErr, transport.ErrClosed) {
			t.Errorf("Recv = %q, %v and then %v, want the last frame and ErrClosed", frame, err, closeErr)
		}
	})
}

// TestBrokerThatHasMovedAway checks that a longer round trip is not taken for congestion forever.
func TestBrokerThatHasMovedAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		dialed, accepted := link(t, b.listen(t, "from"), b.listen(t, "to"))
		b.setFaults(faults{latency: 300 * time.Millisecond})
		if took := relay(t, dialed, accepted, 1e6); took > 30*time.Second {
			t.Errorf("the frame took %v", took)
		}
	})
}

// TestSlowMomentIsForgotten delays the pings of Listen, and then keeps a link so busy that the connection needs no ping.
func TestSlowMomentIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: 3 * time.Second})
		from := b.listen(t, "from")
		b.setFaults(faults{latency: time.Millisecond})
		dialed, accepted := link(t, from, b.listen(t, "to"))
		for range 30 {
			relay(t, dialed, accepted, 1)
			time.Sleep(time.Second)
		}
		b.each("from", freeze)
		if took := relay(t, dialed, accepted, 1); took > 7*time.Second {
			t.Errorf("the frame took %v", took)
		}
	})
}
