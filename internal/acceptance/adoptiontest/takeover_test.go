package adoptiontest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// This file tests that a takeover ends, and that no moment of it loses a write (rules D6 to D9).

// history gives the store of p several segments, 30 entries, and a deleted key.
func (p *pod) history() {
	p.d.Helper()
	p.set("gone", "1", stored)
	p.fill(30, 10)
	p.set("gone", "", stored)
}

func wantHistory(p *pod) {
	p.d.Helper()
	p.wantFilled(30)
	p.want("gone", "")
}

func (p *pod) hits() *counter.Counter {
	c, err := newHits(p)
	p.d.must(err)
	return c
}

// probeAll probes each of the dumps, or a few of them under -short.
func (d *deployment) probeAll(dumps []map[string]string, check func(*pod), options ...option) {
	d.Helper()
	for i, rows := range dumps {
		if !testing.Short() || i%8 == 0 {
			d.probe(rows, check, options...)
		}
	}
}

func TestRollingUpdateIsQuiet(t *testing.T) {
	run(t, func(d *deployment) {
		d.startN(3)[0].history()
		d.rollOut(10 * time.Second)
		d.RunFor(2 * settle)
		d.wantStores(3)
		for _, p := range d.running {
			wantHistory(p)
			if s := p.Status(); s.Orphans != 0 || s.StoreError != nil {
				d.Errorf("%v has %d orphans and the StoreError %v, want none", p.host, s.Orphans, s.StoreError)
			}
		}
		d.wantQuietLog()
	})
}

// A pod confirms a write that no peer gets, and crashes. The keeper may be cut off from the database.
func TestWriteThatOnlyAnOrphanHas(t *testing.T) {
	each(t, []string{"keeper", "standby"}, func(d *deployment, adopter string) {
		pods := d.startN(3)
		pods[0].isCut = adopter == "standby"
		d.isolate(pods[2])
		pods[2].set("kept", "1", stored)
		d.crash(pods[2])
		within := map[string]time.Duration{"keeper": 30 * time.Second, "standby": 260 * time.Second}[adopter]
		d.until(within, "the write shows", func() bool { return pods[0].value("kept") != "" })
	})
}

// Two idle pods take each other for dead, at the same time or in turn. A probe follows each Put and Delete.
func TestMutualAdoption(t *testing.T) {
	shortrun.Skip(t, "TestMutualAdoptionWithLateDeletes covers the rule")
	each(t, []string{"together", "in turn", "in turn with several segments"}, func(d *deployment, how string) {
		pods := d.startN(2)
		size := 10
		if strings.HasSuffix(how, "segments") {
			size = 40_000
		}
		pods[0].fill(30, size)
		d.RunFor(5 * time.Second)
		var dumps []map[string]string
		var deletes [2]int
		d.rule = func(p *pod, c call) (v verdict) {
			if how != "together" && listsTable(c) && p == pods[1-min(deletes[0], 1)] {
				return failIf(true)
			}
			if p.isTakeover(c) {
				deletes[slices.Index(pods, p)]++
			}
			if c.IsWrite() && (size == 10 || strings.Contains(c.Key, ".log.")) {
				v.Done = func(error) { dumps = append(dumps, d.db.Dump()) }
			}
			return v
		}
		d.isolate(pods[0])
		before := d.db.Stats()
		d.RunFor(4 * time.Minute)
		if how != "together" && min(deletes[0], deletes[1]) == 0 {
			d.Errorf("the pods have deleted %v of each other's keys, want some of each", deletes)
		}
		if written := int(d.db.Stats().BytesWritten - before.BytesWritten); written > 5*before.Bytes {
			d.Errorf("the pods have written %d bytes, want at most one copy a minute of %d", written, before.Bytes)
		}
		d.crashAll()
		d.probeAll(dumps, func(p *pod) { p.wantFilled(30) })
	})
}

