package logtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

const stuck = "application code is stuck"

// wantOneLine fails the test unless exactly one line of the log has the message, and that line has all the given parts.
func wantOneLine(t *testing.T, log *nodetest.Log, message string, parts ...string) {
	t.Helper()
	var found []string
	for line := range strings.Lines(log.String()) {
		if strings.Contains(line, message) {
			found = append(found, line)
		}
	}
	if len(found) != 1 {
		t.Fatalf("%d lines have %q, want 1:\n%s", len(found), message, log)
	}
	for _, part := range append(parts, "level=WARN") {
		if !strings.Contains(found[0], part) {
			t.Errorf("got %s, want a line with %q", found[0], part)
		}
	}
}

func wantNoWarning(t *testing.T, log *nodetest.Log) {
	t.Helper()
	if len(log.Records("", slog.LevelWarn)) > 0 {
		t.Errorf("want no warning, got:\n%s", log)
	}
}

func TestClockThatIsSetBackIsLogged(t *testing.T) {
	for _, step := range []time.Duration{-time.Hour, -10 * time.Second, -time.Second, time.Hour} {
		t.Run(step.String(), func(t *testing.T) {
			shortrun.OnlyRows(t, "-10s")
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				var offset atomic.Int64
				cfg := config(net, 1)
				cfg.Clock = clock.From(func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }, time.AfterFunc)
				log := recordLog(&cfg)
				g := start(t, cfg)
				for range 2 { // the second step comes after the clock has caught up
					mustAdd(t, g, "before", "")
					pass(0)
					log.Reset()
					offset.Add(int64(step))
					for range shortrun.Size(2, 90) {
						mustAdd(t, g, "after", "")
						pass(time.Minute)
					}
					if step < -time.Second {
						wantOneLine(t, log, "clock was set back", "by="+(-step).String(), "Config.Clock")
					} else if log.Count("set back") > 0 {
						t.Errorf("want no warning about the clock, got:\n%s", log)
					}
				}
			})
		})
	}
}

func TestStuckCodeIsNamed(t *testing.T) {
	blockCallback := func(t *testing.T, g *gossip.Gossip, block func()) {
		nodetest.Register(t, g, "^route:", func(string, []byte) { block() })
		mustAdd(t, g, "route:1", "up")
	}
	callAndGiveUp := func(t *testing.T, from, to *gossip.Gossip, block func()) {
		nodetest.Must(t, calls.For(to).Handle("report", func(context.Context, calls.Caller, []byte) ([]byte, error) {
			block()
			return nil, nil
		}, nil))
		for range 5 {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			calls.For(from).Call(ctx, to.GetNodeID(), "report", nil)
			cancel()
		}
	}
	for _, tc := range []struct {
		name      string
		configure func(cfg *gossip.Config, block func())
		act       func(t *testing.T, g, peer *gossip.Gossip, block func())
		want      string
	}{
		{name: "callback", want: `callback \"^route:\"`, act: func(t *testing.T, g, _ *gossip.Gossip, block func()) {
			blockCallback(t, g, block)
		}},
		{name: "callback on a manual clock", want: `callback \"^route:\"`,
			configure: func(cfg *gossip.Config, _ func()) { cfg.Clock = gossiptest.NewClock(time.Now()) },
			act:       func(t *testing.T, g, _ *gossip.Gossip, block func()) { blockCallback(t, g, block) }},
		{name: "callback that calls Sync", want: "do not call those", act: func(t *testing.T, g, _ *gossip.Gossip, _ func()) {
			blockCallback(t, g, func() { g.Sync(t.Context()) })
		}},
		{name: "many callbacks", want: "and 92 more", act: func(t *testing.T, g, _ *gossip.Gossip, block func()) {
			for i := range 100 {
				nodetest.Register(t, g, fmt.Sprint("^route:|^", i), func(string, []byte) { block() })
			}
			mustAdd(t, g, "route:1", "up")
		}},
		{name: "system config callback", want: "system config callback", act: func(t *testing.T, g, _ *gossip.Gossip, block func()) {
			_, err := g.RegisterSystemConfigCallback(func(*gossip.SystemConfig) { block() })
			nodetest.Must(t, err)
			nodetest.Must(t, g.AddInfoProto(gossip.KeySystemConfig, new(gossip.SystemConfig), 0))
		}},
		{name: "watch that Sync waits for", want: `watch \"route:\"`, act: func(t *testing.T, g, _ *gossip.Gossip, _ func()) {
			_, err := g.Watch(t.Context(), "route:", &gossip.WatchOptions{Sync: true})
			nodetest.Must(t, err)
			mustAdd(t, g, "route:1", "up")
			go g.Sync(t.Context())
		}},
		{name: "Observer", want: "Config.Observer", configure: func(cfg *gossip.Config, block func()) {
			cfg.Observer = &gossip.Observer{LinkUp: func(gossip.Peer) { block() }}
		}},
		{name: "Admission", want: "Admission.NodeID", configure: func(cfg *gossip.Config, block func()) {
			cfg.Transport = transport.Wrap(cfg.Transport, withIdentity)
			cfg.Admission.NodeID = func(string) gossip.NodeID { block(); return 1 }
		}},
		{name: "Resolver", want: "Resolver.Resolve", configure: func(cfg *gossip.Config, block func()) {
			cfg.Resolvers = []resolver.Resolver{resolver.Func(func(context.Context) ([]transport.Addr, error) {
				block()
				return nil, nil
			})}
		}},
		{name: "Dial", want: "Transport.Dial", configure: func(cfg *gossip.Config, block func()) {
			cfg.Transport = &gossipfake.Transport{Base: cfg.Transport, DialFunc: func(context.Context, transport.Addr) (transport.Link, error) {
				block()
				return nil, errors.New("no route")
			}}
		}},
		{name: "handler", want: `call handler \"report\"`, act: func(t *testing.T, g, peer *gossip.Gossip, block func()) {
			callAndGiveUp(t, peer, g, block)
		}},
		{name: "handler of a local call", want: `call handler \"report\"`, act: func(t *testing.T, g, _ *gossip.Gossip, block func()) {
			callAndGiveUp(t, g, g, block)
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				block := func() { <-t.Context().Done() }
				peer := start(t, config(net, 1))
				cfg := config(net, 2)
				log := recordLog(&cfg)
				if tc.configure != nil {
					tc.configure(&cfg, block)
				}
				g := start(t, cfg)
				pass(time.Second)
				if tc.act != nil {
					tc.act(t, g, peer, block)
				}
				pass(shortrun.Size(2*time.Minute, 10*time.Minute))
				wantOneLine(t, log, stuck, tc.want, "hint=")
			})
		})
	}
}

