package mistaketest

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang/mock/gomock"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/gossiptest/gossipmock"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/storage/filestore"
	"github.com/grapevine-go/grapevine/transport"
)

// This file has the mistakes that do not fit into the table, because they need a setting of their own or a closer look.

func startConfig(net *gossiptest.Network, name string) grapevine.Config {
	return grapevine.Config{Cluster: "c", Name: name, Transport: net.Listen(name), Resolvers: []resolver.Resolver{net.Resolver()},
		Logger: slog.New(slog.DiscardHandler), Configure: func(c *gossip.Config) { c.Seed = uint64(name[0]) }}
}

func TestWaitsSayThatTheNodeWasNotStarted(t *testing.T) {
	for name, wait := range map[string]func(context.Context, *gossip.Gossip) error{
		"Put":        func(ctx context.Context, g *gossip.Gossip) error { return g.Put(ctx, "k", nil, nil) },
		"Sync":       func(ctx context.Context, g *gossip.Gossip) error { return g.Sync(ctx) },
		"WaitReady":  func(ctx context.Context, g *gossip.Gossip) error { return g.WaitReady(ctx) },
		"WaitStored": func(ctx context.Context, g *gossip.Gossip) error { return g.WaitStored(ctx) },
		"Shutdown":   func(ctx context.Context, g *gossip.Gossip) error { return g.Shutdown(ctx) },
		"WaitFor":    func(ctx context.Context, g *gossip.Gossip) error { return errorOf(g.WaitFor(ctx, "k", nil)) },
		"Revision":   func(ctx context.Context, g *gossip.Gossip) error { return errorOf(g.Revision(ctx, "k")) },
		"Leave":      func(ctx context.Context, g *gossip.Gossip) error { return errorOf(g.Leave(ctx)) },
		"Announce":   func(ctx context.Context, g *gossip.Gossip) error { return errorOf(g.Announce(ctx, "k", nil)) },
		"Gossip": func(ctx context.Context, g *gossip.Gossip) error {
			return errorOf(g.Gossip(ctx, new(gossippb.Request)))
		},
		"Join": func(ctx context.Context, g *gossip.Gossip) error {
			return errorOf(g.Join(ctx, transport.MakeAddr("mem", "b")))
		},
		"Publish": func(ctx context.Context, g *gossip.Gossip) error {
			return events.For(g).Publish(ctx, "topic", nil, nil)
		},
	} {
		nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
			g := nodetest.New(t, nodetest.PersistentConfig(net, 1, new(storage.Memory)))
			if err := wait(within(t, time.Second), g); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "has not been started") {
				t.Errorf("%s = %v, want the error of the deadline, and that the node has not been started", name, err)
			}
		})
	}
}

func errorOf[T any](_ T, err error) error { return err }

// A mock ends the goroutine of a call that it does not expect. That must never be the goroutine that has called Start.
func TestStartOutlivesAClockThatExits(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var isSetUp atomic.Bool
		cfg := startConfig(net, "a")
		cfg.Setup = func(*grapevine.Node) error {
			isSetUp.Store(true)
			return nil
		}
		cfg.Clock = clock.From(time.Now, func(d time.Duration, f func()) *time.Timer {
			if isSetUp.Load() {
				runtime.Goexit()
			}
			return time.AfterFunc(d, f)
		})
		err := errors.New("the goroutine has ended")
		var wg sync.WaitGroup
		wg.Go(func() { _, err = grapevine.Start(within(t, 5*time.Second), cfg) })
		wg.Wait()
		if want := "Config.Clock must not call runtime.Goexit"; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Start = %v, want an error that contains %q", err, want)
		}
	})
}

// TestFailedStartEndsWhatSetupCreated lets Setup create everything that has goroutines, and then fail in each way.
func TestFailedStartEndsWhatSetupCreated(t *testing.T) {
	for name, tt := range map[string]struct {
		end  func(*grapevine.Node) error
		want string // in the error of Start, or "" if Start does not return
	}{
		"error": {func(*grapevine.Node) error { return errBoom }, "Config.Setup: BOOM"},
		"panic": {func(*grapevine.Node) error { panic("BOOM") }, "Config.Setup must not panic: BOOM"},
		"exit":  {func(*grapevine.Node) error { runtime.Goexit(); return nil }, ""},
		"wait": {func(n *grapevine.Node) error { return n.Put(context.Background(), "k", nil, nil) },
			"the node has not been started, so Setup must not wait for it"},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
				cfg := startConfig(net, "a")
				cfg.Setup = func(n *grapevine.Node) error {
					startEverything(t, n)
					return tt.end(n)
				}
				var err error
				ended := make(chan struct{})
				go func() {
					defer close(ended)
					_, err = grapevine.Start(within(t, time.Second), cfg)
				}()
				<-ended
				if tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)) {
					t.Errorf("Start = %v, want an error that contains %q", err, tt.want)
				}
				synctest.Wait()
				checkLeaks(t)
				if _, err := cfg.Transport.Accept(); !errors.Is(err, transport.ErrClosed) {
					t.Errorf("Accept after Start = %v, want ErrClosed", err)
				}
			})
		})
	}
}

