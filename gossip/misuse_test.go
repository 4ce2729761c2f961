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
		log := recordLog(&cfg)
		g := start(t, cfg)
		for range 2 {
			g.Infos(gossip.MakePrefixPattern("load"))
			if _, err := g.Watch(t.Context(), "^load:", &gossip.WatchOptions{Prefix: true}); err != nil {
				t.Fatal(err)
			}
		}
		pass(time.Hour)
		if n := warningsWith(log, "looks like a pattern"); n != 2 {
			t.Errorf("logged %d warnings, want one each for Infos and Watch", n)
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
				if err := g.WaitReady(ctx); err == nil || !stalls && !strings.Contains(err.Error(), "disk full") {
					t.Errorf("WaitReady = %v, want the Store's error", err)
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
				if err := g.WaitReady(t.Context()); err != nil || len(g.Status().Links) == 0 {
					t.Errorf("after the repair, WaitReady = %v, want nil and a link", err)
				}
			})
		})
	}
}
