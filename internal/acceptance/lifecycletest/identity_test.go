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
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
)

// TestStoreKeepsNodeID restarts all nodes under different names. They must keep their IDs and their entries.
func TestStoreKeepsNodeID(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var stores [2]storage.Memory
		var ids [2]gossip.NodeID
		for run := range 3 {
			var all [2]*nodetest.Process
			for i := range stores {
				all[i] = nodetest.Launch(t, nodetest.PersistentIDConfig(net, fmt.Sprint("run", run, "-", i), &stores[i]))
				if run == 0 {
					mustAdd(t, all[i].Gossip, fmt.Sprint("kept:", i), "v") // allowed although the node has no ID yet
				}
			}
			pass(20 * time.Second)
			for i, p := range all {
				if id := p.GetNodeID(); id == 0 || run > 0 && id != ids[i] {
					t.Errorf("run %d: node %d has ID %d, want %d, and not 0", run, i, id, ids[i])
				}
				ids[i] = p.GetNodeID()
				if n := nodetest.CountInfos(p.Gossip, "kept:"); n != 2 {
					t.Errorf("run %d: node %d has %d entries, want 2", run, i, n)
				}
				if name, want := all[1-i].NodeName(ids[i]), fmt.Sprint("run", run, "-", i); name != want {
					t.Errorf("run %d: the other node calls it %q, want %q", run, name, want)
				}
			}
			for _, p := range all {
				p.Cancel()
			}
		}
		if ids[0] == ids[1] {
			t.Errorf("both nodes have ID %d", ids[0])
		}
	})
}

// TestNodeIDSurvivesEarlyStop stops a node while a slow Store is still writing its new ID. The next run must have
// the same ID.
func TestNodeIDSurvivesEarlyStop(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		base := new(storage.Memory)
		store := &gossipfake.Store{Base: base, PutFunc: func(ctx context.Context, key string, value []byte) error {
			if !strings.HasPrefix(key, "gossip.self.") {
				return base.Put(ctx, key, value)
			}
			select {
			case <-time.After(time.Second):
				return base.Put(ctx, key, value)
			case <-ctx.Done():
				return ctx.Err()
			}
		}}
		p := nodetest.Launch(t, nodetest.PersistentIDConfig(net, "first", store))
		pass(time.Millisecond)
		id := p.GetNodeID()
		p.Cancel()
		again := nodetest.Launch(t, nodetest.PersistentIDConfig(net, "second", store))
		pass(time.Second)
		if got := again.GetNodeID(); got != id || id == 0 {
			t.Errorf("after a restart, the node has ID %d, want %d", got, id)
		}
		again.Cancel()
	})
}

// TestFirstNodeIDOfStore checks which ID a node adopts when its Store has no valid ID.
func TestFirstNodeIDOfStore(t *testing.T) {
	for _, tt := range []struct {
		name, index string
		damaged     bool // the Store has a corrupt ID
		configured  gossip.NodeID
		want        gossip.NodeID
	}{
		{name: "from the configuration", configured: 5, want: 5},
		{name: "of the infos, in place of a damaged one", index: `{"version":1,"node":7,"first":1,"next":2}`,
			damaged: true, configured: 5, want: 7},
		{name: "of the infos that are there", index: `{"version":1,"node":7,"first":1,"next":2}`, configured: 5, want: 7},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				var store storage.Memory
				if tt.index != "" {
					nodetest.Must(t, store.Put(t.Context(), "gossip.infos", []byte(tt.index)))
					nodetest.Must(t, store.Put(t.Context(), "gossip.infos.1", []byte("grapevine infos 1 946684800000000000\n")))
				}
				if tt.damaged {
					if err := store.Put(t.Context(), "gossip.node", nil); err != nil {
						t.Fatal(err)
					}
				}
				for _, configured := range []gossip.NodeID{tt.configured, 99} { // the second run must ignore Config.NodeID
					cfg := nodetest.PersistentIDConfig(net, fmt.Sprint("n", configured), &store)
					cfg.NodeID = configured
					p := nodetest.Launch(t, cfg)
					pass(10 * time.Second)
					if id := p.GetNodeID(); id != tt.want {
						t.Errorf("with NodeID %d, the node has ID %d, want %d", configured, id, tt.want)
					}
					p.Cancel()
				}
			})
		})
	}
}

