package lifecycletest

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// cloneStore returns a copy of a node's persisted incarnation and peers, as on a machine cloned from a disk image.
func cloneStore(t *testing.T, from *storage.Memory) storage.Store {
	t.Helper()
	to := new(storage.Memory)
	keys, err := from.List(t.Context(), "gossip.self.")
	nodetest.Must(t, err)
	for _, key := range append(keys, "gossip.peers") {
		value, err := from.Get(t.Context(), key)
		if errors.Is(err, storage.ErrNotFound) {
			continue
		}
		if err == nil {
			err = to.Put(t.Context(), key, value)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return to
}

// TestSecondNodeWithSameIDStops starts a second node with an ID that is in use, with or without a copy of the first
// node's Store. Its Run must return ErrDuplicateNodeID with the first node's address. The first node must keep
// running, keep its links, and log the second node's address.
func TestSecondNodeWithSameIDStops(t *testing.T) {
	for _, copied := range []bool{false, true} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			start(t, config(net, 1))
			disk := new(storage.Memory)
			cfg := config(net, 7)
			cfg.Store = disk
			first := nodetest.Launch(t, cfg)
			pass(10 * time.Minute)
			links := first.Log.Records("link down", slog.LevelInfo)
			for i := range 3 {
				cfg := config(net, 8+gossip.NodeID(i))
				cfg.NodeID = 7
				if copied {
					cfg.Store = cloneStore(t, disk)
				}
				second := nodetest.Launch(t, cfg)
				pass(10 * time.Second)
				second.WantDuplicate(t, first.Addr)
				if !first.Up {
					t.Fatalf("the first node stopped with %v", first.Err)
				}
				const text = "duplicate node ID: another process tried to use it; this node keeps the ID"
				warnings := first.Log.Records(text, slog.LevelWarn)
				if len(warnings) != i+1 ||
					!strings.Contains(fmt.Sprint(warnings[i].Attrs), second.Addr) {
					t.Errorf("the first node has warned %v, want the last one to name %s", warnings,
						second.Addr)
				}
			}
			if got := first.Log.Records("link down", slog.LevelInfo); len(got) != len(links) {
				t.Errorf("the first node has lost links: %v", got)
			}
		})
	}
}

// TestSecondNodeWithSameIDStopsInItsOwnZone gives both processes a zone without other members. Writes do not normally return to
// the zone of their writer, so neither process would be sent the other's claim.
func TestSecondNodeWithSameIDStopsInItsOwnZone(t *testing.T) {
	for delay := time.Duration(0); delay < 2*time.Second; delay += 500 * time.Millisecond {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			var seed transport.Addr
			launch := func(address, id gossip.NodeID, zone string) *nodetest.Process {
				cfg := config(net, address)
				cfg.NodeID, cfg.Zone = id, zone
				if id != 1 {
					cfg.Resolvers = []resolver.Resolver{resolver.Static(seed)} // the two processes never dial each other
				} else {
					seed = cfg.Transport.Addr()
				}
				return nodetest.Launch(t, cfg)
			}
			for id := range gossip.NodeID(4) {
				launch(id+1, id+1, "a")
			}
			first := launch(7, 7, "b")
			pass(time.Minute + delay)
			second := launch(8, 7, "b")
			pass(2 * time.Second)
			second.WantDuplicate(t, first.Addr)
			if !first.Up {
				t.Fatalf("the first node stopped with %v", first.Err)
			}
		})
	}
}

// TestOneOfFiveNodesWithSameIDStays starts five clones of one disk image at the same instant, with clocks at 1970
// or at the current time. Exactly one must keep running.
func TestOneOfFiveNodesWithSameIDStays(t *testing.T) {
	for _, offset := range []time.Duration{0, -30 * 365 * 24 * time.Hour} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			start(t, config(net, 1))
			start(t, config(net, 2))
			disk := new(storage.Memory)
			incarnation := fmt.Append(nil, time.Now().UnixNano()-1e9)
			if err := disk.Put(t.Context(), "gossip.incarnation", incarnation); err != nil {
				t.Fatal(err)
			}
			pass(time.Minute)
			var all []*nodetest.Process
			for i := range 5 {
				cfg := config(net, 7+gossip.NodeID(i))
				cfg.NodeID, cfg.Store = 7, cloneStore(t, disk)
				cfg.Clock = clock.From(func() time.Time {
					return time.Now().Add(offset)
				}, time.AfterFunc)
				all = append(all, nodetest.Launch(t, cfg))
			}
			pass(time.Minute)
			var left []*nodetest.Process
			for _, p := range all {
				if p.Up {
					left = append(left, p)
				}
			}
			if len(left) != 1 {
				t.Fatalf("%d of five nodes still run, want 1", len(left))
			}
			for _, p := range all {
				if p != left[0] && (!errors.Is(p.Err, gossip.ErrDuplicateNodeID) || p.Ran > 10*time.Second) {
					t.Errorf("the node at %s stopped after %v with %v, want ErrDuplicateNodeID within 10s", p.Addr, p.Ran, p.Err)
				}
			}
		})
	}
}