// The Deletes of each pod return at once, but take effect only when both have made theirs.
func TestMutualAdoptionWithLateDeletes(t *testing.T) {
	run(t, func(d *deployment) {
		pods := d.startN(2)
		pods[0].fill(30, 10)
		d.RunFor(5 * time.Second)
		var hidden []call
		before := d.db.Dump()
		d.rule = func(p *pod, c call) verdict {
			if p.isTakeover(c) {
				hidden = append(hidden, c)
			}
			return verdict{}
		}
		d.isolate(pods[0])
		for i, p := range pods {
			p.isCut, pods[1-i].isCut = false, true
			d.until(5*time.Minute, "the other store is gone", func() bool { return len(d.keys(pods[1-i].prefix())) == 0 })
			d.edit(func(rows map[string]string) { // as if the Deletes were still on their way
				for _, c := range hidden {
					if value, ok := before[c.Key]; ok {
						rows[c.Key] = value
					}
				}
			})
			before = d.db.Dump()
		}
		d.crashAll()
		for _, c := range hidden {
			c.Apply()
		}
		d.start().wantFilled(30)
	})
}

// The owner is only cut off, and confirms writes between the adopter's last List and its first Delete.
func TestWriteJustBeforeTheDeletes(t *testing.T) {
	run(t, func(d *deployment) {
		pods := d.startN(2)
		pods[0].set("gone", "1", stored)
		d.RunFor(5 * time.Second)
		hasWritten := false
		d.rule = func(p *pod, c call) verdict {
			if p.isTakeover(c) && !hasWritten {
				hasWritten = true
				pods[1].set("kept", "1", stored)
				pods[1].set("gone", "", stored)
				d.crash(pods[1])
			}
			return failIf(p == pods[1] && listsTable(c))
		}
		d.isolate(pods[1])
		d.until(5*time.Minute, "the Deletes begin", func() bool { return hasWritten })
		d.RunFor(2 * time.Second)
		p := d.restart()
		p.want("kept", "1")
		p.want("gone", "")
	})
}

// A pod is paused until its store has been deleted, and then confirms a write.
func TestPausedOwnerStoresAgain(t *testing.T) {
	run(t, func(d *deployment) {
		pods := d.startN(2)
		pods[1].history()
		d.Faults(fault.Fault{Kind: fault.Pause, At: d.Now(), For: settle, Nodes: []int{pods[1].index}})
		d.RunFor(settle - time.Second)
		d.wantStores(1)
		d.crash(pods[0])
		d.edit(func(rows map[string]string) { clear(rows) })
		d.RunFor(2 * time.Second)
		pods[1].set("kept", "1", stored)
		p := d.restart()
		wantHistory(p)
		p.want("kept", "1")
	})
}

// The adopter crashes at each of its Deletes. The orphan has replaced segments, because a key has been written often.
func TestCrashWhileDeleting(t *testing.T) {
	run(t, func(d *deployment) {
		p := d.start()
		p.history()
		for i := range 70 {
			p.set("busy", fmt.Sprint(i), stored)
		}
		var dumps []map[string]string
		d.rule = func(p *pod, c call) verdict {
			if p.isTakeover(c) {
				dumps = append(dumps, d.db.Dump())
			}
			return verdict{}
		}
		d.restart()
		d.RunFor(30 * time.Second)
		d.wantStores(1)
		d.crashAll()
		if len(dumps) < 70 {
			d.Errorf("the adopter has made %d Deletes, want at least 70", len(dumps))
		}
		d.probeAll(dumps, func(p *pod) {
			wantHistory(p)
			p.want("busy", "69")
		})
		d.wantQuietLog()
	})
}

