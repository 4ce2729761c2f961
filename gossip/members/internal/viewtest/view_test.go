package viewtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

var pass = nodetest.Pass

// A cluster is a set of nodes from gossiptest.NewNode, in a synctest bubble. It records the events of the first node's View.
type cluster struct {
	t     *testing.T
	net   *gossiptest.Network
	nodes []*gossiptest.Node
	views []*members.View

	mu       sync.Mutex // guards recorded
	recorded []string
}

// run runs f with n linked nodes in a bubble.
func run(t *testing.T, n int, f func(*testing.T, *cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, net: gossiptest.NewNetwork(nil,
			&gossiptest.NetworkOptions{Latency: time.Millisecond})}
		for range n {
			c.start(nil)
		}
		go func() {
			for e := range c.views[0].Watch(t.Context()) {
				c.mu.Lock()
				c.recorded = append(c.recorded, e.String())
				c.mu.Unlock()
			}
		}()
		pass(10 * time.Second)
		c.events()
		f(t, c)
	})
}

// start starts a node with a View.
func (c *cluster) start(configure func(*gossip.Config)) *gossiptest.Node {
	c.t.Helper()
	n := gossiptest.NewNode(c.t, &gossiptest.NodeOptions{Network: c.net,
		Configure: func(cfg *gossip.Config) {
			cfg.Interval = 0 // the default, with which idle time is cheaper
			if configure != nil {
				configure(cfg)
			}
			cfg.Seed = uint64(len(c.nodes)) + 1
		}})
	v, err := members.New(n.Gossip, &members.Options{Forget: time.Minute})
	if err != nil {
		c.t.Fatal(err)
	}
	go func() {
		if err := v.Run(c.t.Context()); err != nil {
			c.t.Errorf("Run of a View: %v", err)
		}
	}()
	c.nodes, c.views = append(c.nodes, n), append(c.views, v)
	return n
}

// events returns the events at the first node since the last call.
func (c *cluster) events() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer func() { c.recorded = nil }()
	return strings.Join(c.recorded, ", ")
}

// want checks the events recorded since the last call, and that each of the given nodes sees member id in the given
// state.
func (c *cluster) want(events string, id gossip.NodeID, state members.State, nodes ...int) {
	c.t.Helper()
	if got := c.events(); got != events {
		c.t.Errorf("events %q, want %q", got, events)
	}
	for _, i := range nodes {
		if m, ok := c.views[i].Member(id); !ok || m.State != state {
			c.t.Errorf("node %d sees %v, listed: %t, want %v", i+1, m, ok, state)
		}
	}
}

func TestCrashedMemberFails(t *testing.T) {
	run(t, 4, func(t *testing.T, c *cluster) {
		c.nodes[2].Crash()
		pass(time.Second)
		c.want("node 3 suspected", 3, members.StateSuspect, 0, 1, 3)
		pass(5 * time.Second)
		c.want("node 3 failed", 3, members.StateFailed, 0, 1, 3)
		late := c.start(nil)
		pass(6 * time.Second)
		c.want(fmt.Sprintf("node %d joined", late.GetNodeID()), 3, members.StateFailed, 0, 4)
	})
}

// TestNewNodeSeesEarlierFailure starts a node, and later a View, long after a member has failed.
// Neither ever lists that member as alive.
func TestNewNodeSeesEarlierFailure(t *testing.T) {
	run(t, 4, func(t *testing.T, c *cluster) {
		c.nodes[2].Crash()
		pass(7 * time.Second)
		late := c.start(nil)
		var seen []string
		for range 100 {
			pass(10 * time.Millisecond)
			if m, ok := c.views[4].Member(3); ok &&
				(len(seen) == 0 || seen[len(seen)-1] != m.State.String()) {
				seen = append(seen, m.State.String())
			}
		}
		if want := []string{"failed"}; !slices.Equal(seen, want) {
			t.Errorf("node %d sees node 3 %q, want %q", late.GetNodeID(), seen, want)
		}

		v, err := members.New(c.nodes[0].Gossip, nil)
		if err != nil {
			t.Fatal(err)
		}
		go v.Run(t.Context())
		synctest.Wait()
		if m, _ := v.Member(3); m.State != members.StateFailed {
			t.Errorf("a new View has %v, want it failed", m)
		}
	})
}

