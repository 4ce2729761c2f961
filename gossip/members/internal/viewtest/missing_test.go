package viewtest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
)

// TestMissingAfterAnOutage stops a whole four-node cluster after node 4 has left, and restarts it without
// node 3. Node 3 must be listed as failed for as long as any failed member is, even across another full
// restart, or until Forget is called.
func TestMissingAfterAnOutage(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for five hours of simulated time")
	}
	synctest.Test(t, func(t *testing.T) {
		net := gossiptest.NewNetwork(nil, &gossiptest.NetworkOptions{Latency: time.Millisecond})
		var stores [4]storage.Memory
		var nodes []*gossip.Gossip
		var views []*members.View
		var stops []func() error
		boot := func(ids ...int) {
			for _, id := range ids {
				g := nodetest.New(t, gossip.Config{
					ClusterID: "test", NodeID: gossip.NodeID(id), Transport: net.Listen(""),
					Resolvers: []resolver.Resolver{net.Resolver()}, Store: &stores[id-1], KeepInfos: []string{"kept:"},
				})
				v, err := members.New(g, &members.Options{Forget: time.Minute})
				if err != nil {
					t.Fatal(err)
				}
				nodes, views, stops = append(nodes, g), append(views, v), append(stops, g.Start(t.Context()))
				go func() {
					if err := v.Run(t.Context()); err != nil {
						t.Errorf("Run of a View: %v", err)
					}
				}()
			}
		}
		stop := func() {
			for _, end := range stops {
				if err := end(); err != nil {
					t.Fatal(err)
				}
			}
			nodes, views, stops = nil, nil, nil
		}
		state := func(view *members.View, id gossip.NodeID) string {
			m, ok := view.Member(id)
			if !ok {
				return "not listed"
			}
			return m.State.String()
		}
		boot(1, 2, 3, 4)
		pass(10 * time.Second)
		if _, err := nodes[3].Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		pass(5 * time.Second)
		type step struct {
			after time.Duration
			state string
		}
		for _, steps := range [][]step{
			{{20 * time.Second, "not listed"}, {20 * time.Second, "failed"}},
			{{40 * time.Second, "failed"}, {3*time.Hour + time.Minute, "not listed"}},
			{{40 * time.Second, "not listed"}},
		} {
			stop()
			time.Sleep(60 * time.Hour) // a weekend
			boot(1, 2)
			for _, want := range steps {
				pass(want.after)
				for i, v := range views {
					if got := state(v, 3); got != want.state {
						t.Errorf("node %d says that node 3 is %s, want %s", i+1, got, want.state)
					}
					if got := state(v, 4); got != "not listed" {
						t.Errorf("node %d says that node 4, which has left, is %s", i+1, got)
					}
					if got := state(v, gossip.NodeID(2-i)); got != "alive" {
						t.Errorf("node %d says that the other one is %s", i+1, got)
					}
				}
			}
		}
		boot(3)
		pass(10 * time.Second)
		if got := state(views[0], 3); got != "alive" {
			t.Errorf("the node that comes back is %s, want alive", got)
		}
		pass(2 * time.Hour)
		stop()
		boot(1, 2, 3)
		pass(time.Minute)
		if got := state(views[0], 3); got != "alive" {
			t.Errorf("after a restart of all, node 3 is %s, want alive", got)
		}

		for _, want := range []string{"failed", "not listed"} { // before and after Forget
			stop()
			boot(1, 2)
			pass(40 * time.Second)
			if got := state(views[0], 3); got != want {
				t.Fatalf("node 3 is %s, want %s", got, want)
			}
			if want != "failed" {
				break
			}
			if err := views[0].Forget(3); err != nil {
				t.Fatal(err)
			}
			pass(5 * time.Second)
			for i, v := range views {
				if got := state(v, 3); got != "not listed" {
					t.Errorf("after Forget, node %d says that node 3 is %s", i+1, got)
				}
			}
		}
		stop()
	})
}
