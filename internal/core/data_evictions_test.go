package core_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A flood is a peer that sends node 1 tombstones, each frame in one step, without time for other steps in between.
type flood struct {
	w    *world
	send func(...part)
	seq  uint64

	isExposed bool // an absent node may need the tombstones
}

func newFlood(tb testing.TB, limits func(*core.Limits)) *flood {
	w := newWorld(1, func(c *core.Config) {
		c.Limits.Infos, c.Limits.Spare = 100, 0 // also bounds the tombstones that wait for a peer's digest, which this one never sends
		limits(&c.Limits)
	})
	w.start(1)
	p := w.admitted(tb, 50, 1, wire.Ring)
	return &flood{w: w, send: func(parts ...part) { p.send(frame(parts...)) }}
}

// frame returns a frame that deletes n keys.
func (f *flood) frame(n int, key func(seq uint64) string) (parts []part) {
	o, from := core.Origin{Node: 100, Incarnation: 1}, f.seq
	for range n {
		f.seq++
		if stamp := f.w.now + int64(f.seq); f.isExposed {
			parts = append(parts, exposedTombstone(o, f.seq, key(f.seq), stamp))
		} else {
			parts = append(parts, tombstone(o, f.seq, key(f.seq), stamp, 24*hour))
		}
	}
	f.w.now, f.w.steps = f.w.now+1000, 0
	return append(parts, claim(o, from, f.seq))
}

func numbered(prefix string) func(uint64) string {
	return func(seq uint64) string { return fmt.Sprint(prefix, seq) }
}

// Dividing a large group takes several steps. The warning waits for the result, and the deadline says to continue.
func TestEvictionTakesShortSteps(t *testing.T) {
	const room = 50_000
	f := newFlood(t, func(l *core.Limits) { l.Tombstones = room / 8 })
	f.isExposed = true
	for f.seq < room*8/10 {
		f.send(f.frame(100, numbered("job:"))...)
	}
	c, steps := f.w.nodes[1].core, 0
	for ; c.TombstoneUse().Prefix == ""; steps++ {
		if f.w.nodes[1].next > f.w.now || steps > 10 {
			t.Fatalf("after %d steps, the node has no busy prefix and its deadline is in %d ns", steps, f.w.nodes[1].next-f.w.now)
		}
		f.w.do(1, core.Input{Kind: core.InDeadline})
	}
	if prefix := c.TombstoneUse().Prefix; steps < 3 || prefix != "job:" || f.w.countEvents(1, core.DeletionsCrowded) != 1 {
		t.Errorf("the node named %q after %d more steps, want job: after at least 3, and one warning", prefix, steps)
	}
}

// The busy prefix changes while the budget is full, and frames arrive faster than a step's allowance could evict.
func TestEvictionKeepsUpWithFlood(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: deletes 120,000 keys")
	}
	const budget, perFrame = 20_000, 2500
	for name, limit := range map[string]func(*core.Limits){
		"count": func(l *core.Limits) { l.Tombstones = budget },
		"bytes": func(l *core.Limits) { l.Tombstones, l.Bytes = 10*budget, budget*146 },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFlood(t, limit)
			f.send(f.frame(1, numbered("flag:"))...)
			c, most := f.w.nodes[1].core, 0
			for _, prefix := range []string{"job:", "task:", "lock:"} {
				for range budget / perFrame {
					f.send(f.frame(perFrame, numbered(prefix))...)
					most = max(most, c.Tombstones())
				}
			}
			f.w.run(ms)
			if n := c.Tombstones(); most > budget*9/8 || n > budget*101/100 || n < budget*99/100 || c.Record("flag:1") == nil {
				t.Errorf("the node had up to %d tombstones, has %d, and the flag has %s; want about %d and a tombstone",
					most, n, show(c.Record("flag:1")), budget)
			}
		})
	}
}

// BenchmarkEviction reports the longest step while frames of tombstones fill the budget twice, with a new busy prefix
// the second time.
func BenchmarkEviction(b *testing.B) {
	for _, budget := range []int{131_072, 1 << 20} {
		for _, perFrame := range []int{10, 1000} {
			b.Run(fmt.Sprintf("budget=%d/frame=%d", budget, perFrame), func(b *testing.B) {
				var took []time.Duration
				for b.Loop() {
					f := newFlood(b, func(l *core.Limits) { l.Tombstones = budget })
					for f.seq < 2*uint64(budget) {
						kind := []string{"job", "lock"}[f.seq/uint64(budget)]
						parts := f.frame(perFrame, func(seq uint64) string {
							return fmt.Sprintf("tenant:%016x-%016x:%s:%d", wire.Hash(seq%100), wire.Hash(seq%100, 1), kind, seq)
						})
						began := time.Now()
						f.send(parts...)
						took = append(took, time.Since(began))
					}
				}
				b.ReportMetric(0, "ns/op") // it would include the setup
				b.ReportMetric(slices.Max(took).Seconds()*1e3, "longest-ms")
			})
		}
	}
}
