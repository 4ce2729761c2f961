package persisttest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// Package overlaptest has most tests of two processes on one store. These need access to the node, or to its peers.

// A ward is a patient with peers, which have no store.
type ward struct {
	*patient
	isDialOnly bool // whether the patient is
	peers      map[gossip.NodeID]*nodetest.Process
}

func (w *ward) start() {
	cfg := nodetest.PersistentConfig(w.net, 1, w.store)
	cfg.DialOnly, cfg.KeepInfos = w.isDialOnly, append(cfg.KeepInfos, gossip.KeyBarredPrefix)
	w.log = nodetest.RecordLog(&cfg)
	w.g, w.stop = startStop(w.t, cfg)
}

// join starts a peer, which writes an entry.
func (w *ward) join(id gossip.NodeID) {
	w.peers[id] = nodetest.Launch(w.t, nodetest.ConfigWithResolver(w.net, id))
	key := fmt.Sprint("kept:peer", id)
	w.want[key] = time.Now().String()
	mustAdd(w.t, w.peers[id].Gossip, key, w.want[key])
	pass(time.Second)
}

// shutDown shuts the given peers down at the same time.
func (w *ward) shutDown(ids ...gossip.NodeID) {
	errs := make(chan error)
	for _, id := range ids {
		go func(peer *nodetest.Process) { errs <- peer.Shutdown(w.t.Context()) }(w.peers[id])
		delete(w.peers, id)
	}
	for range ids {
		nodetest.Must(w.t, <-errs)
	}
}

// wantView checks the entries, bans and members that g shows.
func (w *ward) wantView(g *gossip.Gossip, bans []string, members int) {
	w.t.Helper()
	shown := make(map[string]string)
	for key, info := range g.Infos("kept:") {
		shown[key] = string(info.Value)
	}
	gotBans, gotMembers := slices.Sorted(maps.Keys(maps.Collect(g.Infos(gossip.KeyBarredPrefix)))), nodetest.CountInfos(g, "node:")
	if !maps.Equal(shown, w.want) || !slices.Equal(gotBans, bans) || gotMembers != members {
		w.t.Errorf("node %d shows %v, the bans %v and %d members; want %v, %v and %d",
			g.GetNodeID(), shown, gotBans, gotMembers, w.want, bans, members)
	}
}