// One lock blocks each callback when its next change arrives. A stall is reported only once, so the log's rate limit must not
// take these warnings for repetitions.
func TestCallbacksThatGetStuckInTurnAreAllNamed(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		log := recordLog(&cfg)
		g := start(t, cfg)
		keys := strings.Fields("route:a route:b route:c route:d route:e route:f route:g route:h")
		for _, key := range keys {
			nodetest.Register(t, g, key, func(string, []byte) { <-t.Context().Done() })
			mustAdd(t, g, key, "up")
			pass(10 * time.Second)
		}
		pass(10 * time.Minute)
		for _, key := range keys {
			wantOneLine(t, log, key, stuck)
		}
	})
}

// withIdentity gives the peer of a link an authenticated name.
func withIdentity(link transport.Link) transport.Link {
	return &gossipfake.Link{Base: link, PeerFunc: func() transport.Peer {
		p := link.Peer()
		p.Identity = "n1"
		return p
	}}
}

func TestSlowCodeIsNotStuck(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		peer := start(t, config(net, 1))
		cfg := config(net, 2)
		log := recordLog(&cfg)
		g := start(t, cfg)
		pass(time.Second)

		nodetest.Register(t, g, "^job:", func(string, []byte) { time.Sleep(25 * time.Second) })
		for _, sync := range []bool{false, true} { // nobody calls Sync
			_, err := g.Watch(t.Context(), "job:", &gossip.WatchOptions{Sync: sync})
			nodetest.Must(t, err)
		}
		for i := range 10 {
			mustAdd(t, g, fmt.Sprint("job:", i), "")
		}
		nodetest.Must(t, calls.For(g).Handle("report", func(context.Context, calls.Caller, []byte) ([]byte, error) {
			time.Sleep(5 * time.Minute)
			return nil, nil
		}, nil))
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute-time.Second)
		defer cancel()
		if _, err := calls.For(peer).Call(ctx, 2, "report", nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Call = %v, want DeadlineExceeded", err)
		}
		pass(time.Minute)
		wantNoWarning(t, log)
	})
}