// The database loses ten seconds at each call of a start and its takeover. A probe follows each later Put and Delete.
func TestFailoverAtEachCall(t *testing.T) {
	sweep(t, func(d *deployment, n int) bool {
		d.start().history()
		d.RunFor(15 * time.Second)
		d.crashAll()
		calls, end := 0, d.Now()+14*time.Second
		var dumps []map[string]string
		d.rule = func(_ *pod, c call) (v verdict) {
			switch {
			case calls >= n && (c.Method == "Delete" || c.Method == "Put") && strings.Contains(c.Key, ".log."):
				v.Done = func(error) { dumps = append(dumps, d.db.Dump()) }
			case calls < n && d.Now() < end:
				if calls++; calls == n {
					d.db.FailOver(10 * time.Second)
				}
			}
			return v
		}
		d.start()
		d.RunFor(15 * time.Second)
		d.until(2*settle, "the orphan is gone", func() bool { return d.stores() == 1 })
		d.crashAll()
		d.probeAll(append(dumps, d.db.Dump()), wantHistory)
		return calls == n
	})
}

// The database loses ten seconds at each moment of a takeover by a running pod.
func TestFailoverDuringTakeover(t *testing.T) {
	shortrun.Skip(t, "TestFailoverAtEachCall covers the rule")
	each(t, []int{85, 15, 25, 35, 65, 75, 80, 90}, func(d *deployment, seconds int) {
		pods := d.startN(2)
		d.isolate(pods[1])
		pods[1].history()
		d.crash(pods[1])
		d.RunFor(time.Duration(seconds) * time.Second)
		d.db.FailOver(10 * time.Second)
		d.until(2*settle, "the orphan is gone", func() bool {
			d.probe(d.db.Dump(), wantHistory)
			d.RunFor(20 * time.Second)
			return d.stores() == 1
		})
		wantHistory(d.restart())
	})
}

// Only an orphan has the writes. At each call of their takeover, the database goes back to the crash of its owner, which is long before the
// copy. The adopter must notice that, whether or not it has gone on deleting.
func TestTableGoesBack(t *testing.T) {
	sweep(t, func(d *deployment, n int) bool {
		pods := d.startN(2)
		d.isolate(pods[1])
		pods[1].history()
		d.crash(pods[1])
		backup := d.db.Dump()
		d.RunFor(70 * time.Second)
		calls := 0
		d.rule = func(*pod, call) verdict {
			if calls++; calls == n {
				d.db.Restore(backup)
			}
			return verdict{}
		}
		d.until(2*settle, "the orphan is gone", func() bool { return d.stores() == 1 })
		isReached := calls >= n
		d.rule = nil
		d.RunFor(3 * time.Second)
		wantHistory(d.restart())
		return isReached
	})
}

// A failover that takes longer than a proof is valid may have any lag, even if the adopter crashes at its next Delete.
func TestLongFailoverAmidTheDeletes(t *testing.T) {
	sweep(t, func(d *deployment, n int) bool {
		pods := d.startN(2)
		d.isolate(pods[1])
		pods[1].history()
		d.crash(pods[1])
		backup := d.db.Dump()
		deletes := 0
		var dumps []map[string]string
		d.rule = func(p *pod, c call) (v verdict) {
			if !p.isTakeover(c) {
				return v
			}
			if deletes++; deletes == n {
				c.Apply() // on the old server, whose response is slow
				v.Stall = 6 * time.Second
				v.Done = func(error) { d.db.Restore(backup) }
			} else if deletes > n {
				v.Done = func(error) { dumps = append(dumps, d.db.Dump()) }
			}
			return v
		}
		d.until(3*settle, "the orphan is gone", func() bool { return d.stores() == 1 && deletes != n })
		d.crashAll()
		d.probeAll(dumps, wantHistory)
		return deletes >= n
	})
}

// The adopter's own segments vanish, or are cut short, soon after they are stored.
func TestAdopterLosesItsCopy(t *testing.T) {
	each(t, []string{"cut short", "gone"}, func(d *deployment, damage string) {
		d.start().history()
		p := d.restart()
		for range 30 {
			d.RunFor(5 * time.Second)
			d.edit(func(rows map[string]string) {
				for _, key := range p.segments() {
					if rows[key] = "grapevine"; damage == "gone" {
						delete(rows, key)
					}
				}
			})
		}
		wantHistory(d.restart())
	})
}