// startEverything starts the features of n that have goroutines or timers, and ends none of them.
func startEverything(t *testing.T, n *grapevine.Node) {
	ctx := context.Background()
	_, err := presence.New(n.Gossip, "room", gossip.Bytes(), nil)
	nodetest.Must(t, err)
	limiter, err := ratelimit.New(n.Gossip, "api", 10, time.Second)
	nodetest.Must(t, err)
	limiter.Allow("tenant")
	hits, err := counter.New(n.Gossip, "hits")
	nodetest.Must(t, err)
	hits.Add(1)
	view, err := members.New(n.Gossip, nil)
	nodetest.Must(t, err)
	go func() { _ = view.Run(ctx) }()
	changes, err := n.Watch(ctx, "", nil)
	nodetest.Must(t, err)
	go drain(changes)
	published, err := n.Subscribe(ctx, "topic", nil)
	nodetest.Must(t, err)
	go drain(published)
	go drain(n.WatchMembers(ctx))
	go func() { _ = n.WaitReady(ctx) }()
	go func() { _ = n.Sync(ctx) }()
}

func drain[T any](all iter.Seq[T]) {
	for range all {
	}
}

// A silentLink is like a link whose Recv is "return <-l.in, nil", and whose Send never fails.
type silentLink struct{ transport.Link }

func (l silentLink) Send(frame []byte) error {
	_ = l.Link.Send(frame)
	return nil
}

func (l silentLink) Recv() ([]byte, error) {
	frame, err := l.Link.Recv()
	if err != nil {
		time.Sleep(10 * time.Millisecond) // or a spinning reader would stop virtual time
	}
	return frame, nil
}

func TestRecvWithoutErrorKeepsNoMemberAlive(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var log nodetest.Log
		cfg := startConfig(net, "a")
		cfg.Transport = transport.Wrap(cfg.Transport, func(l transport.Link) transport.Link { return silentLink{l} })
		cfg.Logger = log.Logger(slog.LevelWarn)
		a, err := grapevine.Start(t.Context(), cfg)
		nodetest.Must(t, err)
		b, err := grapevine.Start(t.Context(), startConfig(net, "b"))
		nodetest.Must(t, err)
		defer b.Close()
		time.Sleep(5 * time.Second)
		net.Crash(transport.MakeAddr("mem", "b"))
		time.Sleep(20 * time.Second)
		if n := len(a.Members()); n != 1 || log.Count("Link.Recv keeps returning no error") == 0 {
			t.Errorf("%d members after the crash, want 1 and an error that names Link.Recv:\n%s", n, &log)
		}
		nodetest.Must(t, a.Close())
	})
}

// TestHeartbeatsAreNotTakenForAMistake checks the rule that lets a reader count empty frames: whatever the intervals of the two ends,
// and whether or not the link is quiet, no more than three heartbeats in a row are empty.
func TestHeartbeatsAreNotTakenForAMistake(t *testing.T) {
	pings := [][2]time.Duration{{time.Second, time.Second}, {time.Millisecond, time.Millisecond}, {time.Millisecond, time.Hour}, {time.Hour, time.Second}}
	for _, pair := range shortrun.Size(pings[:1], pings) {
		nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
			var log nodetest.Log
			var total, longest atomic.Int64
			count := func(l transport.Link) transport.Link {
				run := int64(0)
				return &gossipfake.Link{Base: l, SendFunc: func(frame []byte) error {
					run++
					if len(frame) > 0 {
						run = 0
					}
					total.Add(min(run, 1))
					if run > 3 {
						longest.Store(run)
					}
					return l.Send(frame)
				}}
			}
			for i, ping := range pair {
				cfg := nodetest.ConfigWithResolver(net, gossip.NodeID(i+1))
				cfg.Transport, cfg.Timers.Ping, cfg.Logger = transport.Wrap(cfg.Transport, count), ping, log.Logger(slog.LevelError)
				nodetest.Start(t, cfg)
			}
			time.Sleep(10 * time.Second) // no heartbeat is empty until the nodes have caught up
			time.Sleep(shortrun.Size[time.Duration](1000, 3000) * min(pair[0], pair[1]))
			if total.Load() < 300 || longest.Load() > 0 || log.String() != "" {
				t.Errorf("with the intervals %v, %d frames were empty, and %d in a row; want at least 300, at most 3 in a row, and no errors:\n%s",
					pair, total.Load(), longest.Load(), &log)
			}
		})
	}
}

// A reporter takes the place of the test for a mock that is meant to fail. It keeps every message, because a node calls a link
// on several goroutines, in no fixed order.
type reporter struct{ log nodetest.Log }

func (r *reporter) Errorf(format string, args ...any) {
	r.log.Logger(slog.LevelError).Error(fmt.Sprintf(format, args...))
}

func (r *reporter) Fatalf(format string, args ...any) {
	r.Errorf(format, args...)
	runtime.Goexit()
}

