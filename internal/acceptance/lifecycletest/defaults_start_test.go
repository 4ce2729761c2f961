package lifecycletest_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	benclock "github.com/benbjohnson/clock"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

const bootstrapLine = "(*grapevine.Node).Bootstrap"

func TestDefaultStartOfThreeNodesInALoop(t *testing.T) {
	onSite(t, func(s *site) {
		names, began := []string{"a", "b", "c"}, time.Now()
		for _, name := range names {
			n := s.plain(name, names...)
			s.put(n, name)
			s.wantKey(n, "a")
		}
		if took := time.Since(began); took > time.Second {
			s.Errorf("the nodes took %v of virtual time to start, want at most 1s", took)
		}
	})
}

func TestDefaultStartOfThreeNodesInALoopOnLoopback(t *testing.T) {
	for _, host := range []string{"127.0.0.1", "localhost"} {
		t.Run(host, func(t *testing.T) {
			shortrun.OnlyRows(t, "127.0.0.1")
			var seeds []string
			var reserved []net.Listener
			for range 3 {
				l, err := net.Listen("tcp", "127.0.0.1:0")
				if err != nil {
					t.Fatal(err)
				}
				reserved = append(reserved, l)
				seeds = append(seeds, fmt.Sprint(host, ":", l.Addr().(*net.TCPAddr).Port))
			}
			for _, l := range reserved {
				l.Close()
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var nodes []*grapevine.Node
			for i, l := range reserved {
				n, err := grapevine.Start(ctx, grapevine.Config{Cluster: t.Name(), Listen: l.Addr().String(), Seeds: seeds,
					Logger: slog.New(slog.DiscardHandler)})
				if err != nil {
					t.Fatal(err)
				}
				defer n.Close()
				if got := len(n.Members()); got != i+1 {
					t.Errorf("node %d lists %d members, want %d", i, got, i+1)
				}
				if err := n.Put(ctx, fmt.Sprint("key:", i), nil, nil); err != nil {
					t.Fatal(err)
				}
				nodes = append(nodes, n)
			}
			for i, n := range nodes {
				if err := n.Close(); err != nil {
					t.Errorf("node %d: %v", i, err)
				}
			}
		})
	}
}

func TestDefaultStartSaysWhyItWaits(t *testing.T) {
	nothing := resolver.Func(func(context.Context) ([]transport.Addr, error) { return nil, nil })
	for _, tc := range []struct {
		name  string
		cfg   grapevine.Config
		seeds []string
		want  []string // the seeds that the node must name
		text  string
	}{
		{name: "seeds are gone for good", seeds: []string{"gone1", "gone2", "gone3", "gone4", "gone5"},
			want: []string{"gone1", "gone2", "gone3", "gone4", "gone5"}},
		{name: "only one seed refuses", seeds: []string{"refusing", "gone1"}, want: []string{"gone1"}},
		{name: "resolver returns nothing", cfg: grapevine.Config{Resolvers: []resolver.Resolver{nothing}}, text: "list no other node"},
		{name: "WaitReady", cfg: grapevine.Config{WaitReady: true}, seeds: []string{"refusing"}, want: []string{"refusing"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			shortrun.OnlyRows(t, "only one seed refuses", "resolver returns nothing")
			onSite(t, func(s *site) {
				s.isolate("gone1", "gone2", "gone3", "gone4", "gone5")
				var log nodetest.Log
				cfg := tc.cfg
				cfg.Logger = log.Logger(slog.LevelInfo)
				_, err := s.try("a", cfg, tc.seeds...)
				if !errors.Is(err, gossip.ErrNotReady) || !errors.Is(err, context.DeadlineExceeded) {
					s.Fatalf("Start returned %v, want ErrNotReady and the cause", err)
				}
				s.wantText(err, append(s.addresses(tc.want...), tc.text, bootstrapLine)...)
				warnings := linesWith(&log, "not ready yet")
				if len(warnings) < 2 {
					s.Fatalf("the node logged %q, want a repeated warning", warnings)
				}
				s.wantText(warnings[0], append(s.addresses(tc.want...), tc.text, bootstrapLine)...)

				cfg.Setup = (*grapevine.Node).Bootstrap
				s.start("a", cfg, tc.seeds...)
			})
		})
	}
}

func TestDefaultStartWithAManualClock(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, network *gossiptest.Network) {
		cfg := onNetwork(network, "a", "b")
		cfg.Clock, cfg.Store = clock.Wrap(benclock.NewMock()), new(storage.Memory)
		n := mustStart(t, cfg)
		nodetest.Must(t, n.Put(t.Context(), "flag:pay", nil, nil))
		synctest.Sleep(time.Second)
		if err := n.CheckReady(); !errors.Is(err, gossip.ErrNotReady) {
			t.Errorf("CheckReady = %v, want ErrNotReady", err)
		}
	})
}

