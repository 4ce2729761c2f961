package persisttest

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
)

// unreadableFor returns a view of store in which the peers cannot be read for the time d. A read fails, or waits if isSlow is true.
func unreadableFor(store storage.Store, d time.Duration, isSlow bool) storage.Store {
	end := time.Now().Add(d)
	return &gossipfake.Store{Base: store, GetFunc: func(ctx context.Context, key string) ([]byte, error) {
		if key == peersKey && time.Now().Before(end) {
			if !isSlow {
				return nil, errors.New("disk busy")
			}
			select {
			case <-time.After(time.Until(end)):
			case <-ctx.Done():
			}
		}
		return store.Get(ctx, key)
	}}
}

// startBesideNewNode restarts the node together with another, which has never had a peer and has the node as its seed.
// Neither can read its peers at first.
func (r *restart) startBesideNewNode(seeds []resolver.Resolver, unreadable time.Duration, isSlow bool) {
	r.stopWithSeed()
	r.store = unreadableFor(r.store, unreadable, isSlow)
	r.start(r.config(3, "moved", seeds))
	cfg := r.config(4, "new", fixed("moved"))
	cfg.Store = unreadableFor(new(storage.Memory), unreadable, isSlow)
	nodetest.Must(r.t, cfg.Store.Put(r.t.Context(), "gossip.incarnation", []byte("1")))
	start(r.t, cfg)
}

// TestFailedReadOfPeersIsRepeated makes the stored peers unreadable until after the node would have replaced them with its
// new peer. The node must not take the two of them for the whole cluster.
func TestFailedReadOfPeersIsRepeated(t *testing.T) {
	for _, tt := range []struct {
		name       string
		seeds      []resolver.Resolver
		unreadable time.Duration
		isSlow     bool
	}{
		{name: "one failure", seeds: fixed("new"), unreadable: 200 * time.Millisecond},
		{name: "many failures", seeds: fixed("new"), unreadable: 20 * time.Second},
		{name: "slow read", seeds: fixed("new"), unreadable: 20 * time.Second, isSlow: true},
		{name: "resolver fails", seeds: failing, unreadable: 20 * time.Second},
		{name: "only seed is the node", seeds: fixed("moved"), unreadable: 20 * time.Second},
		{name: "seed is down", seeds: fixed("seed"), unreadable: 20 * time.Second},
	} {
		runRow(t, tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				r := newRestart(t, net, fixed("seed"))
				r.startBesideNewNode(tt.seeds, tt.unreadable, tt.isSlow)
				ctx, cancel := context.WithTimeout(t.Context(), tt.unreadable+10*time.Second)
				defer cancel()
				if err := r.node.WaitReady(ctx); err != nil {
					t.Fatal(err)
				}
				wantInfo(t, r.node, "k", "v")
				pass(10 * time.Second)
				r.wantStored("new:1", true)
			})
		})
	}
}

// wantStored checks whether the stored peers include addr.
func (r *restart) wantStored(addr string, want bool) {
	r.t.Helper()
	value, err := r.store.(*gossipfake.Store).Base.Get(r.t.Context(), peersKey)
	if err != nil || strings.Contains(string(value), addr) != want {
		r.t.Errorf("the store has %s, %v; want %s in it: %v", value, err, addr, want)
	}
}

// TestStopKeepsUnreadPeers stops a node that has not been able to read its peers. They must remain for the next run.
func TestStopKeepsUnreadPeers(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		r := newRestart(t, net, fixed("seed"))
		r.startBesideNewNode(fixed("new"), time.Hour, false)
		pass(20 * time.Second)
		r.stop()
		r.wantStored("peer:1", true)
	})
}

// TestUnreadablePeersAreReplacedInTheEnd checks that a record that can never be read delays the node by only a minute.
func TestUnreadablePeersAreReplacedInTheEnd(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		r := newRestart(t, net, fixed("seed"))
		r.startBesideNewNode(fixed("new"), time.Hour, false)
		pass(68 * time.Second)
		if err := r.node.CheckReady(); err != nil {
			t.Error(err)
		}
		r.wantStored("new:1", true)
		r.log.Reset()
		pass(5 * time.Minute)
		if n := r.log.Count("failed to load"); n > 0 {
			t.Errorf("the node still reads its former peers:\n%s", r.log)
		}
	})
}