func TestMissingExpectationIsReported(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var mock reporter
		link := gossipmock.NewMockLink(gomock.NewController(&mock))
		link.EXPECT().Close().AnyTimes()
		cfg := nodetest.Config(net, 1)
		cfg.Transport = &gossipfake.Transport{DialFunc: func(context.Context, transport.Addr) (transport.Link, error) { return link, nil }}
		cfg.Resolvers = []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", "b"))}
		log := nodetest.RecordLog(&cfg)
		nodetest.Start(t, cfg)
		time.Sleep(time.Second)
		if got := mock.log.String(); !strings.Contains(got, "MockLink.Peer") || log.Count("Link.Peer must not call runtime.Goexit") == 0 {
			t.Errorf("gomock reports %q; want it and the log to name Peer:\n%s", got, log)
		}
	})
}

// TestClockEndsTheLoop lets the clock call runtime.Goexit on the event loop. The node must stop, and say why.
func TestClockEndsTheLoop(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var exits atomic.Bool
		var log nodetest.Log
		cfg := startConfig(net, "a")
		cfg.Logger = log.Logger(slog.LevelError)
		cfg.Clock = clock.From(time.Now, func(d time.Duration, f func()) *time.Timer {
			if exits.Swap(false) {
				runtime.Goexit()
			}
			return time.AfterFunc(d, f)
		})
		n, err := grapevine.Start(t.Context(), cfg)
		nodetest.Must(t, err)
		exits.Store(true)
		if _, err := n.Gossip.Join(t.Context(), transport.MakeAddr("mem", "b")); !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("Join = %v, want ErrStopped", err)
		}
		const want = "Config.Clock must not call runtime.Goexit"
		if err := n.Close(); err == nil || !strings.Contains(err.Error(), want) || log.Count(want) != 1 {
			t.Errorf("Close = %v, want it and the log to say %q:\n%s", err, want, &log)
		}
	})
}

// TestRefusalWithoutReason lets a transport report a refusal with a nil error, and with a nil pointer.
func TestRefusalWithoutReason(t *testing.T) {
	for want, reason := range map[string]error{"gave no reason": nil, "a nil *net.OpError": (*net.OpError)(nil)} {
		nodetest.Bubble(t, func(t *testing.T, network *gossiptest.Network) {
			cfg := nodetest.Config(network, 1)
			cfg.Transport = refuser{cfg.Transport, reason}
			log := nodetest.RecordLog(&cfg)
			nodetest.Start(t, cfg)
			nodetest.Pass(time.Second)
			if log.Count(want) != 1 {
				t.Errorf("the log does not say %q:\n%s", want, log)
			}
		})
	}
}

type refuser struct {
	transport.Transport
	reason error
}

func (r refuser) OnRefused(f func(transport.Addr, error)) {
	f(transport.MakeAddr("mem", "b"), r.reason)
}

// TestLinkWithNilPointerErrorIsClosed lets Dial succeed, but return a nil pointer as its error.
func TestLinkWithNilPointerErrorIsClosed(t *testing.T) {
	for _, isWrapped := range []bool{false, true} {
		nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
			var open, dials atomic.Int64
			cfg := nodetest.Config(net, 1)
			cfg.Resolvers = []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", "b"))}
			cfg.Transport = &gossipfake.Transport{DialFunc: func(context.Context, transport.Addr) (transport.Link, error) {
				open.Add(1)
				dials.Add(1)
				return &gossipfake.Link{CloseFunc: func() error { open.Add(-1); return nil }}, (*pointerError)(nil)
			}}
			if isWrapped {
				cfg.Transport = transport.Wrap(cfg.Transport, func(l transport.Link) transport.Link { return l })
			}
			nodetest.Start(t, cfg)
			nodetest.Pass(time.Minute)
			if open.Load() != 0 || dials.Load() == 0 {
				t.Errorf("isWrapped=%t: %d of %d links are open, want 0 of several", isWrapped, open.Load(), dials.Load())
			}
		})
	}
}

// TestContextEndsDuringStart ends the context of Start while healthy plugins are at work. Start must blame none of them, must
// let Setup use the node, and must release the directory.
func TestContextEndsDuringStart(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		ctx, cancel := context.WithCancel(t.Context())
		cfg := startConfig(net, "a")
		cfg.Dir, cfg.WaitReady = t.TempDir(), true
		base := cfg.Transport
		cfg.Transport = &gossipfake.Transport{Base: base, AddrFunc: func() transport.Addr {
			cancel()
			time.Sleep(time.Millisecond)
			return base.Addr()
		}}
		cfg.Setup = func(n *grapevine.Node) error {
			time.Sleep(time.Millisecond)
			return n.AddInfo("k", nil, 0)
		}
		_, err := grapevine.Start(ctx, cfg)
		if !errors.Is(err, context.Canceled) || !errors.Is(err, gossip.ErrNotReady) || errors.Is(err, gossip.ErrStopped) {
			t.Fatalf("Start = %v, want only context.Canceled and ErrNotReady", err)
		}
		for _, blame := range []string{"has not returned", "has not been started"} {
			if strings.Contains(err.Error(), blame) {
				t.Errorf("Start = %v, but the application made no mistake", err)
			}
		}
		store, err := filestore.Open(cfg.Dir)
		nodetest.Must(t, err)
		nodetest.Must(t, store.Close())
	})
}
