package adoptiontest

import (
	"context"
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// This file tests which records win when they come from different stores, and what the setting means for tombstones and repairs.

// twice checks two starts from zero: one from the stores as they are, and one from the copy that has replaced them.
func (d *deployment) twice(check func(*pod)) {
	d.Helper()
	for range 2 {
		check(d.restart())
		d.RunFor(30 * time.Second)
		d.wantStores(1)
	}
}

func budget(tombstones int) option {
	return tuned(func(c *gossip.Config) { c.Limits.Tombstones = tombstones })
}

// churn creates and deletes n keys, and so evicts as many ordinary tombstones.
func (p *pod) churn(n int) {
	p.d.Helper()
	for i := range n {
		key := fmt.Sprint("job:", p.d.Now().Milliseconds(), ":", i)
		p.set(key, "1", &gossip.WriteOptions{NoWait: true})
		p.set(key, "", &gossip.WriteOptions{NoWait: true})
	}
	p.d.RunFor(time.Minute)
}

func TestVersionsAcrossStores(t *testing.T) {
	run(t, func(d *deployment) {
		p := d.start()
		v := p.now().Add(-time.Hour)
		p.set("undeleted", "1", stored)
		p.set("undeleted", "", stored)
		d.crashAll()
		d.RunFor(2 * day)
		pods := d.startN(2)
		d.isolate(pods[0])
		pods[0].set("newer", "new", versioned(v.Add(time.Minute)))
		pods[0].set("deleted", "", versioned(v))
		pods[1].set("newer", "old", versioned(v))
		pods[1].set("deleted", "old", versioned(v))
		d.RunFor(20 * time.Second)
		pods[1].set("undeleted", "backup", &gossip.WriteOptions{Stored: true, Repair: true, Version: v})
		d.twice(func(p *pod) {
			p.want("newer", "new")
			p.want("deleted", "")
			p.want("undeleted", "backup")
		})
	})
}

// One pod at a time replaces a value without changing its version, and no pod lives long enough to delete a store.
func TestSameVersion(t *testing.T) {
	run(t, func(d *deployment) {
		p := d.start()
		version := p.now().Add(-time.Hour)
		for i := range 6 {
			p.set("key", fmt.Sprint(i), versioned(version))
			d.RunFor(5 * time.Second)
			p = d.restart()
			p.want("key", fmt.Sprint(i))
		}
	})
}

// One store has a permanent value, and the other the expired value that has replaced it.
func TestExpiredValueStillRejects(t *testing.T) {
	each(t, []int{0, 1}, func(d *deployment, writer int) {
		pods := d.startN(2)
		pods[0].set("key", "permanent", stored)
		d.RunFor(5 * time.Second)
		d.crash(pods[1-writer])
		stale := d.db.Dump()
		pods[writer].set("key", "brief", expiring(time.Minute))
		pods[writer].set("long", "1", expiring(time.Hour+10*time.Minute))
		d.crashAll()
		d.RunFor(time.Hour)
		d.twice(func(p *pod) {
			p.want("key", "")
			p.want("long", "1")
		})
		d.crashAll()
		d.RunFor(10 * time.Minute)
		d.edit(func(rows map[string]string) { maps.Copy(rows, stale) })
		p := d.start()
		p.want("key", "")
		p.want("long", "")
	})
}

// One of three pods has a clock that is wrong by a day. It takes over a store, is taken over, and leaves a store for a start from zero.
func TestOneWrongClock(t *testing.T) {
	each(t, []time.Duration{-day, day}, func(d *deployment, skew time.Duration) {
		p, leaver := d.start(), d.start()
		p.set("ttl", "1", expiring(12*time.Hour))
		p.set("key", "1", stored)
		d.skewNext(skew)
		wrong := d.start(withID(1))
		wrong.set("key", "2", stored)
		d.stop(leaver)
		d.RunFor(settle)
		d.wantStores(2)
		check := func(p *pod) {
			p.want("ttl", "1")
			p.want("key", "2")
		}
		d.probe(d.db.Dump(), check)
		d.probe(d.db.Dump(), check, withID(1))
		d.stop(wrong)
		d.RunFor(settle)
		d.wantStores(1)
		check(p)
		check(d.restart())
	})
}

// After the loss of all pods, the only pod has a clock that is wrong by a day. That may expire entries, but only those with a TTL.
func TestWrongClockFromZero(t *testing.T) {
	each(t, []time.Duration{day, -day}, func(d *deployment, skew time.Duration) {
		d.start().history()
		d.crashAll()
		d.skewNext(skew)
		wantHistory(d.start())
		d.RunFor(30 * time.Second)
		d.wantStores(1)
		wantHistory(d.restart())
	})
}

func TestCountersAndBans(t *testing.T) {
	run(t, func(d *deployment) {
		pods := d.startN(3)
		d.must(pods[0].Bar(gossip.MakeNodeID("pardoned"), "test"))
		d.RunFor(3 * time.Second)
		d.isolate(pods[0])
		d.must(pods[1].Unbar(gossip.MakeNodeID("pardoned")))
		d.must(pods[0].Bar(gossip.MakeNodeID("banned"), "test"))
		for _, p := range pods {
			p.hits().Add(5)
		}
		d.RunFor(3 * time.Second)
		for i := range uint64(3) {
			p := d.restart()
			if got := p.hits().Value(); got != 15+i {
				d.Errorf("the count is %d, want %d", got, 15+i)
			}
			p.hits().Add(1)
			d.RunFor(time.Duration(i)*30*time.Second + 3*time.Second)
		}
		_, err := d.tryStart(named("banned"), storeless)
		d.wantError(err, nil, "banned")
		d.start(named("pardoned"), storeless)
	})
}

// Whoever can write to the database bypasses a ban. The manual says so, and this test keeps that sentence true.
func TestBannedPodWritesThroughTheDatabase(t *testing.T) {
	run(t, func(d *deployment) {
		pods := d.startN(2)
		d.isolate(pods[1])
		d.must(pods[0].Bar(pods[1].GetNodeID(), "test"))
		pods[1].set("key", "after the ban", stored)
		d.crash(pods[1])
		d.RunFor(time.Minute)
		pods[0].want("key", "after the ban")
	})
}

// The pods have forgotten a dead record, and accept an older version. The record may still be in the store of a pod that has stopped.
func TestVersionAfterForgottenRecord(t *testing.T) {
	shortrun.Skip(t, "forgetting a record takes minutes")
	each(t, []string{"ephemeral", "expired", "evicted"}, func(d *deployment, why string) {
		d.common = []option{budget(100), tuned(func(c *gossip.Config) { c.Timers.TombstoneTTL = 2 * time.Minute })}
		const key = "job:first" // the busiest prefix loses its tombstones first
		pods := d.startN(2)
		p, version := pods[0], pods[0].now().Add(-time.Minute)
		p.fill(20, 2000) // so that no compaction is due
		d.RunFor(time.Minute)
		if why == "expired" {
			p.set(key, "1", expiring(time.Minute))
		} else {
			p.set(key, "1", &gossip.WriteOptions{Ephemeral: why == "ephemeral", Stored: true})
			p.set(key, "", stored)
		}
		if why == "evicted" {
			p.churn(400)
		}
		d.RunFor(4 * time.Minute)
		if why != "evicted" { // an evicted tombstone in an orphan does delete the version, as it would have before its eviction
			d.stop(pods[1])
		}
		p.set(key, "import", versioned(version))
		p.want(key, "import")
		d.RunFor(3 * time.Second)
		d.probe(d.db.Dump(), func(p *pod) { p.want(key, "import") }, d.common...)
		d.RunFor(settle)
		p.want(key, "import")
		d.twice(func(p *pod) { p.want(key, "import") })
	})
}

// A pod crashes, and its store cannot be taken over. The other pod deletes its keys, evicts many tombstones, and crashes too. The budget
// may be lower afterward.
func TestStaleStoreAndEvictions(t *testing.T) {
	shortrun.Skip(t, "TestTakeoverEndsTheDeparture covers the rule")
	each(t, []int{100, 10}, func(d *deployment, limit int) {
		stale, p := d.start(), d.start(budget(100))
		d.RunFor(2 * time.Minute)
		p.fill(50, 10)
		d.RunFor(3 * time.Second)
		d.rule = func(p *pod, c call) verdict { return failIf(p.isTakeover(c)) }
		d.crash(stale)
		d.RunFor(time.Minute)
		for i := range 50 {
			p.set(fmt.Sprint("k:", i), "", nil)
		}
		d.RunFor(2 * time.Minute)
		p.churn(400)
		d.rule, d.common = nil, []option{budget(limit)}
		d.twice(func(p *pod) { p.wantFilled(0) })
	})
}

// Keys that are live when a pod goes are deleted just afterward. Their tombstones are exposed for as long as its store is an orphan.
func TestTakeoverEndsTheDeparture(t *testing.T) {
	each(t, []string{"rolling update", "crash", "from zero", "name returns"}, func(d *deployment, how string) {
		const limit, keys = 100, 300
		d.common = []option{budget(limit)}
		pods := d.startN(2)
		d.RunFor(2 * time.Minute)
		pods[0].fill(keys, 10)
		d.RunFor(time.Minute)
		d.rule = func(p *pod, c call) verdict { return failIf(p.isTakeover(c)) }
		switch how {
		case "rolling update":
			d.rollOut(10 * time.Second)
		case "crash", "name returns":
			d.crash(pods[1])
			d.RunFor(15 * time.Second)
		case "from zero":
			d.restart()
			d.start()
		}
		for i := range keys {
			d.running[0].set(fmt.Sprint("k:", i), "", &gossip.WriteOptions{NoWait: true})
		}
		wantTombstones := func(least, most int) {
			d.Helper()
			d.RunFor(2 * time.Minute)
			d.running[0].churn(2 * limit)
			for _, p := range d.running {
				if s := p.Status(); s.Tombstones < least || s.Tombstones > most || s.Retention != math.MaxInt64 {
					d.Errorf("%v has %d tombstones and a Retention of %v, want %d to %d, and no limit", p.host, s.Tombstones, s.Retention, least, most)
				}
			}
		}
		wantTombstones(keys+limit, keys+limit)
		d.rule = nil
		d.until(2*settle, "the orphans are gone", func() bool { return d.stores() == len(d.running) })
		if how == "name returns" {
			d.start(named(pods[1].cfg.Name))
		}
		wantTombstones(limit, limit)
	})
}

// A node with a disk of its own is away, while all other pods are replaced, and many tombstones are evicted.
func TestDiskReturnsAfterAStartFromZero(t *testing.T) {
	each(t, []string{"stops", "crashes with the others"}, func(d *deployment, how string) {
		d.common = []option{budget(100)}
		withDisk := []option{named("disk"), on(new(gossiptest.Database)), unshared}
		p := d.start()
		d.RunFor(2 * time.Minute)
		disk := d.start(withDisk...)
		disk.set("token", "valid", stored)
		d.RunFor(time.Minute)
		if how == "stops" {
			d.stop(disk)
			p.set("token", "", stored)
		}
		d.crashAll()
		d.RunFor(60 * day)
		d.start().set("token", "", stored)
		d.RunFor(settle)
		p = d.restart()
		d.RunFor(settle)
		p.churn(400)
		d.start(withDisk...)
		d.RunFor(time.Minute)
		p.want("token", "")
	})
}

// An earlier dump is restored while the pods run. It is merged like a node that has been absent.
func TestDumpRestoredUnderRunningPods(t *testing.T) {
	run(t, func(d *deployment) {
		p := d.start()
		p.set("key", "old", stored)
		p.set("gone", "1", stored)
		dump := d.db.Dump()
		p.set("key", "new", stored)
		p.set("gone", "", stored)
		p = d.restart()
		d.RunFor(time.Minute)
		d.db.Restore(dump)
		d.RunFor(settle)
		d.wantStores(1)
		for _, p := range []*pod{p, d.restart()} {
			p.want("key", "new")
			p.want("gone", "")
		}
	})
}

// A Put of a segment takes effect long after its store has been taken over.
func TestVeryLatePut(t *testing.T) {
	shortrun.Skip(t, "TestDumpRestoredUnderRunningPods covers the rule")
	run(t, func(d *deployment) {
		pods := d.startN(2)
		var late call
		d.rule = func(p *pod, c call) verdict {
			if p == pods[1] && c.Method == "Put" && strings.Contains(c.Value, "valid") {
				late = c
			}
			return verdict{}
		}
		pods[1].set("token", "valid", stored)
		d.stop(pods[1])
		pods[0].set("token", "", stored)
		d.RunFor(20 * time.Minute)
		late.Apply()
		d.wantStores(2)
		d.probe(d.db.Dump(), func(p *pod) { p.want("token", "") })
		d.RunFor(settle)
		d.wantStores(1)
		pods[0].want("token", "")
	})
}

// An orphan would bring a repaired timestamp back, so the repair is refused (rule D10), whoever makes it. Both ways that the error names
// work.
func TestRepairIsRefused(t *testing.T) {
	each(t, []string{"sharing pod", "node without a store"}, func(d *deployment, who string) {
		pods := d.startN(2)
		p := pods[0]
		if who != "sharing pod" {
			p = d.start(storeless)
		}
		pods[0].fill(30, 10)
		pods[0].set("key", "mistake", versioned(p.now().Add(23*time.Hour)))
		d.RunFor(3 * time.Second)
		d.stop(pods[1])

		began := d.Now()
		err := p.Put(d.Context(), "key", []byte("repaired"), &gossip.WriteOptions{Repair: true, Version: p.now()})
		d.wantError(err, gossip.ErrConfig, "SharedStore", "without a Version", "export the entries", "the key is unchanged")
		if took := d.Now() - began; took > time.Second {
			d.Errorf("the refusal took %v, want at most 1s", took)
		}
		p.want("key", "mistake")

		p.set("key", "plain", nil)
		d.RunFor(3 * time.Second)
		d.twice(func(p *pod) { p.want("key", "plain") })

		p = d.running[0]
		export := maps.Collect(p.Infos(""))
		corrected := export["key"]
		corrected.Stamp = p.now()
		export["key"] = corrected
		d.stop(p)
		d.db = new(gossiptest.Database)
		p = d.start()
		d.must(p.AddInfos(context.Background(), maps.All(export)))
		d.RunFor(time.Second)
		p.set("key", "correct version", versioned(p.now()))
		d.twice(func(p *pod) {
			p.wantFilled(30)
			p.want("key", "correct version")
		})
	})
}
