package deletiontest

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
)

// leaveBehind starts both pods, stops old, and then deletes the revoked key on fresh.
func leaveBehind(w *world, fresh, old *pod) {
	w.start(fresh, old)
	fresh.put(revoked, valid)
	w.stop(old)
	fresh.delete(revoked)
}

// forEachLoss runs body for both ways in which a node might lose a tombstone. forget lets much time pass, or makes a pod evict tombstones.
func forEachLoss(t *testing.T, body func(w *world, forget func(*pod))) {
	t.Run("age", func(t *testing.T) {
		inWorld(t, shortTTL, func(w *world) { body(w, func(*pod) { w.RunFor(7 * time.Minute) }) })
	})
	t.Run("budget", func(t *testing.T) {
		inWorld(t, smallBudget, func(w *world) { body(w, (*pod).overflow) })
	})
}

func TestReturningNode(t *testing.T) {
	forEachLoss(t, func(w *world, forget func(*pod)) {
		fresh, old := w.pod("fresh"), w.pod("old")
		leaveBehind(w, fresh, old)
		forget(fresh)
		for range 3 {
			w.check(old.try())
			w.wantDeleted(fresh, old)
			old.close()
		}
		fresh.wantServing(valid)
	})
}

// Only the absent node persists anything, in a real directory. The other one is alone while it forgets.
func TestReturningDirectory(t *testing.T) {
	forEachLoss(t, func(w *world, forget func(*pod)) {
		fresh, old := w.diskless("fresh"), w.diskless("old")
		old.dir, old.persist = t.TempDir(), []string{"token:"}
		leaveBehind(w, fresh, old)
		forget(fresh)
		w.check(old.try())
		w.wantDeleted(fresh, old)
		old.wantServing(valid)
	})
}

func TestReturningNodeAfterDeploy(t *testing.T) {
	forEachLoss(t, func(w *world, forget func(*pod)) {
		fresh, old, next := w.pod("fresh"), w.pod("old"), w.diskless("next")
		leaveBehind(w, fresh, old)
		forget(fresh)
		w.start(next)
		w.stop(fresh)
		w.check(old.try())
		w.wantDeleted(next, old)
		next.wantServing(valid)
	})
}

func TestReturningNodeAfterClusterRestart(t *testing.T) {
	forEachLoss(t, func(w *world, forget func(*pod)) {
		fresh, old := w.pod("fresh"), w.pod("old")
		leaveBehind(w, fresh, old)
		forget(fresh)
		fresh.overflow() // compacts the store
		w.stop(fresh)
		w.start(fresh)
		w.stop(fresh)
		w.start(fresh)
		w.check(old.try())
		w.wantDeleted(fresh, old)
		fresh.wantServing(valid)
	})
}

func TestReturningNodeWithExpiringKey(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		fresh, old := w.pod("fresh"), w.pod("old")
		w.start(fresh, old)
		w.check(fresh.Put(w.Context(), revoked, []byte("v"), &gossip.WriteOptions{TTL: 12 * time.Hour}))
		w.stop(old)
		fresh.delete(revoked)
		fresh.overflow()
		w.check(old.try())
		w.wantDeleted(fresh, old)
	})
}

func TestWrongClock(t *testing.T) {
	for name, tc := range map[string]struct{ writer, deleter, returning time.Duration }{
		"returns ahead":  {returning: 365 * day},
		"returns behind": {returning: -365 * day},
		"writer ahead":   {writer: 365 * day},
		"deleter ahead":  {deleter: 365 * day},
		"deleter behind": {deleter: -365 * day},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, smallBudget, func(w *world) {
				fresh, old := w.pod("fresh"), w.pod("old")
				old.setSkew(tc.writer)
				fresh.setSkew(tc.deleter)
				w.start(old)
				old.put(revoked, valid)
				w.start(fresh)
				w.stop(old)
				fresh.delete(revoked)
				fresh.overflow()
				old.setSkew(tc.returning)
				w.check(old.try())
				w.wantDeleted(fresh, old)
				fresh.wantServing(valid)
			})
		})
	}
}

