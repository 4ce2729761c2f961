package deletiontest

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
)

// A key is deleted on a node that does not have it, because only an absent node does.
func TestDeletionOfUnseenKey(t *testing.T) {
	t.Run("split", func(t *testing.T) {
		inWorld(t, smallBudget, func(w *world) {
			a, b, c := w.pod("a"), w.pod("b"), w.pod("c")
			w.start(a, b, c)
			w.isolate(c)
			c.put(revoked)
			w.RunFor(5 * time.Minute)
			a.delete(revoked)
			a.overflow()
			w.hosts.Heal()
			w.wantDeleted(a, b)
		})
	})
	t.Run("only the absent node has a disk", func(t *testing.T) {
		inWorld(t, smallBudget, func(w *world) {
			a, c := w.diskless("a"), w.pod("c")
			w.start(a, c)
			a.put(revoked)
			w.stop(c, a)
			w.start(a)
			a.delete(revoked)
			a.overflow()
			w.start(c)
			w.wantDeleted(a)
		})
	})
}

// No member ever goes missing.
func TestDeletedCountersCauseNoWarning(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a := w.diskless("a")
		w.start(a)
		w.RunFor(time.Minute)
		var all []*counter.Counter
		for i := range 9 * budget {
			c, err := counter.New(a.Gossip, fmt.Sprint("upload", i))
			w.check(err)
			c.Add(1)
			all = append(all, c)
		}
		w.RunFor(time.Minute)
		for _, c := range all {
			c.Add(1)
		}
		w.RunFor(time.Second)
		for _, c := range all {
			w.check(c.Delete(w.Context()))
			w.RunFor(20 * time.Millisecond)
		}
		w.RunFor(2 * time.Minute)
		if a.Stats().TombstonesEvicted > 0 {
			w.Error("the node reports the eviction of tombstones that an absent node needs")
		}
	})
}

// The jobs come and go during the absence. Each has the version of its row in a database, which is a minute old.
func TestVersionedJobsAreNotExposed(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		fresh, old := w.pod("fresh"), w.pod("old")
		leaveBehind(w, fresh, old)
		w.RunFor(10 * time.Minute)
		for i := range 10 * budget {
			key := fmt.Sprint("token:", i)
			w.check(fresh.Put(w.Context(), key, nil, &gossip.WriteOptions{Version: time.Now().Add(-time.Minute)}))
			fresh.delete(key)
			w.RunFor(time.Second)
		}
		w.start(old)
		w.wantDeleted(fresh, old)
	})
}

func TestKindsOfDeparture(t *testing.T) {
	for _, how := range []string{"dial-only crash", "dial-only cut", "quiet", "barred", "alone", "pair"} {
		t.Run(how, func(t *testing.T) {
			inWorld(t, func(c *gossip.Config) {
				smallBudget(c)
				if how == "quiet" {
					c.Timers.Quiet = 2 * time.Minute
				}
			}, func(w *world) {
				a, b, c := w.pod("a"), w.pod("b"), w.pod("c")
				if how[0] == 'd' {
					c.configure = func(c *gossip.Config) { c.DialOnly = true }
				}
				w.start(a, b, c)
				a.put(revoked)
				w.RunFor(10 * time.Minute)
				id := c.GetNodeID()
				switch how {
				case "dial-only crash":
					w.crash(c)
				case "barred":
					w.check(a.Bar(id, "test"))
					w.RunFor(time.Second)
					c.close()
				case "alone":
					w.isolate(a)
				case "pair":
					w.stop(b)
					w.isolate(a)
				default:
					w.isolate(c)
				}
				a.delete(revoked)
				for range 6 {
					a.overflow()
				}
				w.hosts.Heal()
				if how == "barred" {
					w.check(a.Unbar(id))
				}
				if !c.isRunning() {
					w.start(c)
				}
				w.wantDeleted(a)
			})
		})
	}
}

// The node had a clock that was a year ahead when it deleted the key, long ago.
func TestRepairAfterDeletionFromTheFuture(t *testing.T) {
	inWorld(t, shortTTL, func(w *world) {
		a := w.pod("a")
		a.setSkew(365 * day)
		w.start(a)
		a.put(valid)
		a.delete(valid)
		w.stop(a)
		a.setSkew(0)
		w.start(a)
		w.RunFor(7 * time.Minute)
		w.check(a.Put(w.Context(), valid, []byte("v"), &gossip.WriteOptions{Version: time.Now(), Repair: true}))
		a.wantServing(valid)
	})
}

// A cache deletes keys that have never existed. They must neither evict the tombstone that the absent node needs, nor cause a warning.
func TestDeletionsOfUnseenKeysLeaveRoom(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		fresh, old := w.pod("fresh"), w.pod("old")
		leaveBehind(w, fresh, old)
		w.RunFor(10 * time.Minute)
		for i := range 10 * budget {
			fresh.delete(fmt.Sprint("token:", i))
			w.RunFor(time.Second)
		}
		w.start(old)
		if w.wantDeleted(fresh, old); fresh.Stats().TombstonesEvicted > 0 {
			w.Error("the node reports the eviction of tombstones that an absent node needs")
		}
	})
}

