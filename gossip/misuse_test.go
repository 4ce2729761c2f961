package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
)

// warningsWith returns the number of warnings whose message contains text.
func warningsWith(l *nodetest.Log, text string) (n int) {
	for _, e := range l.Records("", slog.LevelWarn) {
		if strings.Contains(e.Message, text) {
			n++
		}
	}
	return n
}

func TestReservedKeyIsAccepted(t *testing.T) {
	type node = *gossip.Gossip
	ctx, typed := context.Background(), gossip.NewKey("node", gossip.JSON[string](), nil)
	add := func(key, val string, ttl time.Duration) func(node) error {
		return func(g node) error { return g.AddInfo(key, []byte(val), ttl) }
	}
	del := func(key string) func(node) error {
		return func(g node) error { return g.Delete(t.Context(), key, nodetest.NoWait) }
	}
	for _, tt := range []struct {
		name     string
		call     func(node) error
		err      error
		warnings int
	}{
		{"typed own descriptor", func(g node) error { return typed.For("2").Put(t.Context(), g, "zone-a", nodetest.NoWait) }, gossip.ErrBadKey, 0},
		{"peer's descriptor", add("node:1", "x", 0), gossip.ErrBadKey, 0},
		{"empty value", add("node:1", "", 0), gossip.ErrBadKey, 0},
		{"put", func(g node) error { return g.Put(ctx, "node:1", []byte("x"), nil) }, gossip.ErrBadKey, 0},
		{"versioned", func(g node) error {
			return g.Put(t.Context(), "node:1", nil, &gossip.WriteOptions{Version: time.Now(), NoWait: true})
		}, gossip.ErrBadKey, 0},
		{"other cluster ID", add("cluster-id", "x", 0), gossip.ErrOtherCluster, 0},

		{"unknown node", add("node:99", "x", 0), nil, 1},
		{"other sentinel", add("sentinel", "x", time.Minute), nil, 1},
		{"permanent sentinel", add("sentinel", "test", 0), nil, 1},
		{"suspicion", add("suspect:99:5", "x", 0), nil, 1},
		{"claim", add("duplicate:99", "x", 0), nil, 1},
		{"uptime", add("network-uptime", "x", 0), nil, 1},
		{"delete live descriptor", func(g node) error { return typed.For("1").Remove(t.Context(), g, nodetest.NoWait) }, nil, 1},
		{"delete cluster ID", del("cluster-id"), nil, 1},
		{"delete sentinel", del("sentinel"), nil, 1},

		{"cluster ID", add("cluster-id", "test", time.Minute), nil, 0},
		{"sentinel", add("sentinel", "test", time.Minute), nil, 0},
		{"descriptor", func(g node) error {
			d, err := g.GetNodeDescriptor(2)
			return errors.Join(err, g.AddInfoProto(gossip.MakeNodeIDKey(2), d, time.Hour))
		}, nil, 0},
		{"not reserved", add("node:web", "x", 0), nil, 0},
		{"delete absent descriptor", del("node:99"), nil, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				a, cfg := start(t, config(net, 1)), config(net, 2)
				log := recordLog(&cfg)
				b := start(t, cfg)
				pass(time.Second)
				if err := tt.call(b); !errors.Is(err, tt.err) {
					t.Errorf("error = %v, want %v", err, tt.err)
				}
				pass(time.Second)
				if n := warningsWith(log, "reserved key"); n != tt.warnings {
					t.Errorf("logged %d warnings, want %d", n, tt.warnings)
				}
				if _, err := a.GetNodeDescriptor(2); err != nil {
					t.Errorf("GetNodeDescriptor(2): %v", err)
				}
			})
		})
	}
}

func TestPrefixWithColonMatchesNothing(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		var keys []string
		if _, err := g.RegisterCallback(gossip.MakePrefixPattern("load:"), func(key string, _ []byte) {
			keys = append(keys, key)
		}); err != nil {
			t.Fatal(err)
		}
		for _, key := range []string{"load:1", "load::2", "loads:3"} {
			mustAdd(t, g, key, "v")
			pass(time.Second)
		}
		if want := []string{"load:1", "load::2"}; !slices.Equal(keys, want) {
			t.Errorf("callback got %q, want %q", keys, want)
		}
	})
}

func TestPatternAsPrefixWarns(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Store, cfg.KeepInfos = new(gossipfake.Store), []string{"flag:", "load:*"}
		log := recordLog(&cfg)
		g := start(t, cfg)
		for range 2 {
			g.Infos(gossip.MakePrefixPattern("load"))
			if _, err := g.Watch(t.Context(), "^load:", &gossip.WatchOptions{Prefix: true}); err != nil {
				t.Fatal(err)
			}
		}
		pass(time.Hour)
		if n := warningsWith(log, "looks like a pattern"); n != 3 {
			t.Errorf("logged %d warnings, want one each for KeepInfos, Infos and Watch", n)
		}
	})
}

func TestNodeWithoutClusterIDWarns(t *testing.T) {
	for cluster, want := range map[string]int{"": 1, "test": 0} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			cfg := config(net, 1)
			cfg.ClusterID = cluster
			log := recordLog(&cfg)
			start(t, cfg)
			pass(time.Minute)
			if n := warningsWith(log, "can merge with another cluster"); n != want {
				t.Errorf("ClusterID %q: logged %d warnings, want %d", cluster, n, want)
			}
		})
	}
}

// TestFullDiskAtStart checks that a node that cannot persist its incarnation blames only its Store, whether the write fails
// or stalls, and that it joins once the Store works.
func TestFullDiskAtStart(t *testing.T) {
	for _, stalls := range []bool{false, true} {
		t.Run(fmt.Sprint("stalls=", stalls), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				peer, cfg := config(net, 2), config(net, 3)
				var repaired atomic.Bool
				cfg.Resolvers = []resolver.Resolver{resolver.Static(peer.Transport.Addr())}
				cfg.Store = &gossipfake.Store{PutFunc: func(context.Context, string, []byte) error {
					if repaired.Load() {
						return nil
					} else if stalls {
						time.Sleep(30 * time.Second)
					}
					return errors.New("disk full")
				}}
				peerLog, log := recordLog(&peer), recordLog(&cfg)
				start(t, peer)
				g := start(t, cfg)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if _, err := g.WaitJoined(ctx); err == nil || !stalls && !strings.Contains(err.Error(), "disk full") {
					t.Errorf("WaitJoined = %v, want the Store's error", err)
				}
				pass(40 * time.Second)
				if n := len(log.Records("link down", slog.LevelInfo)) + len(peerLog.Records("link down", slog.LevelInfo)); n > 0 {
					t.Errorf("logged %d lost links, want none", n)
				}
				isolated := log.Records("no link to any peer", slog.LevelWarn)
				if len(isolated) == 0 {
					t.Error("the node did not report that it has no link")
				}
				for _, e := range isolated {
					if why := e.Attrs["why"].String(); !strings.Contains(why, "Store") || strings.Contains(why, "resolver") {
						t.Errorf("why = %q, want only the Store", why)
					}
				}
				repaired.Store(true)
				pass(time.Minute)
				if joined, err := g.WaitJoined(t.Context()); !joined || err != nil {
					t.Errorf("after the repair, WaitJoined = %v, %v, want true", joined, err)
				}
			})
		})
	}
}