// TestOverlapInCluster changes a cluster while one of its nodes shares its store with another process. That process is cut off, so only
// the store can bring its writes to the peers. Node 99 is banned from the start.
func TestOverlapInCluster(t *testing.T) {
	for name, tt := range map[string]struct {
		isDialOnly bool
		byOther    func(other *gossip.Gossip) error
		change     func(w *ward)
		bans       []string
	}{
		"dial-only node loses its hubs": {isDialOnly: true, bans: []string{"barred:99"}, change: func(w *ward) {
			w.shutDown(w.g.Outgoing()...)
		}},
		"most peers shut down": {bans: []string{"barred:99"}, change: func(w *ward) {
			w.shutDown(3, 4, 5, 6, 7, 8, 9)
		}},
		"churn": {bans: []string{"barred:99"}, change: func(w *ward) {
			for i := range gossip.NodeID(25) { // IDs leave and return
				w.shutDown(2 + i%12)
				w.join(2 + (i+8)%12)
				pass(time.Second)
			}
		}},
		"bans": {bans: []string{"barred:3", "barred:4"}, byOther: func(other *gossip.Gossip) error {
			return errors.Join(other.Bar(4, "by the other"), other.Unbar(99), other.WaitStored(context.Background()))
		}, change: func(w *ward) {
			nodetest.Must(w.t, w.peers[2].Bar(3, "by a peer"))
			pass(time.Minute)
			for _, id := range []gossip.NodeID{3, 4} {
				w.peers[id].Cancel()
				if !errors.Is(w.peers[id].Err, gossip.ErrBarred) {
					w.t.Errorf("node %d: Run = %v, want ErrBarred", id, w.peers[id].Err)
				}
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "bans" {
				shortrun.Skip(t, "one case suffices")
			}
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				p := &patient{t: t, net: net, store: &troubledStore{journalStore: newJournalStore()}, want: map[string]string{}}
				w := &ward{p, tt.isDialOnly, map[gossip.NodeID]*nodetest.Process{}}
				w.start()
				for id := range gossip.NodeID(8) {
					w.join(2 + id)
				}
				nodetest.Must(t, w.g.Bar(99, "long ago"))
				pass(10 * time.Second)

				cfg := nodetest.PersistentConfig(gossiptest.NewNetwork(nil, nil), 1, w.store)
				cfg.KeepInfos = append(cfg.KeepInfos, gossip.KeyBarredPrefix)
				other, stop := startStop(t, cfg)
				w.write(other, "kept:other")
				nodetest.Must(t, other.Delete(t.Context(), "kept:peer2", &gossip.WriteOptions{Stored: true}))
				delete(w.want, "kept:peer2")
				if tt.byOther != nil {
					nodetest.Must(t, tt.byOther(other))
				}
				w.queue("kept:new")
				tt.change(w)
				if err := stop(); err != nil && !errors.Is(err, gossip.ErrTooFewPeers) { // it may still be waiting for its former members
					t.Errorf("stop = %v, want nil or ErrTooFewPeers", err)
				}
				pass(2 * time.Minute)
				if n := w.g.Stats().StoreErrors; n != 0 {
					t.Errorf("StoreErrors = %d, want 0:\n%s", n, w.log)
				}
				w.wantAll()
				for _, peer := range w.peers {
					if !errors.Is(peer.Err, gossip.ErrBarred) { // a banned node has not left, so it remains a member
						w.wantView(peer.Gossip, tt.bans, len(w.peers)+1)
					}
				}

				// Alone, the node has only its store, and must miss exactly the members that have not left.
				mustStop(t, w.stop)
				w.net = gossiptest.NewNetwork(nil, nil)
				w.start()
				missing, err := w.g.WaitMissing(t.Context())
				var got []gossip.NodeID
				for _, d := range missing {
					got = append(got, gossip.NodeID(d.GetNodeId()))
				}
				slices.Sort(got)
				if want := slices.Sorted(maps.Keys(w.peers)); !slices.Equal(got, want) {
					t.Errorf("WaitMissing = %v, %v, want %v", got, err, want)
				}
				w.wantView(w.g, tt.bans, 1)
			})
		})
	}
}

// TestOverlapAfterLeave checks that a node which cannot merge the other's entries still keeps them in the store, even in a rewrite.
func TestOverlapAfterLeave(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		p := newPatient(t, net, settings{size: 100})
		_, stop := p.startOther()
		mustStop(t, stop)
		_, _ = p.g.Leave(t.Context()) // there is no peer to confirm it
		pass(2 * time.Minute)
		p.store.undo(func(int, change) bool { return true }) // calls for a rewrite
		pass(time.Hour)
		if missing, err := p.store.missing(p.want), p.g.Status().StoreError; len(missing) > 0 || err != nil {
			t.Errorf("the store lacks %v, and StoreError = %v; want all entries and nil", missing, err)
		}
	})
}

// TestOverlapStoresNoSecondCopy lets the other process store more entries than the core merges in one step.
func TestOverlapStoresNoSecondCopy(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		p := newPatient(t, net, settings{size: 100})
		other, stop := p.startOther()
		for i := range 3000 {
			key := fmt.Sprint("kept:other", i)
			p.want[key] = key
			nodetest.Must(t, other.Put(t.Context(), key, []byte(key), &gossip.WriteOptions{}))
		}
		mustStop(t, stop)
		before := countStored(t, p.store, "kept:other")
		p.queue("kept:new")
		pass(time.Minute)
		p.wantAll()
		if after := countStored(t, p.store, "kept:other"); after != before {
			t.Errorf("the store had %d records of the other process, and now has %d", before, after)
		}
	})
}
