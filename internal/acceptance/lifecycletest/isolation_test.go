package lifecycletest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// TestIsolationWarningNamesReason makes a node fail to join in several ways. After five seconds, one warning and
// Status.Attempts must give the reason.
func TestIsolationWarningNamesReason(t *testing.T) {
	shortrun.SkipUnlessFull(t, "simulates a long period")
	ends := func(err error) func(*gossip.Config) {
		return func(cfg *gossip.Config) {
			good := cfg.Transport
			cfg.Transport = &gossipfake.Transport{Base: good,
				DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
					link, dialErr := good.Dial(ctx, to)
					if dialErr != nil {
						return nil, dialErr
					}
					return &gossipfake.Link{Base: link, RecvFunc: func() ([]byte, error) {
						return nil, fmt.Errorf("%w: %w", transport.ErrClosed, err)
					}}, nil
				}}
		}
	}
	mute := errors.New("no token")
	for _, tt := range []struct {
		name   string
		change func(*gossip.Config)
		want   string
		is     error
	}{
		{name: "dead address", change: func(cfg *gossip.Config) {
			cfg.Resolvers = []resolver.Resolver{resolver.Static(transport.MakeAddr("mem",
				"nobody"))}
		}, want: "nobody from n2: connection refused"},
		{name: "link ends before an answer", change: ends(mute),
			want: "n1: transport: closed: no token", is: mute},
		{name: "other cluster", change: func(cfg *gossip.Config) { cfg.ClusterID = "staging" },
			want: `n1: gossip: cluster ID mismatch: the peer has "test", this node has "staging"`,
			is:   gossip.ErrOtherCluster},
		{name: "timeout", change: func(cfg *gossip.Config) {
			cfg.Timers.Dial = 4 * time.Second // the default of 5s would race with the first warning
			cfg.Transport = &gossipfake.Transport{Base: cfg.Transport,
				DialFunc: func(ctx context.Context, _ transport.Addr) (transport.Link, error) {
					<-ctx.Done()
					return nil, ctx.Err()
				}}
		}, want: "n1: timed out"},
		{name: "resolver fails", change: func(cfg *gossip.Config) {
			cfg.Resolvers = []resolver.Resolver{
				resolver.Func(func(context.Context) ([]transport.Addr, error) { return nil, mute }),
			}
		}, want: "resolver 0: no token", is: mute},
		{name: "resolver panics", change: func(cfg *gossip.Config) {
			cfg.Resolvers = []resolver.Resolver{
				resolver.Func(func(context.Context) ([]transport.Addr, error) { panic("no DNS") }),
			}
		}, want: "resolver 0: Resolver.Resolve must not panic: no DNS"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				start(t, config(net, 1))
				cfg := config(net, 2)
				cfg.Resolvers = []resolver.Resolver{resolver.Static(transport.MakeAddr("mem",
					"n1"))}
				tt.change(&cfg)
				log := recordLog(&cfg)
				g := start(t, cfg)
				pass(5*time.Second + time.Millisecond)
				got := log.Records("no link to any peer", slog.LevelWarn)
				if len(got) != 1 || !strings.Contains(got[0].Attrs["why"].String(), tt.want) {
					t.Errorf("after 5s, the log has %v, want one warning with %q", got, tt.want)
				}
				a := g.Status().Attempts
				if len(a) != 1 || !strings.Contains(a[0].String(), tt.want) || tt.is != nil &&
					!errors.Is(a[0].Err, tt.is) {
					t.Errorf("Attempts = %v, want one with %q", a, tt.want)
				}
				pass(time.Hour)
				if got := len(log.Records("no link to any peer", slog.LevelWarn)); got < 12 || got > 20 {
					t.Errorf("%d warnings in an hour, want one every 5 minutes in the end", got)
				}
			})
		})
	}
}

