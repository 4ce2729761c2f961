package overlaptest

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// This file has the cases in which two different nodes are given one store by mistake.

// strangers are two different nodes. The store belongs to the owner.
type strangers struct {
	name            string
	owner, intruder settings

	// looksLikeDeploy is true if an intruder that starts on the owner's data cannot tell that they are another node's,
	// because it finds no ID or cluster that contradicts its own.
	looksLikeDeploy bool
}

func allStrangers() []strangers {
	return []strangers{{
		name:     "two_names",
		owner:    settings{cluster: "prod", name: "a"},
		intruder: settings{cluster: "prod", name: "b"},
	}, {
		name:            "two_names_with_kept_ids",
		owner:           settings{cluster: "prod", name: "a", keepsID: true},
		intruder:        settings{cluster: "prod", name: "b", keepsID: true},
		looksLikeDeploy: true,
	}, {
		name:            "intruder_without_name",
		owner:           settings{cluster: "prod", name: "a"},
		intruder:        settings{cluster: "prod"},
		looksLikeDeploy: true,
	}, {
		name:            "owner_without_name",
		owner:           settings{cluster: "prod"},
		intruder:        settings{cluster: "prod", name: "b"},
		looksLikeDeploy: true,
	}, {
		name:     "two_clusters_with_one_name",
		owner:    settings{cluster: "prod", name: "a"},
		intruder: settings{cluster: "test", name: "a"},
	}, {
		name:     "two_clusters_with_kept_ids",
		owner:    settings{cluster: "prod", name: "a", keepsID: true},
		intruder: settings{cluster: "test", name: "b", keepsID: true},
	}, {
		name:            "intruder_without_cluster",
		owner:           settings{cluster: "prod", name: "a", keepsID: true},
		intruder:        settings{name: "b", keepsID: true},
		looksLikeDeploy: true,
	}}
}

// startTogether starts both nodes on the empty store at the same time, so that neither finds the ID of the other.
func (s strangers) startTogether(w *world) (owner, intruder *process) {
	w.t.Helper()
	// Each node reads the store before either of them has written to it.
	slowWrite := func() injector { return faultAtNth(1, call.isWrite, fault{stall: time.Second}) }
	owner = w.launch("owner", s.owner.with(slowWrite()))
	intruder = w.launch("intruder", s.intruder.with(slowWrite()))
	for _, p := range []*process{owner, intruder} {
		<-p.started
		w.must(p.startErr)
	}
	time.Sleep(100 * time.Millisecond)
	return owner, intruder
}

// wantNotAdopted fails the test if the process shows a key that begins with prefix.
func (p *process) wantNotAdopted(prefix string) {
	p.world.t.Helper()
	if got := p.node.entries().count(prefix); got != 0 {
		p.world.t.Errorf("entries of another node that %s shows = %d, want 0", p.addr, got)
	}
}

// TestStrangerWithLateClock checks that a node does not take a stranger's entries for older ones that the store has hidden.
func TestStrangerWithLateClock(t *testing.T) {
	for _, count := range []int{1, 5} {
		aimed(t, func(w *world) {
			owner, intruder := strangers{
				owner:    settings{cluster: "prod", name: "a", keepsID: true, skew: -3 * time.Second},
				intruder: settings{cluster: "prod", name: "b", keepsID: true},
			}.startTogether(w)
			owner.fill("owned", count, 100)
			if err := intruder.storeNew(maxOutage); !errors.Is(err, gossip.ErrOtherStore) {
				w.t.Errorf("after %d writes of the owner, the intruder's Put with Stored = %v, want %v", count, err, gossip.ErrOtherStore)
			}
			intruder.wantNotAdopted("owned")
			w.must(owner.storeNew(time.Second))
		})
	}
}