// The value is written beyond a split, and arrives from the disk of a node that has restarted.
func TestRepublishedValueIsExposed(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a, c, d := w.pod("a"), w.pod("c"), w.pod("d")
		w.start(a, c, d)
		w.stop(c, d)
		w.isolate(a)
		w.RunFor(time.Minute)
		c.configure = func(c *gossip.Config) { c.Resolvers = nil }
		w.start(c)
		w.seeds = []string{"c"}
		w.start(d)
		w.seeds, c.configure = nil, nil
		c.put(revoked)
		w.stop(c, d)
		w.RunFor(5 * time.Minute)
		w.hosts.Heal()
		w.start(d)
		w.RunFor(5 * time.Minute)
		a.wantServing(revoked)
		a.delete(revoked)
		a.overflow()
		w.RunFor(time.Minute)
		w.stop(d)
		w.start(c)
		w.RunFor(time.Minute)
		w.wantDeleted(a)
	})
}

// This is like TestDeletionOfUnseenKey, but the deleting node still has a dead record from an earlier use of the key.
func TestDeletionOfReusedKey(t *testing.T) {
	for _, how := range []string{"deleted", "expired"} {
		t.Run(how, func(t *testing.T) {
			inWorld(t, smallBudget, func(w *world) {
				a, b, c := w.pod("a"), w.pod("b"), w.pod("c")
				w.start(a, b, c)
				w.RunFor(time.Minute)
				if how == "deleted" {
					a.put(revoked)
					a.delete(revoked)
				} else {
					w.check(a.Put(w.Context(), revoked, nil, &gossip.WriteOptions{TTL: time.Second}))
				}
				w.RunFor(5 * time.Minute)
				w.isolate(c)
				c.put(revoked)
				w.RunFor(5 * time.Minute)
				a.delete(revoked)
				a.overflow()
				w.hosts.Heal()
				w.wantDeleted(a, b)
			})
		})
	}
}

// This is like TestDeletionsOfUnseenKeysLeaveRoom, where Limits.Bytes is reached before the limit on the number.
func TestDeletionsOfUnseenKeysLeaveBytes(t *testing.T) {
	inWorld(t, func(c *gossip.Config) { c.Limits.Bytes = 1 << 20 }, func(w *world) {
		fresh, old := w.pod("fresh"), w.pod("old")
		leaveBehind(w, fresh, old)
		w.RunFor(10 * time.Minute)
		for i := range 12000 {
			fresh.delete(fmt.Sprint("token:", i))
			if i%20 == 0 {
				w.RunFor(time.Second)
			}
		}
		w.start(old)
		if w.wantDeleted(fresh, old); fresh.Stats().TombstonesEvicted > 0 {
			w.Error("the node reports the eviction of tombstones that an absent node needs")
		}
	})
}

// All nodes load the same file at their start. Only the absent node has a disk.
func TestReloadedVersionIsExposed(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		fresh, old := w.diskless("fresh"), w.pod("old")
		loaded := &gossip.WriteOptions{Version: time.Now()}
		w.start(fresh, old)
		w.check(old.Put(w.Context(), revoked, nil, loaded))
		w.stop(old, fresh)
		w.start(fresh)
		w.check(fresh.Put(w.Context(), revoked, nil, loaded))
		w.RunFor(10 * time.Minute)
		fresh.delete(revoked)
		fresh.overflow()
		w.start(old)
		w.wantDeleted(fresh, old)
	})
}

// This is like TestRepublishedValueIsExposed, but the writer itself restarts.
func TestOwnRepublishedValue(t *testing.T) {
	for _, kind := range []string{"plain", "version now", "version old"} {
		for _, keepID := range []bool{false, true} {
			t.Run(fmt.Sprint(kind, ", KeepNodeID=", keepID), func(t *testing.T) {
				inWorld(t, func(c *gossip.Config) { smallBudget(c); c.KeepNodeID = c.KeepNodeID || keepID }, func(w *world) {
					a, c, d := w.pod("a"), w.pod("c"), w.pod("d")
					w.start(a, c, d)
					w.stop(c, d)
					w.isolate(a)
					w.RunFor(time.Minute)
					c.configure = func(c *gossip.Config) { c.Resolvers = nil }
					w.start(c)
					w.seeds = []string{"c"}
					w.start(d)
					w.seeds, c.configure = nil, nil
					opts := &gossip.WriteOptions{}
					switch kind {
					case "version now":
						opts.Version = time.Now()
					case "version old":
						opts.Version = time.Now().Add(-day)
					}
					w.check(d.Put(w.Context(), revoked, nil, opts))
					w.stop(c, d)
					w.RunFor(5 * time.Minute)
					w.hosts.Heal()
					w.start(d)
					w.RunFor(5 * time.Minute)
					a.wantServing(revoked)
					a.delete(revoked)
					a.overflow()
					w.RunFor(time.Minute)
					w.stop(d)
					w.start(c)
					w.RunFor(time.Minute)
					w.wantDeleted(a)
				})
			})
		}
	}
}

// Jobs come and go on both sides of a split, and each is deleted twice.
func TestJobsDeletedTwice(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a, b, old := w.pod("a"), w.pod("b"), w.pod("old")
		w.start(a, b, old)
		a.put(revoked, valid)
		w.stop(old)
		w.isolate(b)
		w.RunFor(2 * time.Minute)
		a.delete(revoked)
		w.RunFor(time.Minute)
		for i := range 5 * budget {
			for _, p := range []*pod{a, b} {
				key := fmt.Sprint("token:", i, p.name)
				p.put(key)
				p.delete(key)
				p.delete(key)
			}
			w.RunFor(time.Second)
		}
		a.delete(valid)
		w.RunFor(2 * time.Minute)
		w.hosts.Heal()
		w.RunFor(5 * time.Minute)
		w.start(old)
		w.wantDeleted(a, b)
	})
}
