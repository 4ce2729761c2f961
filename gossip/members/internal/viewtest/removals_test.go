package viewtest

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// keysOf returns the keys that n lists, sorted.
func keysOf(n *gossiptest.Node) []string { return slices.Sorted(maps.Keys(maps.Collect(n.Infos("")))) }

// remove deletes keys on the node with index i, which may refuse the reserved ones.
func (c *cluster) remove(i int, keys ...string) {
	c.t.Helper()
	for _, key := range keys {
		if err := c.nodes[i].Delete(c.t.Context(), key, nil); !errors.Is(err, gossip.ErrBadKey) {
			nodetest.Must(c.t, err)
		}
	}
}

// wantSteady checks for the duration d that the nodes with the given indexes stay ready, and that the first node reports
// no change of its members.
func (c *cluster) wantSteady(d time.Duration, nodes ...int) {
	c.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); pass(50 * time.Millisecond) {
		for _, i := range nodes {
			if !hook.Of(c.nodes[i]).IsConnected() {
				c.t.Fatalf("node %d is not ready", i+1)
			}
		}
	}
	if got := c.events(); got != "" {
		c.t.Errorf("events %q, want none", got)
	}
}

// wantUnlisted checks that the nodes with the given indexes do not list the member id.
func (c *cluster) wantUnlisted(id gossip.NodeID, nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		if m, ok := c.views[i].Member(id); ok {
			c.t.Errorf("node %d lists %v, want it removed", i+1, m)
		}
	}
}

// startOutsider starts a node that is partitioned from the cluster until the network heals. It does not know the
// members, so it writes tombstones for their descriptors without hesitation.
func (c *cluster) startOutsider(id gossip.NodeID) *gossip.Gossip {
	t := c.net.Listen("")
	c.net.Partition([]transport.Addr{t.Addr()})
	return nodetest.Start(c.t, gossip.Config{ClusterID: c.nodes[0].Status().ClusterID, NodeID: id, Transport: t,
		Resolvers: []resolver.Resolver{resolver.Static(c.nodes[0].Addr)}})
}

func TestDeletingEveryKeyKeepsMembers(t *testing.T) {
	for name, opts := range map[string]func(gossip.Info) *gossip.WriteOptions{
		"plain":     func(gossip.Info) *gossip.WriteOptions { return nil },
		"NoWait":    func(gossip.Info) *gossip.WriteOptions { return &gossip.WriteOptions{NoWait: true} },
		"Replicas":  func(gossip.Info) *gossip.WriteOptions { return &gossip.WriteOptions{Replicas: 2} },
		"versioned": func(i gossip.Info) *gossip.WriteOptions { return &gossip.WriteOptions{Version: i.Stamp} },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 3, func(t *testing.T, c *cluster) {
				reserved := keysOf(c.nodes[1])
				nodetest.MustAdd(t, c.nodes[0].Gossip, "flag", "on")
				pass(100 * time.Millisecond)
				before := c.nodes[0].Stats().InfosTaken
				for key, info := range c.nodes[1].Infos("") {
					if err := c.nodes[1].Delete(t.Context(), key, opts(info)); errors.Is(err, gossip.ErrBadKey) == (key == "flag") {
						t.Errorf("Delete(%q) = %v, want ErrBadKey only for the reserved keys", key, err)
					}
					if _, err := c.nodes[1].GetInfo(key); err != nil && key != "flag" {
						t.Errorf("after Delete(%q): %v", key, err)
					}
				}
				pass(100 * time.Millisecond)
				// Another node might act on a tombstone, so none may be sent.
				if got := c.nodes[0].Stats().InfosTaken - before; got != 0 {
					t.Errorf("%d entries were written again, want 0", got)
				}
				c.wantSteady(3*time.Second, 0, 1, 2)
				for i, n := range c.nodes {
					if got := keysOf(n); !slices.Equal(got, reserved) {
						t.Errorf("node %d lists %q, want %q", i+1, got, reserved)
					}
				}
				c.nodes[2].Crash() // the refused deletion does not hide a later failure
				pass(8 * time.Second)
				c.want("node 3 suspected, node 3 failed", 3, members.StateFailed, 0, 1)
			})
		})
	}
}