// TestIsolationWarningNamesLastRefusal makes a node repeatedly refuse its only peer, which sends an oversized
// value. The isolation warning must give that reason, whichever node dialed.
func TestIsolationWarningNamesLastRefusal(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		sender := config(net, 1)
		sender.Transport = nodetest.WithoutCaps{Transport: sender.Transport}
		g := start(t, sender)
		cfg := config(net, 2)
		cfg.Limits.Value = 100
		log := recordLog(&cfg)
		start(t, cfg)
		pass(time.Second)
		mustAdd(t, g, "k", strings.Repeat("v", 101))
		pass(shortrun.Size(time.Hour, 2*time.Minute))
		warnings := log.Records("no link to any peer", slog.LevelWarn)
		for _, w := range warnings {
			if why := w.Attrs["why"].String(); !strings.Contains(why, "n1: gossip: peer misbehaved") {
				t.Errorf("isolation warning has why=%q, want the reason that n1 was refused", why)
			}
		}
		if len(warnings) == 0 {
			t.Error("no isolation warning was logged")
		}
	})
}

// TestEndOfIsolationIsLogged starts the seed late. The node must log that it is no longer isolated and clear
// Status.Attempts.
func TestEndOfIsolationIsLogged(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 2)
		cfg.Resolvers = []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", "n1"))}
		log := recordLog(&cfg)
		g := start(t, cfg)
		pass(time.Minute)
		start(t, config(net, 1))
		pass(10 * time.Second)
		if got := log.Records("node is no longer isolated", slog.LevelInfo); len(got) != 1 {
			t.Errorf("%d log lines about the end of the isolation, want 1: %v", len(got), log)
		}
		if s := g.Status(); len(s.Attempts) > 0 || !hook.Of(g).IsConnected() {
			t.Errorf("Status = %+v, want it Ready, without Attempts", s)
		}
		before := len(log.Records("no link to any peer", slog.LevelWarn))
		pass(shortrun.Size(time.Hour, 2*time.Minute))
		if got := len(log.Records("no link to any peer", slog.LevelWarn)); got != before {
			t.Errorf("%d warnings with a link, want none", got-before)
		}
	})
}

// TestIsolationWarningIsBounded gives a node 100 dead seeds. The warning must list only eight of them, and
// Status.Attempts only 64.
func TestIsolationWarningIsBounded(t *testing.T) {
	shortrun.Skip(t, "dials 100 seeds for a minute")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 2)
		var addrs []transport.Addr
		for i := range 100 {
			addrs = append(addrs, transport.MakeAddr("mem", fmt.Sprint("nobody", i)))
		}
		cfg.Resolvers = []resolver.Resolver{resolver.Static(addrs...)}
		log := recordLog(&cfg)
		g := start(t, cfg)
		pass(time.Minute)
		all := log.Records("no link to any peer", slog.LevelWarn)
		last := all[len(all)-1]
		if got := strings.Count(last.Attrs["why"].String(), "; ") + 1; got != 8 ||
			last.Attrs["more"].Int64() != 56 {
			t.Errorf("a log line names %d addresses and counts %v more, want 8 and 56", got,
				last.Attrs["more"])
		}
		if got := len(g.Status().Attempts); got != 64 {
			t.Errorf("%d Attempts, want 64", got)
		}
	})
}

// TestFirstNodeLogsNoWarning checks that the first node of a cluster does not warn about having no peers.
func TestFirstNodeLogsNoWarning(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	for name, resolvers := range map[string][]resolver.Resolver{
		"no resolver": nil,
		"no address":  {resolver.Static()},
		"own address": {resolver.Static(transport.MakeAddr("mem", "n1"))},
		"own name":    {resolver.Static(transport.MakeAddr("mem", "gossip"))},
		"own name and address": {
			resolver.Static(transport.MakeAddr("mem", "gossip"), transport.MakeAddr("mem", "n1")),
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				cfg := config(net, 1)
				cfg.Resolvers = resolvers
				good := cfg.Transport
				cfg.Transport = &gossipfake.Transport{Base: good,
					DialFunc: func(ctx context.Context, _ transport.Addr) (transport.Link, error) {
						return good.Dial(ctx, good.Addr())
					}}
				log := recordLog(&cfg)
				start(t, cfg)
				pass(time.Hour)
				if got := log.Records("", slog.LevelWarn); len(got) > 0 {
					t.Errorf("warnings of the first node: %v, want none", got)
				}
				if got := log.Records("", slog.LevelInfo); len(got) > 3 {
					t.Errorf("%d lines, want at most 3: %v", len(got), got)
				}
			})
		})
	}
}
