package gossip_test

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// TestNewerVersionWins writes explicit versions of the same keys on two nodes, in both orders. The newer version
// must always win.
func TestNewerVersionWins(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		pass(time.Second)
		made := time.Now().Add(-time.Hour)
		add := func(g *gossip.Gossip, key, val string, at time.Time) {
			t.Helper()
			if err := g.Put(t.Context(), key, []byte(val), &gossip.WriteOptions{Version: at, NoWait: true}); err != nil {
				t.Fatal(err)
			}
			pass(100 * time.Millisecond)
		}
		add(a, "newer first", "new", made.Add(time.Second))
		add(b, "newer first", "old", made)
		add(a, "newer last", "old", made)
		add(b, "newer last", "new", made.Add(time.Second))
		add(a, "deleted", "old", made)
		if err := b.Delete(t.Context(), "deleted", &gossip.WriteOptions{Version: made, NoWait: true}); err != nil {
			t.Fatal(err)
		}
		pass(100 * time.Millisecond)
		add(a, "deleted", "old", made)
		add(a, "written again", "old", made.Add(30*time.Minute))
		mustAdd(t, b, "written again", "new")
		pass(100 * time.Millisecond)
		add(a, "written again", "old", made.Add(30*time.Minute))
		for _, g := range []*gossip.Gossip{a, b} {
			wantInfo(t, g, "newer first", "new")
			wantInfo(t, g, "newer last", "new")
			wantInfo(t, g, "deleted", "")
			wantInfo(t, g, "written again", "new")
			for _, info := range g.Infos("newer first") {
				if !info.Stamp.Equal(made.Add(time.Second)) {
					t.Errorf("node %d: the stamp is %v, want the version %v", g.GetNodeID(), info.Stamp, made.Add(time.Second))
				}
			}
		}
	})
}

// TestNodeReplacesItsOwnVersion writes two values with the same version on one node. The later value wins.
func TestNodeReplacesItsOwnVersion(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		opts := &gossip.WriteOptions{Version: time.Now().Add(-time.Hour)}
		for _, value := range []string{"first", "second"} {
			if err := g.Put(t.Context(), "k", []byte(value), opts); err != nil {
				t.Fatal(err)
			}
			wantInfo(t, g, "k", value)
		}
	})
}

// TestStampAfterFutureVersionIsFinal queues an ordinary write behind one whose version is in the future. The timestamp that
// reads report for the queued write must be the one with which it is published.
func TestStampAfterFutureVersionIsFinal(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.New(t, config(net, 1))
		if err := g.Put(t.Context(), "k", []byte("a"), &gossip.WriteOptions{Version: time.Now().Add(time.Hour), NoWait: true}); err != nil {
			t.Fatal(err)
		}
		mustAdd(t, g, "k", "b")
		queued := maps.Collect(g.Infos("k"))["k"].Stamp
		gossiptest.Start(t, g)
		if err := g.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantInfo(t, g, "k", "b")
		if got := maps.Collect(g.Infos("k"))["k"].Stamp; !got.Equal(queued) {
			t.Errorf("Stamp after Sync = %v, want %v as before", got, queued)
		}
	})
}

// TestIdenticalVersionsAreSentOnce makes ten nodes add the same versioned entries in turn, as if loading one file.
// Only the first node's writes may be replicated.
func TestIdenticalVersionsAreSentOnce(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		const nodes, infos = 10, 100
		var all [nodes]*gossip.Gossip
		for i := range all {
			all[i] = start(t, nodetest.ConfigWithResolver(net, gossip.NodeID(i+1)))
		}
		pass(10 * time.Second)
		made := time.Now().Add(-time.Minute)
		for _, g := range all {
			for i := range infos {
				if err := g.Put(t.Context(), fmt.Sprint("k", i), []byte("v"), &gossip.WriteOptions{Version: made.Add(time.Duration(i)), TTL: time.Hour, NoWait: true}); err != nil {
					t.Fatal(err)
				}
			}
			pass(time.Second)
		}
		taken := uint64(0)
		for _, g := range all {
			taken += g.Stats().InfosTaken
		}
		if most := uint64((nodes - 1) * (infos + 50)); taken > most { // the 50 allows for system entries
			t.Errorf("%d entries were taken from peers, want %d at most", taken, most)
		}
	})
}

func TestVersionErrors(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		now := time.Now()
		for _, tt := range []struct {
			at   time.Time
			ttl  time.Duration
			want error
		}{
			{at: now.Add(-time.Minute), ttl: time.Minute, want: gossip.ErrExpired},
			{at: now.Add(-time.Minute), ttl: time.Minute + 1},
			{at: now.Add(-time.Minute), ttl: -1, want: gossip.ErrConfig},
			{at: time.Unix(0, 0), want: gossip.ErrConfig},
			{at: time.Date(2263, 1, 1, 0, 0, 0, 0, time.UTC), want: gossip.ErrConfig},
			{at: now.Add(time.Hour)},
		} {
			if err := g.Put(t.Context(), "k", nil, &gossip.WriteOptions{Version: tt.at, TTL: tt.ttl, NoWait: true}); !errors.Is(err, tt.want) {
				t.Errorf("Put with version %v for %v = %v, want %v", tt.at, tt.ttl, err, tt.want)
			}
		}
		pass(time.Second)
		if n := g.Stats().ClocksAhead; n != 1 {
			t.Errorf("%d versions are ahead of the clock, want 1", n)
		}
		mustAdd(t, g, "k", "later")
		pass(time.Second)
		wantInfo(t, g, "k", "later")
		if err := g.Delete(t.Context(), "k", &gossip.WriteOptions{Version: time.Unix(0, 0)}); !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("Delete with a version of 1970 = %v, want ErrConfig", err)
		}
	})
}