// TestNoFailuresAfterPartitionHeals makes two halves of a cluster suspect each other. After the partition heals, no
// member may be reported as failed before it has had time to refute the suspicion.
func TestNoFailuresAfterPartitionHeals(t *testing.T) {
	run(t, 6, func(t *testing.T, c *cluster) {
		one, two := []transport.Addr{}, []transport.Addr{}
		for i, n := range c.nodes {
			if i < 3 {
				one = append(one, n.Addr)
			} else {
				two = append(two, n.Addr)
			}
		}
		c.net.Partition(one, two)
		pass(time.Minute)
		c.events()
		c.net.Heal()
		pass(time.Minute)
		for id := gossip.NodeID(1); id <= 6; id++ {
			for i, v := range c.views {
				if m, _ := v.Member(id); m.State != members.StateAlive {
					t.Errorf("node %d sees %v, want it alive", i+1, m)
				}
			}
		}
		if recorded := c.events(); strings.Contains(recorded, "failed") {
			t.Errorf("events %q, want no failures after the partition heals", recorded)
		}
	})
}

func TestSilentMemberFails(t *testing.T) {
	run(t, 4, func(t *testing.T, c *cluster) {
		c.net.Silence(c.nodes[2].Addr)
		pass(6 * time.Second)
		c.want("node 3 suspected", 3, members.StateSuspect, 0, 1, 3)
		pass(5 * time.Second)
		c.want("node 3 failed", 3, members.StateFailed, 0, 1, 3)
	})
}

func TestRestart(t *testing.T) {
	tests := []struct {
		name  string
		after time.Duration
		want  string
	}{
		{name: "while suspect", after: 3 * time.Second,
			want: "node 3 suspected, node 3 recovered, node 3 address changed"},
		{name: "after it has failed", after: 10 * time.Second,
			want: "node 3 suspected, node 3 failed, node 3 recovered, node 3 address changed"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			run(t, 4, func(t *testing.T, c *cluster) {
				old := c.nodes[2].Addr
				c.nodes[2].Crash()
				pass(tt.after)
				n := c.start(func(cfg *gossip.Config) {
					cfg.NodeID, cfg.Store = 3, new(storage.Memory)
				})
				pass(5 * time.Second)
				c.want(fmt.Sprintf("%s from %s to %s", tt.want, old, n.Addr), 3, members.StateAlive,
					0, 1, 3, 4)
			})
		})
	}
}

func TestLeave(t *testing.T) {
	run(t, 4, func(t *testing.T, c *cluster) {
		if _, err := c.nodes[2].Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.nodes[2].Stop()
		pass(10 * time.Second)
		c.want("node 3 left", 3, members.StateLeft, 0, 1, 3)
		pass(time.Minute)
		if m, ok := c.views[0].Member(3); ok || c.events() != "node 3 forgotten" {
			t.Errorf("a minute later, %v is listed, want it forgotten", m)
		}
	})
}

func TestForget(t *testing.T) {
	run(t, 5, func(t *testing.T, c *cluster) {
		c.nodes[2].Crash()
		pass(10 * time.Second)
		c.want("node 3 suspected, node 3 failed", 3, members.StateFailed, 0, 1, 3, 4)
		if err := c.views[1].Forget(3); err != nil {
			t.Fatal(err)
		}
		pass(100 * time.Millisecond)
		c.start(nil)
		pass(time.Minute)
		for _, i := range []int{0, 1, 3, 4, 5} {
			if m, ok := c.views[i].Member(3); ok {
				t.Errorf("node %d lists %v, want it forgotten", i+1, m)
			}
		}
		if got, want := c.events(), "node 3 forgotten, node 6 joined"; got != want {
			t.Errorf("events %q, want %q", got, want)
		}
		for _, tt := range []struct {
			id   gossip.NodeID
			want error
		}{{id: 3, want: gossip.ErrNotFound}, {id: 99, want: gossip.ErrNotFound},
			{id: 0, want: gossip.ErrNotFound}, {id: 2, want: gossip.ErrConfig}} {
			if err := c.views[1].Forget(tt.id); !errors.Is(err, tt.want) {
				t.Errorf("Forget(%d) = %v, want %v", tt.id, err, tt.want)
			}
		}
	})
}