// TestCopiedStores starts three nodes with copies of one Store, together or one after another. All must keep
// running with unique IDs that survive a restart, and writes made right after Start must carry the final ID.
func TestCopiedStores(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Minute} {
		t.Run(pause.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				start(t, config(net, 1))
				pass(10 * time.Second)
				var stores [3]storage.Memory
				for i := range stores {
					for key, value := range map[string]string{
						"gossip.node": "7", "gossip.infos": `{"version":1,"first":1,"next":1}`, "gossip.incarnation": "946684800000000000",
					} {
						if err := stores[i].Put(t.Context(), key, []byte(value)); err != nil {
							t.Fatal(err)
						}
					}
				}
				var all [3]*nodetest.Process
				var ids [3]gossip.NodeID
				for run := range 2 {
					seen := make(map[gossip.NodeID]bool)
					for i := range all {
						all[i] = nodetest.Launch(t, nodetest.PersistentIDConfig(net, fmt.Sprint("run", run, strings.Repeat("-", i)), &stores[i]))
						mustAdd(t, all[i].Gossip, fmt.Sprint("by:", i), "v")
						pass(pause)
					}
					pass(20 * time.Second)
					for i, p := range all {
						id := p.GetNodeID()
						if !p.Up || seen[id] || run > 0 && id != ids[i] {
							t.Fatalf("run %d: node %d runs: %t (%v), with ID %d; had %d", run, i, p.Up, p.Err, id, ids[i])
						}
						seen[id], ids[i] = true, id
						for j, other := range all {
							if e, err := other.Explain(fmt.Sprint("by:", i)); err != nil || e.Info.NodeID != id {
								t.Errorf("run %d: node %d has the entry of node %d from %d, %v; want %d", run, j, i, e.Info.NodeID, err, id)
							}
							if desc, err := other.GetNodeDescriptor(id); err != nil || desc.GetAddress().GetAddress() != p.Addr {
								t.Errorf("run %d: node %d has descriptor %v, %v of node %d, want address %s", run, j, desc, err, i, p.Addr)
							}
						}
					}
					for _, p := range all {
						p.Cancel()
					}
				}
				if !(ids[0] == 7 || pause == 0) {
					t.Errorf("the first node has ID %d, want 7", ids[0])
				}
			})
		})
	}
}

// TestJoinedUnderNewNodeID starts a node whose persisted ID is in use by another node. It must switch to a new ID,
// and WaitJoined must report that it has joined.
func TestJoinedUnderNewNodeID(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		start(t, config(net, 1))
		first := config(net, 7)
		start(t, first)
		pass(time.Minute)
		var store storage.Memory
		if err := store.Put(t.Context(), "gossip.node", []byte("7")); err != nil {
			t.Fatal(err)
		}
		p := nodetest.Launch(t, nodetest.PersistentIDConfig(net, "copy", &store))
		if is, _ := joined(t, p.Gossip); !is {
			t.Error("WaitJoined = false, want true")
		}
		if addr, err := p.GetNodeIDAddress(7); err != nil || addr != first.Transport.Addr() {
			t.Errorf("the node has node 7 at %v, %v, want %v", addr, err, first.Transport.Addr())
		}
		pass(time.Second)
		if id := p.GetNodeID(); id == 7 || len(p.Outgoing()) == 0 {
			t.Errorf("the node has ID %d and links to %v, want another ID and a link", id, p.Outgoing())
		}
		if down := p.Log.Records("link down", slog.LevelInfo); len(down) != 1 || !strings.Contains(fmt.Sprint(down[0].Attrs), "switching to a new ID") {
			t.Errorf("links closed: %v, want one, because the node switches to a new ID", down)
		}
	})
}