func TestLongSplit(t *testing.T) {
	for _, sides := range []string{"one side deletes", "both sides delete"} {
		t.Run(sides, func(t *testing.T) {
			forEachLoss(t, func(w *world, forget func(*pod)) {
				a, b, c, d := w.diskless("a"), w.diskless("b"), w.diskless("c"), w.diskless("d")
				w.start(a, b, c, d)
				b.put(revoked, valid)
				w.RunFor(5 * time.Second)
				w.isolate(c, d)
				a.delete(revoked)
				a.put("token:left")
				c.put("token:right")
				forget(a)
				if sides == "both sides delete" {
					forget(c)
				}
				w.hosts.Heal()
				w.wantDeleted(a, b)
				w.wantDeleted(a, b, c, d)
				for _, p := range []*pod{a, b, c, d} {
					p.wantServing(valid, "token:left", "token:right")
				}
			})
		})
	}
}

// A node that is cut off keeps adding to a counter that has been deleted. It publishes its total with versioned writes.
func TestDeletedCountStaysDeleted(t *testing.T) {
	forEachLoss(t, func(w *world, forget func(*pod)) {
		a, b := w.pod("a"), w.pod("b")
		w.start(a, b)
		onA, errA := counter.New(a.Gossip, "hits")
		onB, errB := counter.New(b.Gossip, "hits")
		w.check(errors.Join(errA, errB))
		onB.Add(100)
		w.RunFor(5 * time.Second)
		w.isolate(b)
		w.check(onA.Delete(w.Context()))
		forget(a)
		onB.Add(3)
		w.RunFor(5 * time.Second)
		w.hosts.Heal()
		w.RunFor(3 * time.Minute)
		if onA.Value() != 3 || onB.Value() != 3 {
			w.Errorf("the counts are %d and %d, want the 3 that were added after the deletion", onA.Value(), onB.Value())
		}
	})
}

// A program loads its file again. Only Repair restores the key, and only if the deletion is older than TombstoneTTL.
func TestOlderVersion(t *testing.T) {
	for _, wait := range []time.Duration{shortDay / 4, shortDay + time.Minute, 40 * shortDay} {
		t.Run(fmt.Sprint("after ", wait), func(t *testing.T) {
			inWorld(t, agedBudget, func(w *world) {
				a := w.diskless("a")
				w.start(a)
				saved := &gossip.WriteOptions{Version: time.Now()}
				w.check(a.Put(w.Context(), revoked, []byte("v"), saved))
				w.RunFor(time.Minute)
				a.delete(revoked)
				w.RunFor(wait)
				w.check(a.Put(w.Context(), revoked, []byte("v"), saved))
				w.check(a.AddInfos(w.Context(), maps.All(map[string]gossip.Info{revoked: {Stamp: saved.Version}})))
				w.wantDeleted(a)

				saved.Repair = true
				w.check(a.Put(w.Context(), revoked, []byte("v"), saved))
				if got, want := a.has(revoked), wait > shortDay; got != want {
					w.Errorf("after a repair, the node has the key: %t, want %t", got, want)
				}
			})
		})
	}
}

// Past the room for exposed tombstones, a node says which prefix has lost them, and since when a disk is too old.
func TestEvictionOfExposedTombstonesIsReported(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		fresh, old := w.pod("fresh"), w.pod("old")
		w.start(fresh, old)
		for range 4 {
			fresh.overflow()
		}
		w.RunFor(time.Minute)
		if s := fresh.Status(); s.Retention != math.MaxInt64 || s.BusyPrefix != "" || fresh.logged("tombstones") != "" {
			w.Errorf("after ordinary evictions, Retention is %v, BusyPrefix %q, and the log has %q", s.Retention, s.BusyPrefix, fresh.logged("tombstones"))
		}

		const excess = 10
		fresh.put(revoked)
		for i := range 8*budget + excess - 1 {
			fresh.put(fmt.Sprint("job:", i))
		}
		w.stop(old)
		fresh.delete(revoked)
		began := time.Now()
		for i := range 8*budget + excess - 1 {
			fresh.delete(fmt.Sprint("job:", i))
			w.RunFor(time.Second)
		}
		lastEvicted := began.Add((excess - 1) * time.Second)
		if s := fresh.Status(); s.BusyPrefix != "job:" || s.Retention != time.Since(lastEvicted) || fresh.Stats().TombstonesEvicted != excess {
			w.Errorf("BusyPrefix is %q, Retention %v and TombstonesEvicted %d; want job:, %v and %d",
				s.BusyPrefix, s.Retention, fresh.Stats().TombstonesEvicted, time.Since(lastEvicted), excess)
		}
		since := "stale_if_absent_before=" + began.Add(time.Second).UTC().Format("2006-01-02T15:04:05")
		if line := fresh.logged("may reappear"); !strings.Contains(line, "prefix=job:") || !strings.Contains(line, since) {
			w.Errorf("the log has %q, want the prefix and %s", line, since)
		}
		w.start(old)
		w.wantDeleted(fresh, old)
	})
}

