package overlaptest

import (
	"errors"
	"fmt"
	"strings"
	"sync"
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
	w.Helper()
	// A node reads the index and later the ID, and writes each afterward. Both nodes must have read before either writes.
	slowWrites := func() injector {
		index := faultAtNth(1, call.IsWrite, fault{stall: time.Second})
		id := faultAtNth(1, func(c call) bool { return c.IsWrite() && strings.HasPrefix(c.Key, "gossip.self.") }, fault{stall: time.Second})
		return func(c call) fault { return fault{stall: max(index(c).stall, id(c).stall)} }
	}
	owner = w.launch("owner", s.owner.with(slowWrites()))
	intruder = w.launch("intruder", s.intruder.with(slowWrites()))
	for _, p := range []*process{owner, intruder} {
		<-p.started
		w.must(p.startErr)
	}
	w.RunFor(100 * time.Millisecond)
	return owner, intruder
}

// wantNotAdopted fails the test if the process shows a key that begins with prefix.
func (p *process) wantNotAdopted(prefix string) {
	p.world.Helper()
	if got := p.node.entries().count(prefix); got != 0 {
		p.world.Errorf("entries of another node that %s shows = %d, want 0", p.label, got)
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
				w.Errorf("after %d writes of the owner, the intruder's Put with Stored = %v, want %v", count, err, gossip.ErrOtherStore)
			}
			intruder.wantNotAdopted("owned")
			w.must(owner.storeNew(time.Second))
		})
	}
}

// TestStrangersStartTogether checks that a node never adopts, overwrites or deletes the entries of another node that has stored
// first, whether that node is idle or has gone.
func TestStrangersStartTogether(t *testing.T) {
	rows := newTable(t)
	for _, s := range allStrangers() {
		rows.add(s.name, func(t *testing.T) {
			aimed(t, func(w *world) {
				owner, intruder := s.startTogether(w)
				owner.fill("owned", 5, 100)
				w.must(owner.commit(change{key: "shared", value: "of the owner"}, patience))
				err := intruder.send(change{key: "shared", value: "of the intruder"}, true, patience)
				if !errors.Is(err, gossip.ErrOtherStore) {
					w.Errorf("the intruder's Put with Stored = %v, want %v", err, gossip.ErrOtherStore)
				}

				w.RunFor(5 * time.Minute)
				intruder.wantNotAdopted("owned")
				w.must(owner.storeNew(time.Second))
				w.must(owner.shutdown())

				w.RunFor(time.Hour)
				intruder.wantNotAdopted("owned")
				if err := intruder.shutdown(); !errors.Is(err, gossip.ErrOtherStore) {
					w.Errorf("the intruder's Shutdown = %v, want %v", err, gossip.ErrOtherStore)
				}
				w.wantIntact(s.owner)
			})
		})
	}
	rows.run()
}

// TestLateStranger starts a node on the store of another that runs. It must be refused, unless it looks like the next process of
// a deploy. In that case the two exchange their entries, but the owner must still lose none.
func TestLateStranger(t *testing.T) {
	rows := newTable(t)
	for _, s := range allStrangers() {
		rows.add(s.name, func(t *testing.T) {
			aimed(t, func(w *world) {
				owner := w.start("owner", s.owner)
				owner.fill("early", 5, 100)
				intruder, err := w.tryStart("intruder", s.intruder)
				isRefused := errors.Is(err, gossip.ErrOtherStore)
				if !isRefused && (err != nil || !s.looksLikeDeploy) {
					w.Fatalf("the intruder's Start = %v, want %v", err, gossip.ErrOtherStore)
				}

				owner.fill("late", 12, 100)
				if !isRefused {
					intruder.queueNew()
				}
				w.RunFor(5 * time.Minute)
				intruder.crash()
				owner.wantStoring()
				owner.wantShown()
				w.wantIntact(s.owner)
			})
		})
	}
	rows.run()
}

// TestStrangersWriteTogether lets two nodes make their first writes to one store at the same time. Neither may adopt the other's entries or
// lose its own. The mistake must be logged, and a node that has confirmed its write must be able to restart and store.
func TestStrangersWriteTogether(t *testing.T) {
	rows := newTable(t)
	for _, s := range allStrangers() {
		rows.add(s.name, func(t *testing.T) {
			inWorlds(t, workload{short: 1, complete: 2, full: 5}.size(), func(w *world) { writeTogether(w, s) })
		})
	}
	rows.run()
}

