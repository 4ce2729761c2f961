package lifecycletest

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// TestRepeatedDuplicateIDIsHarmless keeps starting a second process with the ID of a running node, as a supervisor
// would. The running node must keep its links and its descriptor, and must not be suspected.
func TestRepeatedDuplicateIDIsHarmless(t *testing.T) {
	shortrun.Skip(t, "runs many scenarios")
	for _, pause := range []time.Duration{50 * time.Millisecond, time.Second, 3 * time.Second} {
		for _, copied := range []bool{false, true} {
			t.Run(fmt.Sprintf("every %v, copied disk %t", pause, copied), func(t *testing.T) {
				bubble(t, func(t *testing.T, net *gossiptest.Network) {
					var all []*nodetest.Process
					disk := new(storage.Memory)
					for id := gossip.NodeID(1); id <= 5; id++ {
						cfg := config(net, id)
						if id == 3 {
							cfg.Store = disk
						}
						all = append(all, nodetest.Launch(t, cfg))
					}
					pass(time.Minute)
					links := len(all[2].Log.Records("link down", slog.LevelInfo))
					var seen [5][]string // changes that each node sees
					for i, p := range all {
						events, err := p.Watch(t.Context(), "^(node|suspect):3(:|$)", &gossip.WatchOptions{Every: true})
						if err != nil {
							t.Fatal(err)
						}
						go func() {
							for e := range events {
								if !e.Replay {
									seen[i] = append(seen[i], fmt.Sprintf("%s %v", e.Key, e.Kind))
								}
							}
						}()
					}
					for range min(100, 40*time.Second/pause) {
						cfg := config(net, 8)
						cfg.NodeID = 3
						if copied {
							cfg.Store = cloneStore(t, disk)
						}
						second := nodetest.Launch(t, cfg)
						select {
						case <-second.Ended:
						case <-time.After(5 * time.Second):
							t.Fatal("the second process is still running")
						}
						second.WantDuplicate(t, all[2].Addr)
						pass(pause)
					}
					for i, changes := range seen {
						if len(changes) > 0 {
							t.Errorf("node %d sees %d changes, want none: %.200q", i+1, len(changes), changes)
						}
					}
					if down := all[2].Log.Records("link down", slog.LevelInfo)[links:]; len(down) > 0 {
						t.Errorf("the running node has lost links: %v", down)
					}
				})
			})
		}
	}
}

// TestRestartElsewhereIsSeen restarts a node immediately at a new address. All nodes must learn the address within
// a ping interval, whether the old process stopped or its host vanished.
func TestRestartElsewhereIsSeen(t *testing.T) {
	for _, vanishes := range []bool{false, true} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			var all []*nodetest.Process
			var at transport.Addr
			for id := gossip.NodeID(1); id <= 5; id++ {
				cfg := config(net, id)
				all = append(all, nodetest.Launch(t, cfg))
				if id == 3 {
					at = cfg.Transport.Addr()
				}
			}
			pass(time.Minute)
			if vanishes {
				net.Silence(at)
			} else {
				all[2].Cancel()
			}
			cfg := config(net, 8)
			cfg.NodeID = 3
			all[2] = nodetest.Launch(t, cfg)
			pass(1100 * time.Millisecond)
			for _, p := range all {
				if addr, err := p.GetNodeIDAddress(3); err != nil || addr.String() != "n8" {
					t.Errorf("vanishes %t: the node at %s has node 3 at %v, %v, want n8", vanishes, p.Addr, addr, err)
				}
			}
		})
	}
}