func TestStuckLoggerIsNamedOnStandardError(t *testing.T) {
	stderr, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	nodetest.Must(t, err)
	defer stderr.Close()
	defer func(old *os.File) { os.Stderr = old }(os.Stderr)
	os.Stderr = stderr

	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Logger = slog.New(slog.NewTextHandler(blockedWriter{t.Context().Done()}, nil))
		start(t, cfg)
		pass(10 * time.Minute)
	})
	text, err := os.ReadFile(stderr.Name())
	nodetest.Must(t, err)
	if want := "gossip: the log of node 1 is being lost: the Handler of Config.Logger is stuck\n"; string(text) != want {
		t.Errorf("standard error has %q, want %q", text, want)
	}
}

type blockedWriter struct{ until <-chan struct{} }

func (w blockedWriter) Write(p []byte) (int, error) {
	<-w.until
	return len(p), nil
}

func TestStuckCallbackIsNamedInASimulation(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		var log *nodetest.Log
		c := nodetest.NewCluster(s, 2, func(cfg *gossip.Config) { log = recordLog(cfg) })
		s.RunFor(time.Second)
		g := c.App(1)
		_, err := g.RegisterCallback("^route:", func(string, []byte) { time.Sleep(2 * time.Minute) })
		nodetest.Must(s, err)
		nodetest.Must(s, g.AddInfo("route:1", nil, 0))
		s.RunFor(3 * time.Minute)
		if n := log.Count(stuck); n != 1 {
			s.Errorf("%d warnings about the callback, want 1:\n%s", n, log)
		}
	})
}

func TestSyncNamesTheCallbackThatItWaitsFor(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		nodetest.Register(t, g, "^route:", func(string, []byte) { <-t.Context().Done() })
		nodetest.Register(t, g, "^r", func(string, []byte) {})
		mustAdd(t, g, "route:1", "up")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := g.Sync(ctx)
		if want := `waiting for callback "^route:"`; !errors.Is(err, context.DeadlineExceeded) || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("Sync = %v, want DeadlineExceeded, and at the end %s", err, want)
		}
	})
}

// A function that stops its own node is named in one warning, with the remedy. Leave does not wait for its caller.
func TestStopFromInsideIsNamed(t *testing.T) {
	stops := map[string]func(*grapevine.Node, context.Context) error{
		"Shutdown": (*grapevine.Node).Shutdown,
		"Stop":     (*grapevine.Node).Stop,
		"Close":    func(n *grapevine.Node, _ context.Context) error { return n.Close() },
		"Leave": func(n *grapevine.Node, ctx context.Context) error {
			_, err := n.Leave(ctx)
			return err
		},
		"Shutdown with a deadline": func(n *grapevine.Node, ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
			defer cancel()
			return n.Shutdown(ctx)
		},
	}
	for name, stop := range stops {
		for _, from := range []string{"call handler", "callback"} {
			t.Run(name+" from a "+from, func(t *testing.T) {
				shortrun.OnlyRows(t, "Shutdown from a call handler", "Close from a callback", "Shutdown with a deadline from a call handler")
				bubble(t, func(t *testing.T, net *gossiptest.Network) {
					peer := gossiptest.StartNode(t, net, grapevine.Config{Cluster: "test"})
					log := new(nodetest.Log)
					n, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "test", Transport: net.Listen("inside"),
						Resolvers: []resolver.Resolver{net.Resolver()}, Logger: log.Logger(slog.LevelWarn)})
					nodetest.Must(t, err)
					t.Cleanup(func() { n.Close() })

					result := make(chan error, 1)
					if from == "callback" {
						nodetest.Register(t, n.Gossip, "quit", func(string, []byte) { result <- stop(n, t.Context()) })
						mustAdd(t, peer.Gossip, "quit", "")
					} else {
						nodetest.Must(t, n.Handle("quit", func(context.Context, calls.Caller, []byte) ([]byte, error) {
							result <- stop(n, t.Context())
							return nil, nil
						}, nil))
						go peer.Call(t.Context(), n.GetNodeID(), "quit", nil)
					}
					pass(shortrun.Size(2*time.Minute, 10*time.Minute))

					switch {
					case name == "Leave":
						if len(result) == 0 {
							t.Fatal("Leave has not returned")
						}
						nodetest.Must(t, <-result)
					case name == "Close" || from == "callback":
						wantOneLine(t, log, "shutdown finished", from+` \"quit\"`, "on a new goroutine")
					case name == "Shutdown with a deadline":
						wantOneLine(t, log, "shutdown was cut short", from+` \"quit\"`, "on a new goroutine")
					default:
						wantOneLine(t, log, "quit", "shutdown is waiting for calls", "on a new goroutine")
					}
				})
			})
		}
	}
}