// A container returns under its name at each Put and Delete of the takeover of its store, and crashes again.
func TestNameReturnsAtEachCall(t *testing.T) {
	sweep(t, func(d *deployment, n int) bool {
		owner := d.start(named("a"))
		owner.hits().Add(5)
		d.RunFor(time.Second)
		owner.history()
		d.crashAll()
		calls, hasReturned := 0, false
		d.rule = func(p *pod, c call) verdict {
			if p.cfg.Name == "a" || !c.IsWrite() {
				return verdict{}
			}
			if calls++; calls == n {
				again := d.start(named("a"), alone)
				wantHistory(again)
				again.hits().Add(1)
				d.RunFor(time.Second)
				again.set("new", "1", stored)
				d.crash(again)
				hasReturned = true
			}
			return verdict{}
		}
		d.start()
		d.RunFor(20 * time.Second)
		if calls < n {
			d.rule = nil
			return false
		}
		d.until(10*time.Second, "the name has returned", func() bool { return hasReturned })
		check := func(p *pod) {
			wantHistory(p)
			p.want("new", "1")
			if got := p.hits().Value(); got != 6 {
				d.Errorf("the count is %d, want 6", got)
			}
		}
		d.until(2*settle, "the orphan is gone", func() bool {
			d.probe(d.db.Dump(), check, named("a"))
			d.RunFor(40 * time.Second)
			return d.stores() == 1
		})
		check(d.restart())
		return true
	})
}

// The adopter persists fewer keys than the orphan, and has lower limits.
func TestNarrowerAdopter(t *testing.T) {
	run(t, func(d *deployment) {
		p := d.start()
		p.fill(300, 10)
		large := strings.Repeat("x", 50_000)
		p.set("large", large, stored)
		d.restart(bootstrap, func(p *pod) { p.cfg.Persist = []string{"other:"} },
			tuned(func(c *gossip.Config) { c.Limits.Infos, c.Limits.Value = 100, 1000 }))
		d.RunFor(30 * time.Second)
		d.wantStores(1)
		p = d.restart()
		p.wantFilled(300)
		p.want("large", large)
	})
}

// The copy takes several steps, between which the adopter confirms writes.
func TestTakeoverUnderWrites(t *testing.T) {
	run(t, func(d *deployment) {
		d.db.Latency = 30 * time.Millisecond
		d.start().fill(100, 50_000)
		p, writes := d.restart(), 0
		for began := d.Now(); d.stores() > 1; writes++ {
			p.set("busy", fmt.Sprint(writes), stored)
			if d.Now() > began+time.Minute {
				d.Fatal("the orphan is still there after a minute")
			}
		}
		p = d.restart()
		p.wantFilled(100)
		p.want("busy", fmt.Sprint(writes-1))
	})
}

// No pod lives for a minute, as with a job.
func TestShortLives(t *testing.T) {
	run(t, func(d *deployment) {
		for i := range 10 {
			p := d.start()
			p.set(fmt.Sprint("k:", i), "1", stored)
			d.RunFor(30 * time.Second)
			d.stop(p)
			d.wantStores(1)
			d.RunFor(5 * time.Minute)
		}
		d.start().wantFilled(10)
	})
}

// One key of an orphan cannot be deleted. That is reported, holds up no other orphan, and ends with its cause.
func TestUndeletableOrphan(t *testing.T) {
	run(t, func(d *deployment) {
		keeper, stuck, other := d.start(withID(1)), d.start(withID(2)), d.start(withID(3))
		d.rule = func(p *pod, c call) verdict {
			return failIf(c.Method == "Delete" && strings.HasPrefix(c.Key, stuck.prefix()))
		}
		d.stop(stuck)
		d.RunFor(settle)
		d.stop(other)
		d.RunFor(settle)
		d.wantStores(2)
		d.wantError(keeper.Status().StoreError, errDown, "delete", stuck.prefix())
		d.rule = nil
		d.RunFor(15 * time.Second)
		if s := keeper.Status(); s.Orphans != 0 || s.StoreError != nil {
			d.Errorf("the keeper has %d orphans and the StoreError %v, want none", s.Orphans, s.StoreError)
		}
	})
}
