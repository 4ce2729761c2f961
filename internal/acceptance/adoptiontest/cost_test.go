package adoptiontest

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// This file has the figures of docs/benchmarks.md. The cluster holds 1,000 entries of 100 bytes.

func isFull() bool { return os.Getenv("GRAPEVINE_FULL") != "" }

func clusterSizes() []int {
	if isFull() {
		return []int{3, 10, 30}
	}
	return []int{3}
}

// withOwnPrefix gives a pod a store of its own in the database, under its name.
func withOwnPrefix(p *pod) {
	table, prefix := p.cfg.Store, p.cfg.Name+"/"
	p.cfg.SharedStore = false
	p.cfg.Store = &gossipfake.Store{
		GetFunc:    func(ctx context.Context, key string) ([]byte, error) { return table.Get(ctx, prefix+key) },
		PutFunc:    func(ctx context.Context, key string, value []byte) error { return table.Put(ctx, prefix+key, value) },
		DeleteFunc: func(ctx context.Context, key string) error { return table.Delete(ctx, prefix+key) },
		ListFunc: func(ctx context.Context, start string) ([]string, error) {
			keys, err := table.List(ctx, prefix+start)
			for i, key := range keys {
				keys[i] = key[len(prefix):]
			}
			return keys, err
		},
	}
}

// withOwnTable gives a pod a database of its own, whose keys have no prefix.
func withOwnTable(p *pod) {
	on(new(gossiptest.Database))(p)
	unshared(p)
}

// A cost is a number of calls of the databases, and the bytes of their values and of the keys that they have listed.
type cost struct{ calls, bytes float64 }

// cost returns the total so far, for the databases of the running pods.
func (d *deployment) cost() (total cost) {
	isCounted := make(map[*gossiptest.Database]bool)
	for _, p := range d.running {
		if s := p.db.Stats(); !isCounted[p.db] {
			isCounted[p.db] = true
			total.calls += float64(s.Gets + s.Puts + s.Deletes + s.Lists)
			total.bytes += float64(s.BytesRead + s.BytesWritten)
		}
	}
	return total
}

// costOfAWrite makes five writes with Stored a second, for a minute. It includes the deletion of the segments that they replace.
func costOfAWrite(t *testing.T, pods int, options ...option) (c cost) {
	const writes = 300
	run(t, func(d *deployment) {
		all := d.startN(pods, options...)
		all[0].fill(1000, 100)
		d.RunFor(90 * time.Second)
		before := d.cost()
		for i := range writes {
			all[i%pods].set(fmt.Sprint("k:", i*7%1000), fmt.Sprintf("%100d", i), stored)
			d.RunFor(200 * time.Millisecond)
		}
		d.RunFor(70 * time.Second)
		after := d.cost()
		c = cost{(after.calls - before.calls) / writes, (after.bytes - before.bytes) / writes}
	})
	return c
}

func TestCostOfAWrite(t *testing.T) {
	shortrun.Skip(t, "the measurement takes seconds")
	for _, pods := range clusterSizes() {
		t.Run(fmt.Sprint(pods), func(t *testing.T) {
			shared, own := costOfAWrite(t, pods), costOfAWrite(t, pods, withOwnPrefix)
			t.Logf("%d pods: %.2f calls and %.0f bytes, and %.2f and %.0f with a prefix for each pod",
				pods, shared.calls, shared.bytes, own.calls, own.bytes)
			if shared.calls > 1.1*own.calls || shared.bytes > 1.1*own.bytes {
				t.Errorf("a write costs %+v, want at most 10%% more than %+v", shared, own)
			}
			if isFull() {
				t.Logf("%d pods: %+v with a table for each pod", pods, costOfAWrite(t, pods, withOwnTable))
			}
		})
	}
}