func writeTogether(w *world, s strangers) {
	owner, intruder := s.startTogether(w)
	both := []*process{owner, intruder}
	errs := make([]error, len(both))
	var writers sync.WaitGroup
	for i, p := range both {
		writers.Go(func() { errs[i] = p.send(change{key: p.label, value: "v"}, true, patience) })
	}
	writers.Wait()
	w.RunFor(time.Hour)
	owner.wantNotAdopted(intruder.label)
	intruder.wantNotAdopted(owner.label)
	if len(owner.logged("level=ERROR"))+len(intruder.logged("level=ERROR")) == 0 {
		w.Errorf("neither node has logged an error")
	}
	for _, p := range both {
		_ = p.shutdown() // fails in a node that has been refused the store
	}
	if errs[0] != nil && errs[1] != nil {
		w.Fatalf("both nodes have been refused the store: %v", errors.Join(errs...))
	}

	for i, settings := range []settings{s.owner, s.intruder} {
		// A node that takes its ID from the store cannot tell which of the two it was.
		if errs[i] != nil || s.looksLikeDeploy {
			continue
		}
		again := w.start(both[i].label+"_again", settings)
		if !again.node.has(both[i].label) {
			w.Errorf("%s lacks its confirmed entry", again.label)
		}
		again.wantNotAdopted(both[1-i].label)
		again.wantStoring()
		again.compact()
		_ = again.shutdown() // may report the other node
	}
}

// TestOperatorEmptiesStore checks that a node which has been refused the store stores its entries once an operator has emptied it.
func TestOperatorEmptiesStore(t *testing.T) {
	rows := newTable(t)
	for _, s := range allStrangers() {
		rows.add(s.name, func(t *testing.T) {
			aimed(t, func(w *world) {
				owner, intruder := s.startTogether(w)
				owner.fill("owned", 5, 100)
				w.must(owner.shutdown())
				intruder.queueNew()
				w.RunFor(time.Minute)

				w.db.Restore(nil)
				w.ledger = newLedger() // the operator has given the owner's entries up
				w.must(intruder.waitStored(maxOutage))
				intruder.wantNotAdopted("owned")
				w.wantIntact(s.intruder)
			})
		})
	}
	rows.run()
}

// TestStrangerOnEmptiedStore empties the store of a running node. A node of another cluster then starts on it, stores entries and
// stops. The first node must leave those entries alone.
func TestStrangerOnEmptiedStore(t *testing.T) {
	aimed(t, func(w *world) {
		first := w.start("first", settings{cluster: "prod", name: "a", keepsID: true})
		first.fill("first", 5, 100)
		w.db.Restore(nil)
		w.ledger = newLedger()

		other := settings{cluster: "test", name: "b", keepsID: true}
		second := w.start("second", other)
		second.fill("second", 5, 100)
		w.must(second.shutdown())

		first.queueNew()
		w.RunFor(time.Hour)
		first.wantNotAdopted("second")
		if err := first.shutdown(); !errors.Is(err, gossip.ErrOtherStore) {
			w.Errorf("Shutdown = %v, want %v", err, gossip.ErrOtherStore)
		}
		w.wantIntact(other)
	})
}

// TestStrangerAfterChangeOfIdentity starts another node on a store whose older segments name no ID or no cluster.
func TestStrangerAfterChangeOfIdentity(t *testing.T) {
	rows := newTable(t)
	for name, tt := range map[string]struct{ earlier, stranger settings }{
		"ID":      {earlier: settings{cluster: "prod", name: "pod", keepsID: true}, stranger: settings{cluster: "prod", name: "other"}},
		"cluster": {earlier: settings{name: "pod"}, stranger: settings{cluster: "test", name: "pod"}},
	} {
		rows.add(name, func(t *testing.T) {
			aimed(t, func(w *world) {
				for i, s := range []settings{tt.earlier, pod()} {
					p := w.start(fmt.Sprint("owner", i), s)
					p.load(p.label, 30, 2000)
					w.must(p.shutdown())
				}
				stranger, err := w.tryStart("stranger", tt.stranger)
				if !errors.Is(err, gossip.ErrOtherStore) {
					w.Errorf("the stranger's Start = %v, want %v", err, gossip.ErrOtherStore)
				}
				if err == nil {
					stranger.compact()
					w.RunFor(5 * time.Minute)
				}
				w.wantIntact(pod())
			})
		})
	}
	rows.run()
}

// TestRenameByWayOfKeptID renames a node while it keeps its ID in the store, and then derives the ID from the new name.
func TestRenameByWayOfKeptID(t *testing.T) {
	renamed := settings{cluster: "prod", name: "renamed"}
	aimed(t, func(w *world) {
		for i, s := range []settings{pod(), {cluster: "prod", name: "renamed", keepsID: true}, renamed} {
			p := w.start(fmt.Sprint("run", i), s)
			p.wantShown()
			p.load(p.label, 30, 2000)
			w.must(p.shutdown())
		}
		w.wantIntact(renamed)
		w.wantNoErrorsAtStart(renamed)
	})
}