// TestForgetLiveMember calls Forget on a live member, and on a partitioned member that later reconnects.
func TestForgetLiveMember(t *testing.T) {
	run(t, 4, func(t *testing.T, c *cluster) {
		if err := c.views[0].Forget(3); err != nil {
			t.Fatal(err)
		}
		pass(2 * time.Second)
		c.want("node 3 forgotten, node 3 joined", 3, members.StateAlive, 0, 1, 2, 3)

		c.net.Partition([]transport.Addr{c.nodes[2].Addr})
		pass(20 * time.Second)
		if err := c.views[0].Forget(3); err != nil {
			t.Fatal(err)
		}
		pass(10 * time.Second)
		c.want("node 3 suspected, node 3 failed, node 3 forgotten", 3, members.StateAlive, 2)
		c.net.Heal()
		pass(time.Minute)
		// There may also be events for members that node 3 suspected during the partition.
		if recorded := c.events(); !strings.Contains(recorded, "node 3 joined") {
			t.Errorf("events %q, want node 3 to join", recorded)
		}
		c.want("", 3, members.StateAlive, 0, 1, 2, 3)
	})
}

func TestAddressChange(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		old := c.nodes[2].Addr
		d := &gossip.NodeDescriptor{NodeId: 3,
			Address: &gossippb.UnresolvedAddr{Network: "tcp", Address: "far:1"}}
		if err := c.nodes[2].SetNodeDescriptor(d); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		c.want(fmt.Sprintf("node 3 address changed from %s to far:1", old), 3, members.StateAlive,
			0, 1, 2)
		m, _ := c.views[1].Member(3)
		if m.Network != "tcp" || m.Address != "far:1" ||
			m.Descriptor().GetAddress().GetAddress() != "far:1" {
			t.Errorf("%v, network %q, descriptor %v, want far:1 of tcp", m, m.Network,
				m.Descriptor())
		}
	})
}

// TestFalseSuspicionIsRefuted blocks traffic between two nodes that all others can still reach. Any suspicion that
// results must be refuted.
func TestFalseSuspicionIsRefuted(t *testing.T) {
	run(t, 4, func(t *testing.T, c *cluster) {
		c.net.OneWay(c.nodes[1].Addr, c.nodes[2].Addr)
		c.net.OneWay(c.nodes[2].Addr, c.nodes[1].Addr)
		pass(20 * time.Second)
		recorded := c.events()
		suspected, recovered := strings.Count(recorded, " suspected"), strings.Count(recorded, " recovered")
		if suspected == 0 || suspected != recovered || strings.Contains(recorded, "failed") {
			t.Errorf("events %q, want nodes 2 or 3 or both to be suspected and to recover", recorded)
		}
		for id := gossip.NodeID(1); id <= 4; id++ {
			c.want("", id, members.StateAlive, 0, 1, 2, 3)
		}
	})
}

func TestMembers(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		for i, v := range c.views {
			var got []gossip.NodeID
			for _, m := range v.Members() {
				got = append(got, m.NodeID)
			}
			if want := []gossip.NodeID{1, 2, 3}; !slices.Equal(got, want) {
				t.Errorf("node %d: Members = %v, want %v", i+1, got, want)
			}
		}
		if m, ok := c.views[0].Member(9); ok || m != (members.Member{}) || m.Descriptor() != nil {
			t.Errorf("Member(9) = %v, %t, want none", m, ok)
		}
	})
}

// TestViewKeepsMembersAfterRun checks that member states stop changing once Run has returned.
func TestViewKeepsMembersAfterRun(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		v, err := members.New(c.nodes[0].Gossip, nil)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- v.Run(ctx) }()
		c.nodes[2].Crash()
		pass(2 * time.Second)
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		pass(time.Minute)
		if m, _ := v.Member(3); m.State != members.StateSuspect {
			t.Errorf("long after Run has ended, the View has %v, want it suspect", m)
		}
		if m, _ := c.views[0].Member(3); m.State != members.StateFailed {
			t.Errorf("in a View that runs, %v, want it failed", m)
		}
	})
}

func TestViewErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := gossiptest.NewNode(t, nil)
		for _, opts := range []*members.Options{{Forget: -1}} {
			if _, err := members.New(n.Gossip, opts); !errors.Is(err, gossip.ErrConfig) {
				t.Errorf("New with %+v: %v, want ErrConfig", *opts, err)
			}
		}
		if _, err := members.New(nil, nil); !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("New without a node: %v, want ErrConfig", err)
		}
		v, err := members.New(n.Gossip, nil)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := v.Run(ctx); err != nil {
			t.Errorf("Run with an ended context: %v, want nil", err)
		}
		if err := v.Run(t.Context()); !errors.Is(err, gossip.ErrAlreadyRun) {
			t.Errorf("a second Run: %v, want ErrAlreadyRun", err)
		}
		n.Stop()
		if v, err = members.New(n.Gossip, nil); err != nil {
			t.Fatal(err)
		}
		if err := v.Run(t.Context()); !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("Run after the node: %v, want ErrStopped", err)
		}
	})
}