func TestDefaultStartAfterAPowerLoss(t *testing.T) {
	names := []string{"a", "b", "c"}
	for _, tc := range []struct {
		name              string
		persist           []string
		isStrict, mayWait bool
	}{
		{name: "with the entries", persist: []string{"flag:"}},
		{name: "without entries", persist: []string{"-"}, mayWait: true},
		{name: "WaitReady", persist: []string{"flag:"}, isStrict: true, mayWait: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			onSite(t, func(s *site) {
				configs := map[string]grapevine.Config{}
				var nodes []*grapevine.Node
				for _, name := range names {
					configs[name] = grapevine.Config{Store: new(storage.Memory), Persist: tc.persist}
					nodes = append(nodes, s.start(name, configs[name], names...))
				}
				s.put(nodes[0], "flag:pay")
				s.RunFor(10 * time.Second)
				for _, name := range names {
					s.PowerOff(s.address(name))
				}
				for _, name := range names {
					cfg := configs[name]
					cfg.WaitReady = tc.isStrict
					if tc.mayWait {
						_, err := s.try(name, cfg, names...)
						s.wantText(err, "not ready", bootstrapLine)
						return
					}
					s.wantKey(s.start(name, cfg, names...), "flag:pay")
				}
			})
		})
	}
}

// A node in a crash loop has stored entries, but they are not those of a ready node.
func TestStoreOfANodeThatWasNeverReady(t *testing.T) {
	onSite(t, func(s *site) {
		s.put(s.plain("old"), "flag:pay")
		s.isolate("new")
		cfg := grapevine.Config{Store: new(storage.Memory), Persist: []string{"flag:"}}
		cfg.Setup = func(n *grapevine.Node) error {
			return n.Put(s.Context(), "flag:own", nil, &gossip.WriteOptions{NoWait: true})
		}
		for range 2 {
			if _, err := s.try("new", cfg, "old"); !errors.Is(err, gossip.ErrNotReady) {
				s.Fatalf("Start returned %v, want ErrNotReady", err)
			}
		}
		s.heal()
		s.must(s.start("new", cfg, "old").Close())
		s.isolate("new")
		s.wantKey(s.start("new", cfg, "old"), "flag:pay")
	})
}

func TestNodeThatKnowsOfDroppedEntriesIsNotReady(t *testing.T) {
	for _, wayOut := range []string{"bootstrap", "reconnect"} {
		t.Run(wayOut, func(t *testing.T) {
			shortrun.OnlyRows(t, "reconnect")
			onSite(t, func(s *site) {
				a, b := s.start("a", withByteLimit(1<<20)), s.start("b", withByteLimit(1<<20), "a")
				s.isolate("a")
				written := 0
				for _, n := range []*grapevine.Node{a, b} {
					for n.Put(s.Context(), fmt.Sprint("k:", written), make([]byte, 10000), nil) == nil {
						written++
					}
				}
				s.heal()
				s.RunFor(20 * time.Second) // both nodes drop entries
				s.isolate("a")

				larger := withByteLimit(8 << 20)
				_, err := s.try("c", larger, "b")
				if !errors.Is(err, gossip.ErrNotReady) || !errors.Is(err, gossip.ErrLimit) {
					s.Fatalf("Start returned %v, want ErrNotReady and ErrLimit", err)
				}
				s.wantText(err, "Limits.Bytes", bootstrapLine)

				if wayOut == "bootstrap" {
					larger.Setup = (*grapevine.Node).Bootstrap
					s.start("c", larger, "b")
					return
				}
				s.healAfter(time.Minute)
				held := 0
				for range s.start("c", larger, "b").Infos("k:") {
					held++
				}
				if held != written {
					s.Errorf("the node is ready with %d of %d entries", held, written)
				}
			})
		})
	}
}

func TestDefaultStartOfANodeThatIsTooSmall(t *testing.T) {
	onSite(t, func(s *site) {
		a := s.plain("a")
		for i := range 200 {
			s.must(a.Put(s.Context(), fmt.Sprint("k:", i), make([]byte, 10000), nil))
		}
		small := withByteLimit(1 << 20)
		_, err := s.try("b", small, "a")
		s.wantText(err, "raise Limits.Bytes")
		small.Setup = func(n *grapevine.Node) error {
			_, err := ratelimit.New(n.Gossip, "login", 5, time.Hour) // a full node never catches up, but must still copy
			return errors.Join(err, n.Bootstrap())
		}
		s.start("b", small, "a")
	})
}

func TestNewNodeKnowsSpentRateLimits(t *testing.T) {
	for _, when := range []string{"in Setup", "after Start", "in Setup, beside another new node"} {
		t.Run(when, func(t *testing.T) {
			shortrun.OnlyRows(t, "after Start", "in Setup, beside another new node")
			onSite(t, func(s *site) {
				old, err := ratelimit.New(s.plain("old").Gossip, "login", 5, time.Hour)
				s.must(err)
				for range 10 {
					old.Allow("ann")
					s.RunFor(time.Second)
				}
				var limiter *ratelimit.Limiter
				create := func(n *grapevine.Node) (err error) {
					limiter, err = ratelimit.New(n.Gossip, "login", 5, time.Hour)
					return err
				}
				switch when {
				case "in Setup":
					s.start("new", grapevine.Config{Setup: create}, "old")
				case "after Start":
					s.must(create(s.plain("new", "old")))
				default:
					s.isolate("old")
					s.healAfter(30 * time.Second)
					s.begin("other", grapevine.Config{}, "old", "new")
					s.start("new", grapevine.Config{Setup: create}, "old", "other")
				}
				if limiter.Allow("ann") {
					s.Error("the new node has admitted a tenant that has used its limit")
				}
			})
		})
	}
}
