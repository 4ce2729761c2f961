package gossip_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
)

// TestOwnInfos checks that Infos, Explain and WaitFor set Info.Own only for local writes.
func TestOwnInfos(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		pass(time.Second)
		mustAdd(t, a, "k:1", "v")
		mustAdd(t, b, "k:2", "v")
		for _, when := range []string{"before", "after"} { // the node processes the write
			own := make(map[string]bool)
			for key, info := range a.Infos("k:") {
				own[key] = info.Own
			}
			if e, err := a.Explain("k:1"); err != nil || !e.Info.Own || !own["k:1"] || own["k:2"] {
				t.Errorf("%s the write is processed: own entries %v, Explain = %+v, %v", when, own, e,
					err)
			}
			pass(time.Second)
		}
		if info, err := b.WaitFor(t.Context(), "k:1", nil); err != nil || info.Own {
			t.Errorf("WaitFor on node 2 = %+v, %v, want an entry of node 1", info, err)
		}
	})
}

// TestOwnInfosBeforeRun checks that Info.Own is set for a write that is still pending.
func TestOwnInfosBeforeRun(t *testing.T) {
	g := nodetest.New(t, config(gossiptest.NewNetwork(nil, nil), 1))
	mustAdd(t, g, "k", "v")
	for key, info := range g.Infos("") {
		if !info.Own {
			t.Errorf("%s is not the node's own", key)
		}
	}
}

// TestEventsSayWhoDeleted makes each of two nodes delete the other's entry. Info.Own in the event must tell which
// node deleted it.
func TestEventsSayWhoDeleted(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		pass(time.Second)
		mustAdd(t, a, "k:1", "v")
		mustAdd(t, b, "k:2", "v")
		pass(time.Second)
		c := watch(t, t.Context(), a, "^k:", nil)
		c.want(t, "replay added k:1=v", "replay added k:2=v")
		nodetest.MustDelete(t, a, "k:2")
		if e, _ := c.next(); nodetest.EventText(e) != "deleted k:2" || !e.Info.Own {
			t.Errorf("event %q with %+v, want an own delete", nodetest.EventText(e), e.Info)
		}
		nodetest.MustDelete(t, b, "k:1")
		if e, _ := c.next(); nodetest.EventText(e) != "deleted k:1" || e.Info.Own {
			t.Errorf("event %q with %+v, want a delete of node 2", nodetest.EventText(e), e.Info)
		}
	})
}

// TestWatchSkipOwn makes two nodes write, refresh and delete. A watch with SkipOwn on node 1 must see only the
// changes of node 2.
func TestWatchSkipOwn(t *testing.T) {
	for _, every := range []bool{false, true} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			a, b := start(t, config(net, 1)), start(t, config(net, 2))
			mustAdd(t, a, "k:1", "v")
			mustAdd(t, b, "k:2", "v")
			pass(time.Second)
			opts := &gossip.WatchOptions{SkipOwn: true, Redundant: true, Every: every, Buffer: 2}
			c := watch(t, t.Context(), a, "^k:", opts)
			c.want(t, "replay added k:2=v")
			for range 3 { // more than Buffer
				mustAdd(t, a, "k:1", "v")
				mustAdd(t, a, "k:3", "v")
				synctest.Wait()
			}
			if err := a.AddInfo("k:4", nil, time.Second); err != nil { // its expiry must be skipped too
				t.Fatal(err)
			}
			nodetest.MustDelete(t, a, "k:3")
			pass(time.Minute)
			mustAdd(t, b, "k:2", "v")
			pass(time.Second)
			c.want(t, "refreshed k:2=v")
			mustAdd(t, b, "k:1", "w")
			pass(time.Second)
			c.want(t, "updated k:1=w")
			if err := b.AddInfo("k:4", nil, time.Second); err != nil {
				t.Fatal(err)
			}
			pass(100 * time.Millisecond)
			c.want(t, "added k:4=")
			nodetest.MustDelete(t, b, "k:1")
			c.want(t, "deleted k:1", "expired k:4")
		})
	}
}

// TestWatchSkipOwnDropsReplacedEvents overwrites a remote entry locally while its event is still queued. The event
// must be dropped, or the consumer would mistake the old value for the current one.
func TestWatchSkipOwnDropsReplacedEvents(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		pass(time.Second)
		c := watch(t, t.Context(), a, "^k:", &gossip.WatchOptions{SkipOwn: true})
		mustAdd(t, b, "k:1", "old")
		mustAdd(t, b, "k:2", "old")
		pass(time.Second)
		mustAdd(t, a, "k:1", "new")
		pass(time.Second)
		c.want(t, "added k:2=old")
		mustAdd(t, b, "k:3", "new")
		c.want(t, "added k:3=new")
	})
}

// TestEntriesOfEarlierIncarnationAreNotOwn restarts a node. The entries that it gets back from its peer must not
// have Info.Own set.
func TestEntriesOfEarlierIncarnationAreNotOwn(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		other := start(t, config(net, 2))
		cfg := config(net, 1)
		cfg.Resolvers = []resolver.Resolver{net.Resolver()}
		g, stop := startStop(t, cfg)
		pass(time.Second)
		mustAdd(t, g, "k:1", "first")
		pass(time.Second)
		mustStop(t, stop)
		cfg.Transport = net.Listen("n1")
		g = start(t, cfg)
		c := watch(t, t.Context(), g, "^k:", &gossip.WatchOptions{SkipOwn: true})
		pass(time.Second)
		c.want(t, "added k:1=first")
		mustAdd(t, g, "k:1", "second")
		mustAdd(t, other, "k:2", "")
		c.want(t, "added k:2=") // no event for the local write came first
	})
}

// TestRestoredInfosAreNotOwn restarts all nodes. Entries loaded from the Store are new to the application, so they
// must not have Info.Own set, even on the node that wrote them.
func TestRestoredInfosAreNotOwn(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var stores [2]storage.Memory
		nodes, stop := nodetest.StartPersistent(t, net, stores[:])
		mustAdd(t, nodes[0], "kept:1", "v")
		pass(time.Second)
		stop(0)
		stop(1)

		nodes, stop = nodetest.StartPersistent(t, net, stores[:])
		for i, g := range nodes {
			c := watch(t, t.Context(), g, "^kept:", &gossip.WatchOptions{SkipOwn: true})
			c.want(t, "replay added kept:1=v")
			for _, info := range g.Infos("kept:") {
				if info.Own {
					t.Errorf("node %d reports a restored entry as Own: %+v", i+1, info)
				}
			}
			mustAdd(t, g, "kept:1", "v") // now it is a local write, which the watch skips
			c.want(t)
		}
		stop(0)
		stop(1)
	})
}

// TestRestoredInfosAreNotTaken checks that Stats.InfosTaken does not count entries loaded from the Store.
func TestRestoredInfosAreNotTaken(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var stores [1]storage.Memory
		nodes, stop := nodetest.StartPersistent(t, net, stores[:])
		mustAdd(t, nodes[0], "kept:1", "v")
		stop(0)
		nodes, stop = nodetest.StartPersistent(t, net, stores[:])
		wantInfo(t, nodes[0], "kept:1", "v")
		if n := nodes[0].Stats().InfosTaken; n != 0 {
			t.Errorf("InfosTaken = %d without peers, want 0", n)
		}
		stop(0)
	})
}