// TestDuplicatePersistedIDFoundLater runs two copies of one Store in separate clusters, and then merges the
// clusters. By then the application may depend on the ID, so one node must stop rather than switch IDs. It must
// have a new ID on its next start.
func TestDuplicatePersistedIDFoundLater(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var stores [2]storage.Memory
		var parts [2]*nodetest.Process
		for i := range stores {
			if err := stores[i].Put(t.Context(), "gossip.node", []byte("7")); err != nil {
				t.Fatal(err)
			}
		}
		for i := range parts {
			name := fmt.Sprint("part", i)
			peer := config(net, gossip.NodeID(i+1))
			peer.Resolvers = nil
			start(t, peer)
			cfg := nodetest.PersistentIDConfig(net, name, &stores[i])
			cfg.Resolvers = []resolver.Resolver{resolver.Static(peer.Transport.Addr())}
			parts[i] = nodetest.Launch(t, cfg)
		}
		pass(time.Minute)
		middle := config(net, 3)
		start(t, middle)
		pass(3 * time.Minute)
		lost := 0
		if parts[0].Up {
			lost = 1
		}
		if !parts[1-lost].Up || !errors.Is(parts[lost].Err, gossip.ErrDuplicateNodeID) {
			t.Fatalf("the nodes stopped with %v and %v, want one ErrDuplicateNodeID", parts[0].Err, parts[1].Err)
		}
		next := nodetest.Launch(t, nodetest.PersistentIDConfig(net, "next", &stores[lost]))
		pass(time.Minute)
		if !next.Up || !parts[1-lost].Up {
			t.Errorf("the nodes stopped with %v and %v, want both to run", next.Err, parts[1-lost].Err)
		}
		if id, n := next.GetNodeID(), next.Log.Count("duplicate node ID"); id == 7 || n > 0 {
			t.Errorf("the node that has lost its ID runs with ID %d after %d conflicts, want a new ID from the start", id, n)
		}
	})
}

// TestBannedNodeKeepsNodeID checks that a banned node does not evade the ban by restarting with a new ID.
func TestBannedNodeKeepsNodeID(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		var store storage.Memory
		barred := nodetest.Launch(t, nodetest.PersistentIDConfig(net, "barred", &store))
		pass(10 * time.Second)
		id := barred.GetNodeID()
		if err := g.Bar(id, "stolen"); err != nil {
			t.Fatal(err)
		}
		pass(10 * time.Second)
		for range 3 {
			if !errors.Is(barred.Err, gossip.ErrBarred) || barred.GetNodeID() != id {
				t.Fatalf("the banned node stopped with %v and ID %d, want ErrBarred and %d", barred.Err, barred.GetNodeID(), id)
			}
			barred = nodetest.Launch(t, nodetest.PersistentIDConfig(net, "again", &store))
			pass(10 * time.Second)
		}
	})
}

func TestKeepNodeIDProblems(t *testing.T) {
	net := gossiptest.NewNetwork(nil, nil)
	cfg := nodetest.PersistentIDConfig(net, "n", nil)
	cfg.KeepInfos = nil
	cfg.Admission.NodeID = gossip.MakeNodeID
	_, err := gossip.New(cfg)
	for _, want := range []string{"KeepNodeID without a Store", "KeepNodeID cannot be combined with Admission.NodeID"} {
		if !errors.Is(err, gossip.ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("New = %v, want ErrConfig that says %q", err, want)
		}
	}
	base := new(storage.Memory)
	store := &gossipfake.Store{Base: base, GetFunc: func(ctx context.Context, key string) ([]byte, error) {
		if key == "gossip.node" {
			return nil, errors.New("input/output error")
		}
		return base.Get(ctx, key)
	}}
	g := nodetest.New(t, nodetest.PersistentIDConfig(net, "m", store))
	if err := g.SetNodeDescriptor(&gossip.NodeDescriptor{NodeId: 1, Address: &gossippb.UnresolvedAddr{Network: "mem", Address: "m"}}); !errors.Is(err, gossip.ErrNoNodeID) {
		t.Errorf("SetNodeDescriptor before Run = %v, want ErrNoNodeID", err)
	}
	if err := g.Run(context.Background()); err == nil || !strings.Contains(err.Error(), `"gossip.node"`) {
		t.Errorf("Run with an ID that cannot be read = %v, want an error that names the key", err)
	}
}
