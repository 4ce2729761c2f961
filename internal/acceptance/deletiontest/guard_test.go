package deletiontest

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// The tests in this file show what keeping keys deleted must not cost.

func TestSingleNode(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a := w.pod("a")
		w.start(a)
		a.put(revoked, valid)
		a.delete(revoked)
		for _, skew := range []time.Duration{0, 365 * day, -365 * day, 0} {
			a.overflow()
			w.stop(a)
			w.RunFor(40 * day)
			a.setSkew(skew)
			w.start(a)
			a.wantServing(valid)
			w.wantDeleted(a)
		}
	})
}

func TestWholeClusterOffForAMonth(t *testing.T) {
	for _, end := range []string{"stop", "crash"} {
		for _, order := range [][3]int{{0, 1, 2}, {2, 1, 0}, {1, 0, 2}} {
			t.Run(fmt.Sprint(end, order), func(t *testing.T) {
				inWorld(t, smallBudget, func(w *world) {
					pods := []*pod{w.pod("a"), w.pod("b"), w.pod("c")}
					w.start(pods...)
					pods[0].put(revoked, valid)
					pods[0].delete(revoked)
					pods[2].overflow()
					if end == "stop" {
						w.stop(pods...)
					} else {
						w.crash(pods...)
					}
					w.RunFor(40 * day)
					blank := w.pod("blank")
					w.startTogether(time.Second, pods[order[0]], blank, pods[order[1]], pods[order[2]])
					w.wantDeleted(pods...)
					for _, p := range append(pods, blank) {
						p.wantServing(valid)
					}
				})
			})
		}
	}
}

// The node that stopped last has everything, and members without a disk have nothing to bring back.
func TestLastNodeWithADiskStartsAlone(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		a, b, c := w.pod("a"), w.pod("b"), w.diskless("c")
		w.start(a, b, c)
		a.put(valid)
		w.stop(b, a, c)
		w.start(a)
		w.RunFor(2 * time.Minute)
		a.wantServing(valid)
	})
}

func TestRestartsBetweenEvictions(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		pods := []*pod{w.pod("a"), w.pod("b"), w.pod("c")}
		for _, p := range pods {
			p.persist = []string{"token:"}
		}
		w.start(pods...)
		pods[0].put(valid, "route:not-persisted")
		for i, p := range pods {
			other := pods[(i+1)%len(pods)]
			other.overflow()
			w.stop(p)
			other.overflow() // of keys that p has never had
			w.start(p)
			p.wantServing(valid, "route:not-persisted")
		}
	})
}

func TestShortAbsenceNeedsNoOperator(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		fresh, old := w.pod("fresh"), w.pod("old")
		w.start(fresh, old)
		fresh.put(revoked, valid)
		fresh.overflow()
		w.stop(old)
		fresh.delete(revoked)
		w.start(old)
		w.wantDeleted(fresh, old)
		old.wantServing(valid)
	})
}

// A node that has deleted many keys on its own has not deleted the entries of a cluster that it has never met.
func TestNewNodeGetsOldEntries(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a, b, c := w.pod("a"), w.pod("b"), w.pod("c")
		w.start(a)
		a.put(valid)
		a.overflow()
		w.start(b)
		b.wantServing(valid)
		w.isolate(c)
		c.setup = (*grapevine.Node).Bootstrap
		w.start(c)
		c.overflow()
		w.hosts.Heal()
		w.RunFor(3 * time.Minute)
		for _, p := range []*pod{a, b, c} {
			p.wantServing(valid)
		}
	})
}

// The peers have lost the entry, and have not deleted it.
func TestLastCopyIsKept(t *testing.T) {
	for _, evicts := range []bool{false, true} {
		t.Run(fmt.Sprint("peers evict: ", evicts), func(t *testing.T) {
			inWorld(t, smallBudget, func(w *world) {
				a, b := w.pod("a"), w.diskless("b")
				w.start(a, b)
				b.put(valid)
				w.stop(a, b)
				w.RunFor(40 * day)
				w.start(b)
				if evicts {
					b.overflow()
				}
				w.start(a)
				a.wantServing(valid)
				b.wantServing(valid)
			})
		})
	}
}