// TestTombstonesFromPeersKeepMembers checks the nodes that receive deletions which their writer did not hold back.
func TestTombstonesFromPeersKeepMembers(t *testing.T) {
	run(t, 4, func(t *testing.T, c *cluster) {
		outsider := c.startOutsider(5)
		pass(time.Second)
		for _, key := range []string{"node:1", "node:2", "node:4", gossip.KeySentinel, gossip.KeyClusterID} {
			nodetest.Must(t, outsider.Delete(t.Context(), key, nil))
		}
		nodetest.Forge(t, outsider, "node:3", "not a descriptor", 0)
		watch, err := c.nodes[1].Watch(t.Context(), "^(node:|sentinel)", nil)
		nodetest.Must(t, err)
		go func() {
			for e := range watch {
				if e.Kind == gossip.Deleted || e.Info.NodeID == 5 && e.Key == "node:3" {
					t.Errorf("node 2 saw %v of %s by node %d", e.Kind, e.Key, e.Info.NodeID)
				}
			}
		}()
		c.net.Heal()
		_, err = outsider.Join(t.Context(), c.nodes[0].Addr)
		nodetest.Must(t, err)
		pass(10 * time.Millisecond)
		c.want("node 5 joined", 3, members.StateAlive, 0, 1, 2, 3)
		c.wantSteady(7*time.Second, 0, 1, 2, 3)
		nodetest.WantInfo(t, c.nodes[0].Gossip, gossip.KeyClusterID, c.nodes[0].Status().ClusterID)
	})
}

func TestDeadMemberCanBeRemoved(t *testing.T) {
	for name, remove := range map[string]func(*cluster){
		"Forget": func(c *cluster) { nodetest.Must(c.t, c.views[1].Forget(3)) },
		"Delete": func(c *cluster) { c.remove(1, "node:3") },
		"every key, suspicions first": func(c *cluster) {
			keys := keysOf(c.nodes[1])
			slices.Reverse(keys)
			c.remove(1, keys...)
		},
	} {
		for state, after := range map[members.State]time.Duration{
			members.StateAlive: 0, members.StateSuspect: time.Second, members.StateFailed: 6 * time.Second,
		} {
			t.Run(name+"/"+state.String(), func(t *testing.T) {
				run(t, 3, func(t *testing.T, c *cluster) {
					c.nodes[2].Crash()
					pass(after)
					if m, _ := c.views[1].Member(3); m.State != state {
						t.Fatalf("the member is %v, want %v", m.State, state)
					}
					remove(c)
					pass(10 * time.Millisecond)
					_, isListed := c.views[0].Member(3)
					if want := name != "Forget" && state != members.StateFailed; isListed != want {
						t.Errorf("node 1 lists the member: %v, want %v", isListed, want)
					}
					if got := c.events(); strings.Contains(got, "node 3 recovered") {
						t.Errorf("events %q, want no recovery", got)
					}
				})
			})
		}
	}
}

// TestSuspectedMemberSurvivesDeletion deletes the descriptor of a member that is cut off for long enough to be
// suspected, but not to fail.
func TestSuspectedMemberSurvivesDeletion(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		c.net.Partition([]transport.Addr{c.nodes[2].Addr})
		for e := range c.views[1].Watch(t.Context()) {
			if e.Member.State == members.StateSuspect {
				break
			}
		}
		c.remove(1, keysOf(c.nodes[1])...)
		c.net.Heal()
		pass(15 * time.Second)
		if got := c.events(); strings.Contains(got, "forgotten") || !strings.Contains(got, "node 3 recovered") {
			t.Errorf("events %q, want node 3 to recover without being forgotten", got)
		}
	})
}

// TestHiddenTombstoneIsOvertaken checks that Forget takes effect immediately even if the nodes are still hiding an
// ordinary deletion of the same descriptor.
func TestHiddenTombstoneIsOvertaken(t *testing.T) {
	run(t, 4, func(t *testing.T, c *cluster) {
		outsider := c.startOutsider(5)
		pass(time.Second)
		nodetest.Must(t, outsider.Delete(t.Context(), "node:3", nil))
		c.net.Heal()
		c.nodes[2].Crash()
		_, err := outsider.Join(t.Context(), c.nodes[0].Addr)
		nodetest.Must(t, err)
		pass(100 * time.Millisecond)
		nodetest.Must(t, c.views[1].Forget(3))
		pass(10 * time.Millisecond)
		c.wantUnlisted(3, 0, 1)
	})
}