// The node restarts with a clock that is behind, and loads its file again.
func TestSlowClockRestoresNoKey(t *testing.T) {
	inWorld(t, func(c *gossip.Config) { c.Timers.TombstoneTTL = 10 * time.Minute }, func(w *world) {
		a, b := w.pod("a"), w.diskless("b")
		w.start(a)
		at := time.Now()
		w.check(a.Put(w.Context(), revoked, nil, &gossip.WriteOptions{Version: at}))
		w.RunFor(time.Minute)
		a.delete(revoked)
		w.RunFor(30 * time.Minute)
		b.setSkew(-31 * time.Minute) // as in a snapshot that was taken before the deletion
		w.start(b)
		if err := b.Put(w.Context(), revoked, nil, &gossip.WriteOptions{Version: at}); !errors.Is(err, gossip.ErrOldVersion) {
			w.Errorf("Put = %v, want ErrOldVersion, because the deletion is in this node's future", err)
		}
		w.wantDeleted(a)
	})
}

// A counter is deleted while a node that has added to it is away. That node then adds again.
func TestCounterAfterOldDeletion(t *testing.T) {
	inWorld(t, shortTTL, func(w *world) {
		a, b := w.pod("a"), w.pod("b")
		w.start(a, b)
		ca, err := counter.New(a.Gossip, "n")
		w.check(err)
		cb, err := counter.New(b.Gossip, "n")
		w.check(err)
		cb.Add(1)
		w.RunFor(5 * time.Second)
		w.isolate(b)
		w.check(ca.Delete(w.Context()))
		w.RunFor(3 * time.Minute)
		cb.Add(10)
		w.RunFor(time.Minute)
		w.hosts.Heal()
		w.RunFor(2 * time.Minute)
		cb.Add(100)
		w.RunFor(time.Minute)
		if ca.Value() < 110 {
			w.Errorf("the counter is %d, but 110 were added after the deletion", ca.Value())
		}
	})
}

// The deleting node is down for a while, during which its tombstone does not age.
func TestCounterDeleterWasDown(t *testing.T) {
	for _, down := range []time.Duration{0, 20 * time.Minute} {
		t.Run(fmt.Sprint(down), func(t *testing.T) {
			inWorld(t, nil, func(w *world) {
				a, b := w.pod("a"), w.pod("b")
				w.start(a, b)
				ca, err := counter.New(a.Gossip, "n")
				w.check(err)
				cb, err := counter.New(b.Gossip, "n")
				w.check(err)
				cb.Add(1)
				w.RunFor(5 * time.Second)
				w.isolate(b)
				w.check(ca.Delete(w.Context()))
				if down > 0 {
					w.stop(a)
				}
				for range 10 {
					w.RunFor(time.Minute)
					cb.Add(100)
				}
				w.RunFor(10 * time.Minute)
				w.hosts.Heal()
				if down > 0 {
					w.start(a)
				}
				w.RunFor(2 * time.Minute)
				if got := cb.Value(); got != 1000 {
					w.Errorf("the counter is %d, but 1000 were added after the deletion", got)
				}
			})
		})
	}
}

// Entries of each kind reuse keys with old tombstones, and survive a restart of a reader.
func TestReuseAfterOldDeletion(t *testing.T) {
	inWorld(t, shortTTL, func(w *world) {
		a, b, old := w.pod("a"), w.pod("b"), w.pod("old")
		w.start(a, b, old)
		keys := []string{"k:plain", "k:ttl", "k:version", "k:announced"}
		a.put(keys...)
		for _, k := range keys {
			a.delete(k)
		}
		w.stop(old)
		w.RunFor(7 * time.Minute)
		a.put(keys[0])
		w.check(a.Put(w.Context(), keys[1], nil, &gossip.WriteOptions{TTL: time.Hour}))
		w.check(a.Put(w.Context(), keys[2], nil, &gossip.WriteOptions{TTL: time.Hour, Version: time.Now()}))
		_, err := a.Announce(w.Context(), keys[3], []byte("v"))
		w.check(err)
		w.stop(b)
		w.start(old, b)
		w.RunFor(time.Minute)
		for _, p := range []*pod{a, b, old} {
			p.wantServing(keys...)
		}
	})
}