// After a crash of all pods, one reads the database once. Pods that start before it has taken the orphans over read it once each, so the cost grows with the square.
func TestCostOfAStartFromZero(t *testing.T) {
	shortrun.Skip(t, "the measurement takes seconds")
	for _, how := range []string{"together", "one first"} {
		t.Run(how, func(t *testing.T) {
			each(t, clusterSizes(), func(d *deployment, pods int) {
				d.startN(pods)[0].fill(1000, 100)
				d.RunFor(5 * time.Second)
				d.crashAll()
				d.db.Latency = 30 * time.Millisecond
				before, began := d.db.Stats(), d.Now()

				var hosts []int
				for i := range pods {
					hosts = append(hosts, pods+i)
				}
				readers := pods
				if how == "one first" {
					first := d.start()
					d.until(settle, "the first pod has no orphans", func() bool { return first.Status().Orphans == 0 })
					readers = 1
				}
				for range pods - len(d.running) {
					d.startLater(func(p *pod) { p.wantFilled(1000) }, waitReady, seededBy(hosts...))
				}
				d.until(30*time.Second, "all pods are ready", func() bool { return len(d.running) == pods })
				took := d.Now() - began
				d.until(2*settle, "the orphans are gone", func() bool { return d.stores() == pods })

				read := float64(d.db.Stats().BytesRead - before.BytesRead)
				t.Logf("%d pods are ready after %v, and read %.1f MB from a database of %.1f MB",
					pods, took.Round(100*time.Millisecond), read/1e6, float64(before.Bytes)/1e6)
				if most := float64(readers+6) * float64(before.Bytes); read > most {
					d.Errorf("the pods have read %.0f bytes, want at most %.0f", read, most)
				}
			})
		})
	}
}

// A footprint is what a cluster takes after some days of deploys.
type footprint struct{ names, keys, bytes, heap int }

func liveHeap() int {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// afterDeploys replaces three pods a day. A pod crashes every week, and each day's sessions are deleted after the next deploy.
func afterDeploys(t *testing.T, days int) (f footprint) {
	run(t, func(d *deployment) {
		d.MaxSteps(1 << 30)
		d.patience, d.db.Latency = day, 50*time.Millisecond
		d.common = []option{budget(200), tuned(func(c *gossip.Config) {
			c.Interval, c.Timers.Ping, c.Timers.TombstoneTTL = 20*time.Minute, 10*time.Minute, 20*day
			c.Timers.Sentinel, c.Timers.ClusterID = 6*time.Hour, 12*time.Hour
		})}
		release := func(pods []*pod) {
			for _, p := range pods {
				p.Node = nil
				p.log.Reset()
			}
		}
		d.startN(3)[0].fill(100, 100)
		for today := range days {
			for i := range 20 {
				d.running[0].set(fmt.Sprint("session:", today, ":", i), "1", stored)
			}
			gone := len(d.all)
			if today%7 == 6 {
				d.crash(d.running[1])
				d.start()
			}
			d.rollOut(time.Minute)
			for i := range 20 {
				d.running[0].set(fmt.Sprint("session:", today, ":", i), "", stored)
			}
			d.RunFor(time.Duration(today+1)*day - d.Now())
			release(d.all[max(gone-4, 0) : len(d.all)-3])
		}
		d.wantStores(3)
		for _, p := range d.running {
			p.wantFilled(100)
			if got := p.Status().Tombstones; got > 200+40 {
				d.Errorf("%v has %d tombstones, want the budget of 200, and at most two days' more", p.host, got)
			}
		}
		stats, with := d.db.Stats(), liveHeap()
		d.stop(slices.Clone(d.running)...)
		d.RunFor(day) // the simulator lets go of a timer only when it is due
		release(d.all)
		f = footprint{len(d.all), stats.Keys, stats.Bytes, with - liveHeap()}
	})
	return f
}

// TestYear shows that nothing is kept for the names of pods. Without GRAPEVINE_FULL=1, the year has eleven days.
func TestYear(t *testing.T) {
	shortrun.Skip(t, "simulated days take seconds")
	first, days := 4, 11
	if isFull() {
		first, days = 28, 365
	}
	early, late := afterDeploys(t, first), afterDeploys(t, days)
	t.Logf("after %d days: %+v; after %d days: %+v", first, early, days, late)
	if late.keys > 2*early.keys || late.bytes > 2*early.bytes || late.heap > 2*early.heap || early.heap < 100_000 {
		t.Errorf("the cluster takes %+v, want at most twice %+v", late, early)
	}
}