// TestRefusedDuplicateCausesNoDials stops nodes 9, 20 and 5, and starts a new node 5 at the address that 9 and 20
// had. The original node 5 then restarts and is refused. The other nodes must not keep redialing the reused
// address.
func TestRefusedDuplicateCausesNoDials(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		run := func(id gossip.NodeID, addr string, disk storage.Store) *nodetest.Process {
			return nodetest.Launch(t, gossip.Config{
				ClusterID: "test", NodeID: id, Transport: net.Listen(addr), Store: disk, Seed: uint64(id),
				Resolvers: []resolver.Resolver{net.Resolver()},
			})
		}
		for _, id := range []gossip.NodeID{1, 2, 3, 4, 6} {
			run(id, fmt.Sprint("n", id), nil)
		}
		disk := new(storage.Memory)
		earlier := run(5, "n5", disk)
		pass(10 * time.Second)
		for _, id := range []gossip.NodeID{9, 20} {
			p := run(id, "shared", nil)
			pass(8 * time.Second)
			p.Cancel()
		}
		pass(6 * time.Second)
		earlier.Cancel()
		duplicate := run(5, "shared", nil)
		links := func() uint64 { s := duplicate.Stats(); return s.Accepts + s.Dials }
		pass(3 * time.Second)
		before := links()
		first := run(5, "n5", disk)
		pass(20 * time.Second)
		if !errors.Is(first.Err, gossip.ErrDuplicateNodeID) {
			t.Errorf("the first node stopped with %v, want ErrDuplicateNodeID", first.Err)
		}
		if n := links() - before; n > 3 {
			t.Errorf("the duplicate has had %d new links in 20 s, want 3 at most", n)
		}
	})
}

// TestLoneNodesWithSameIDDialEachOther lets two nodes with one ID run alone for a while, and then gives each the address of
// the other. The older one must keep the ID. The other one must stop, or take a new ID if it has KeepNodeID.
func TestLoneNodesWithSameIDDialEachOther(t *testing.T) {
	for _, keepID := range []bool{false, true} {
		for _, alone := range []time.Duration{time.Second, 5 * time.Second, time.Minute} {
			t.Run(fmt.Sprintf("KeepNodeID=%t/alone=%v", keepID, alone), func(t *testing.T) {
				bubble(t, func(t *testing.T, net *gossiptest.Network) {
					var nodes [2]*nodetest.Process
					var addrs [2]transport.Addr
					for i := range nodes {
						cfg := config(net, gossip.NodeID(i+1))
						cfg.NodeID, cfg.Resolvers, cfg.Store, cfg.KeepNodeID = 7, nil, new(storage.Memory), keepID
						nodes[i], addrs[i] = nodetest.Launch(t, cfg), cfg.Transport.Addr()
						pass(alone)
					}
					for i, p := range nodes {
						nodetest.Must(t, p.SetResolvers([]resolver.Resolver{resolver.Static(addrs[1-i])}))
					}
					pass(time.Minute)
					older, newer := nodes[0], nodes[1]
					if !older.Up || older.GetNodeID() != 7 {
						t.Errorf("the older node has ID %d and the error %v, want it to run with ID 7", older.GetNodeID(), older.Err)
					}
					if keepID && (!newer.Up || newer.GetNodeID() == 7) || !keepID && !errors.Is(newer.Err, gossip.ErrDuplicateNodeID) {
						t.Errorf("the newer node has ID %d and the error %v, want it to give up ID 7", newer.GetNodeID(), newer.Err)
					}
				})
			})
		}
	}
}