// TestStrangersStartTogether checks that a node never adopts, overwrites or deletes the entries of another node that has stored
// first, whether that node is idle or has gone.
func TestStrangersStartTogether(t *testing.T) {
	for _, s := range allStrangers() {
		t.Run(s.name, func(t *testing.T) {
			aimed(t, func(w *world) {
				owner, intruder := s.startTogether(w)
				owner.fill("owned", 5, 100)
				w.must(owner.commit(change{key: "shared", value: "of the owner"}, patience))
				err := intruder.send(change{key: "shared", value: "of the intruder"}, true, patience)
				if !errors.Is(err, gossip.ErrOtherStore) {
					w.t.Errorf("the intruder's Put with Stored = %v, want %v", err, gossip.ErrOtherStore)
				}

				time.Sleep(5 * time.Minute)
				intruder.wantNotAdopted("owned")
				w.must(owner.storeNew(time.Second))
				w.must(owner.shutdown())

				time.Sleep(time.Hour)
				intruder.wantNotAdopted("owned")
				if err := intruder.shutdown(); !errors.Is(err, gossip.ErrOtherStore) {
					w.t.Errorf("the intruder's Shutdown = %v, want %v", err, gossip.ErrOtherStore)
				}
				if got := w.takeovers(); got != 0 {
					w.t.Errorf("takeovers = %d, want 0", got)
				}
				w.wantIntact(s.owner)
			})
		})
	}
}

// TestLateStranger starts a node on the store of another that runs. It must be refused, unless it looks like the next process of
// a deploy. In that case the two exchange their entries, but the owner must still lose none.
func TestLateStranger(t *testing.T) {
	for _, s := range allStrangers() {
		t.Run(s.name, func(t *testing.T) {
			aimed(t, func(w *world) {
				owner := w.start("owner", s.owner)
				owner.fill("early", 5, 100)
				intruder, err := w.tryStart("intruder", s.intruder)
				isRefused := errors.Is(err, gossip.ErrOtherStore)
				if !isRefused && (err != nil || !s.looksLikeDeploy) {
					w.t.Fatalf("the intruder's Start = %v, want %v", err, gossip.ErrOtherStore)
				}

				owner.fill("late", 12, 100)
				if !isRefused {
					intruder.queueNew()
				}
				time.Sleep(5 * time.Minute)
				intruder.crash()
				owner.wantStoring()
				owner.wantShown()
				w.wantIntact(s.owner)
			})
		})
	}
}

// TestOperatorDeletesIndex checks that a node does not adopt the entries of a stranger that has gone, if an operator has deleted
// the index, which alone says whose they are. The node must then store its own entries.
func TestOperatorDeletesIndex(t *testing.T) {
	for _, s := range allStrangers() {
		if s.looksLikeDeploy {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			aimed(t, func(w *world) {
				owner, intruder := s.startTogether(w)
				owner.fill("owned", 5, 100)
				w.must(owner.shutdown())
				intruder.queueNew()
				time.Sleep(time.Minute)

				w.db.drop("gossip.infos", "gossip.infos.copy")
				w.ledger = newLedger() // the operator has given the owner's entries up
				intruder.wantStoring()
				intruder.wantNotAdopted("owned")
				w.wantIntact(s.intruder)
				if got := w.read(s.intruder).count("owned"); got != 0 {
					w.t.Errorf("entries of another node after a restart = %d, want 0", got)
				}
			})
		})
	}
}

// TestStrangerOnEmptiedStore empties the store of a running node. A node of another cluster then starts on it, stores entries and
// stops. The first node must leave those entries alone.
func TestStrangerOnEmptiedStore(t *testing.T) {
	aimed(t, func(w *world) {
		first := w.start("first", settings{cluster: "prod", name: "a", keepsID: true})
		first.fill("first", 5, 100)
		w.db.drop(slices.Collect(maps.Keys(w.db.snapshot()))...)
		w.ledger = newLedger()

		other := settings{cluster: "test", name: "b", keepsID: true}
		second := w.start("second", other)
		second.fill("second", 5, 100)
		w.must(second.shutdown())

		first.queueNew()
		time.Sleep(time.Hour)
		first.wantNotAdopted("second")
		if err := first.shutdown(); !errors.Is(err, gossip.ErrOtherStore) {
			w.t.Errorf("Shutdown = %v, want %v", err, gossip.ErrOtherStore)
		}
		w.wantIntact(other)
	})
}