func TestWriteThatOnlyOneDiskHas(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a, b := w.pod("a"), w.pod("b")
		w.start(a, b)
		a.overflow()
		w.isolate(b)
		w.check(b.Put(w.Context(), valid, []byte("v"), &gossip.WriteOptions{Stored: true}))
		w.crash(b)
		w.hosts.Heal()
		w.RunFor(time.Hour)
		w.start(b)
		a.wantServing(valid)
		b.wantServing(valid)
	})
}

// Each side has entries that the other has never seen, and that are older than the tombstones that the other has dropped.
func TestSplitWithNewEntriesHeals(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		pods := []*pod{w.pod("a"), w.pod("b"), w.pod("c"), w.pod("d")}
		w.start(pods...)
		pods[0].put(valid)
		w.RunFor(5 * time.Second)
		w.isolate(pods[2:]...)
		pods[0].put("token:left")
		pods[2].put("token:right")
		pods[1].overflow()
		pods[3].overflow()
		w.hosts.Heal()
		w.RunFor(3 * time.Minute)
		for _, p := range pods {
			p.wantServing(valid, "token:left", "token:right")
		}
	})
}

// In these three tests, a disk is missing old entries for another reason than a deletion.
func TestPrefixIsAdded(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a, b := w.pod("a"), w.pod("b")
		b.persist = []string{"token:"}
		w.start(a, b)
		a.put(valid, "flag:pay")
		a.overflow()
		w.stop(b)
		b.persist = []string{"token:", "flag:"}
		w.start(b)
		b.wantServing(valid, "flag:pay")
	})
}

func TestLimitIsRaised(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a, b := w.pod("a"), w.pod("b")
		b.configure = func(c *gossip.Config) { c.Limits.Infos = 40 }
		w.start(a, b)
		a.overflow()
		var keys []string
		for i := range 100 {
			keys = append(keys, fmt.Sprint("token:kept-", i))
		}
		a.put(keys...)
		w.RunFor(time.Second)
		a.overflow()
		w.stop(b)
		b.configure = nil
		w.start(b)
		w.RunFor(time.Minute)
		b.wantServing(keys...)
	})
}

func TestNodesPersistDifferentPrefixes(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a, b := w.pod("a"), w.pod("b")
		a.persist, b.persist = []string{"token:"}, []string{"flag:"}
		w.start(a, b)
		a.put(valid, "flag:pay")
		a.overflow()
		w.stop(b, a)
		w.startTogether(time.Second, a, b)
		w.RunFor(2 * time.Minute)
		a.wantServing(valid, "flag:pay")
		b.wantServing(valid, "flag:pay")
	})
}

func TestDeletedKeyCanBeWrittenAgain(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a, b := w.pod("a"), w.pod("b")
		w.start(a, b)
		w.check(a.Put(w.Context(), "token:imported", []byte("v"), &gossip.WriteOptions{Version: time.Now().Add(-400 * day)}))
		a.put("token:plain", "token:versioned")
		a.delete("token:plain")
		a.delete("token:versioned")
		a.overflow()
		b.put("token:plain")
		w.check(b.Put(w.Context(), "token:versioned", []byte("v"), &gossip.WriteOptions{Version: time.Now()}))
		w.RunFor(10 * time.Second)
		a.wantServing("token:imported", "token:plain", "token:versioned")
		b.wantServing("token:imported", "token:plain", "token:versioned")
	})
}

func TestTombstonesStayWithinBudget(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a := w.pod("a")
		w.start(a)
		for range 10 {
			a.overflow()
		}
		if got := a.Status().Deletions; got > 2*budget {
			w.Errorf("the node holds %d deletions, with a budget of %d", got, budget)
		}
	})
}
