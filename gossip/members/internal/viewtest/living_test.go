package viewtest

import (
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/transport"
)

func TestLiving(t *testing.T) {
	run(t, 4, func(t *testing.T, c *cluster) {
		want := func(when string, want ...gossip.NodeID) {
			t.Helper()
			var got []gossip.NodeID
			for _, m := range c.views[0].Living() {
				got = append(got, m.NodeID)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s, nodes %v are living, want %v", when, got, want)
			}
		}
		want("at first", 1, 2, 3, 4)
		if _, err := c.nodes[3].Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.nodes[2].Crash()
		pass(time.Second)
		want("when node 4 has left and node 3 is suspect", 1, 2, 3)
		pass(10 * time.Second)
		want("when node 3 has failed", 1, 2)
	})
}

// TestSkipGoneAgreesWithMemberList crashes a node while its peers, which have different values of Timers.Ping, are
// partitioned from each other. On each peer, a gossip.View with SkipGone must hide the crashed node's entry exactly
// when the member list reports that node as failed.
func TestSkipGoneAgreesWithMemberList(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		for _, ping := range []time.Duration{3 * time.Second, 500 * time.Millisecond} {
			c.start(func(cfg *gossip.Config) { cfg.Timers.Ping = ping })
		}
		load := gossip.NewKey("load", gossip.JSON[int](), nil)
		if err := load.For("3").Put(t.Context(), c.nodes[2].Gossip, 1, &gossip.WriteOptions{NoWait: true}); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		n := c.nodes
		c.net.Partition([]transport.Addr{n[0].Addr, n[3].Addr}, []transport.Addr{n[1].Addr, n[4].Addr})
		c.nodes[2].Crash()
		for second := range 60 {
			if second == 30 {
				c.net.Heal()
			}
			for _, i := range []int{0, 1, 3, 4} {
				view, err := load.View(n[i].Gossip, &gossip.ViewOptions[int]{SkipGone: true})
				if err != nil {
					t.Fatal(err)
				}
				m, _ := c.views[i].Member(3)
				if _, shown := view.Get("3"); shown != (m.State != members.StateFailed) {
					t.Errorf("after %d s, node %d sees %v; its View has the info: %t", second, i+1, m, shown)
				}
			}
			pass(time.Second)
		}
	})
}
