package core_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// withBudgets returns a cluster in which node i has budgets[i-1] as its Limits.Tombstones.
func withBudgets(budgets ...int) *world { return withProtection(nil, budgets...) }

// withProtection is like withBudgets, and node i has protected[i] as its ProtectDeletions.
func withProtection(protected map[uint64][]string, budgets ...int) *world {
	w := newWorld(len(budgets), func(c *core.Config) {
		c.Limits.Tombstones, c.ProtectDeletions = budgets[max(c.Node, 1)-1], protected[c.Node]
	})
	w.hiddenCaps = wire.CapFragments // so that tests can inspect whole frames
	w.assemble(len(budgets), 0)
	return w
}

// deliverTombstones gives node i the tombstones of n keys with the given prefix, from a writer that then crashes. They are
// out of order unless isComplete is true.
func deliverTombstones(t *testing.T, w *world, i int, writer uint64, prefix string, n int, isComplete bool) {
	p, o := w.admitted(t, 50+writer, i, wire.Ring), core.Origin{Node: writer, Incarnation: 1}
	var parts []part
	for i := range n {
		seq := 2 + uint64(i)
		if parts = append(parts, tombstone(o, seq, fmt.Sprint(prefix, seq), w.now+int64(seq), 24*hour)); len(parts) > n/100 || i == n-1 {
			p.send(frame(parts...))
			w.run(ms)
			parts = nil
		}
	}
	if isComplete {
		p.send(frame(claim(o, 0, uint64(n)+1)))
	}
	w.run(second)
	p.close()
}

// recordsSent runs w for d nanoseconds, and returns the number of the application's records that the nodes receive.
func recordsSent(w *world, d int64) (n int) {
	w.watch = func(_ int, in core.Input, _ *core.Outputs) {
		for i := 0; in.Kind == core.InFrame && i < len(in.Frame.Infos); i++ {
			if !syskeys.IsReserved(in.Frame.Infos[i].Key()) {
				n++
			}
		}
	}
	w.run(d)
	w.watch = nil
	return n
}

// loseFramesIf makes the network lose the frames for which isLost returns true, until w.watch is reset.
func loseFramesIf(w *world, isLost func(*wire.Frame) bool) {
	w.watch = func(_ int, _ core.Input, out *core.Outputs) {
		for i, s := range out.Sends {
			if f, err := decode(s.Frame); err == nil && f.Hello == nil && isLost(f) {
				out.Sends[i].Frame = []byte{} // keeps the link up
			}
		}
	}
}

// Nodes evict independently, so their digests differ for a day. Each row needs at least one rule to keep the nodes from
// sending each other records after every exchange of high-water marks.
func TestIdleClusterResendsNothingAfterEvictions(t *testing.T) {
	outOfOrder := func(t *testing.T, w *world) { deliverTombstones(t, w, 1, 100, "k:", 100, false) }
	// The smaller nodes evict every record of the first writer, which then leaves their digests.
	pastRun := func(t *testing.T, w *world) {
		deliverTombstones(t, w, 1, 100, "k:a", 100, true)
		deliverTombstones(t, w, 1, 101, "k:b", 100, true)
	}
	for name, play := range map[string]func(*testing.T, *world){"out of order": outOfOrder, "past run": pastRun} {
		for _, budgets := range shortrun.Rows(3, [][]int{{1000, 1000, 1000}, {20, 20, 20}, {1000, 20, 20}, {1000, 1000, 20}, {20, 1000}, {1000, 20}, {30, 20, 20}}) {
			t.Run(fmt.Sprint(name, budgets), func(t *testing.T) {
				w := withBudgets(budgets...)
				play(t, w)
				w.run(300 * second)
				if n := recordsSent(w, 500*second); n > 0 {
					t.Errorf("the idle nodes sent %d records, want none", n)
				}
				w.wantValid(t)
			})
		}
	}
}

// Nodes with different settings retain different tombstones, and even those of different origins.
func TestIdleClusterResendsNothingWithProtectedDeletions(t *testing.T) {
	for _, protected := range []map[uint64][]string{{1: {"k:a"}}, {3: {"k:a"}}, {1: {"k:a"}, 2: {"k:b"}}, {1: {"k:a"}, 2: {"k:a"}, 3: {"k:a"}}} {
		for _, isComplete := range []bool{false, true} {
			t.Run(fmt.Sprint(protected, isComplete), func(t *testing.T) {
				w := withProtection(protected, 40, 40, 40)
				for i, prefix := range []string{"k:a", "k:b", "k:c"} {
					deliverTombstones(t, w, 1, 100+uint64(i), prefix, []int{20, 20, 100}[i], isComplete)
				}
				w.run(300 * second)
				if n := recordsSent(w, 500*second); n > 0 {
					t.Errorf("the idle nodes sent %d records, want none", n)
				}
				for i := 1; i <= 3 && isComplete; i++ {
					if got, want := w.nodes[i].core.Record("k:a2") != nil, slices.Contains(protected[uint64(i)], "k:a"); got != want {
						t.Errorf("node %d has the oldest tombstone: %t, want %t", i, got, want)
					}
				}
				w.wantValid(t)
			})
		}
	}
}

// A frame with out-of-order tombstones is repeated until it arrives, and no longer.
func TestLostOutOfOrderTombstonesAreResent(t *testing.T) {
	for _, losses := range []int{1, 5} {
		w := withBudgets(20, 1000)
		deliverTombstones(t, w, 2, 100, "job:", 100, false)
		w.add(2, "flag", "on", hour)
		w.run(300 * second)
		lost := 0
		loseFramesIf(w, func(f *wire.Frame) bool {
			if lost == losses || !slices.ContainsFunc(f.Infos, func(in wire.Info) bool { return in.Key() == "flag" }) {
				return false
			}
			lost++
			return true
		})
		p := w.admitted(t, 50, 1, wire.Chord)
		p.send(frame(tombstone(core.Origin{Node: 100, Incarnation: 1}, 200, "flag", w.now, 24*hour)))
		p.close()
		w.run(300 * second)
		if r := w.nodes[2].core.Record("flag"); lost != losses || live(r) != nil {
			t.Errorf("after %d of %d losses, the peer holds %s, want a tombstone", lost, losses, show(r))
		}
		if n := recordsSent(w, 300*second); n > 0 {
			t.Errorf("after %d losses, the idle nodes sent %d records, want none", losses, n)
		}
	}
}

// The tombstones take more frames than a node may ask its peer to confirm at a time.
func TestManyOutOfOrderTombstonesAreConfirmed(t *testing.T) {
	const n = 3000
	w := newWorld(2, func(c *core.Config) { c.Limits.Frame, c.Limits.Tombstones = 8<<10, []int{0, 2 * n, n - 1}[c.Node] })
	w.assemble(2, 0)
	most := 0
	w.watch = func(i int, _ core.Input, _ *core.Outputs) {
		_, pings := w.nodes[2].core.Queued(w.linkOf(2, 1))
		most = max(most, pings)
	}
	deliverTombstones(t, w, 1, 100, "k:", n, false)
	w.run(300 * second)
	if got := w.nodes[2].core.Tombstones(); got != n-1 || most >= 16 {
		t.Errorf("the peer has %d tombstones and queued up to %d pings, want %d and fewer than the 16 at which "+
			"it drops responses", got, most, n-1)
	}
	if n := recordsSent(w, 300*second); n > 0 {
		t.Errorf("the idle nodes sent %d records, want none", n)
	}
}

// Writers crash during their deletions, frames are lost, and nodes with random budgets restart.
func TestRandomEvictionsEndQuiet(t *testing.T) {
	seeds := []uint64{164} // without store.MayHaveEvicted, tombstones circle among the nodes
	for seed := range shortrun.Size[uint64](15, 0) {
		seeds = append(seeds, seed)
	}
	for _, seed := range seeds {
		r := rand.New(rand.NewPCG(seed, 0))
		budgets := make([]int, 2+r.IntN(7))
		for i := range budgets {
			budgets[i] = []int{5, 20, 20, 50, 1000}[r.IntN(5)]
		}
		w := withBudgets(budgets...)
		loss := r.IntN(3) * 10
		loseFramesIf(w, func(f *wire.Frame) bool { return len(f.Infos) > 0 && r.IntN(100) < loss })
		for writer := range uint64(2 + r.IntN(5)) {
			i := 1 + r.IntN(len(budgets))
			prefix := fmt.Sprint([]string{"job:", "flag:"}[r.IntN(2)], writer, "-")
			deliverTombstones(t, w, i, 100+writer, prefix, 1+r.IntN(100), r.IntN(3) == 0)
			w.run(r.Int64N(90 * second))
			if i > 1 && r.IntN(3) == 0 {
				w.crash(i)
				w.start(i)
				w.describe(i)
				w.run(second)
			}
		}
		w.watch = nil
		w.run(600 * second)
		if n := recordsSent(w, 600*second); n > 0 {
			t.Errorf("seed %d, budgets %v: the idle nodes sent %d records, want none", seed, budgets, n)
		}
	}
}

// A node with a small budget for expired records keeps the last one of a past run, so that the digests stay equal and the
// nodes exchange no version vectors.
func TestLastExpiredRecordOfAnOriginIsNotEvicted(t *testing.T) {
	w := linkedPair(func(c *core.Config) { c.Limits.Infos = []int{0, 1000, 20}[c.Node] })
	p, o := w.admitted(t, 50, 1, wire.Ring), core.Origin{Node: 100, Incarnation: 1}
	p.send(frame(info(o, 1, "past", "v", 1, second), claim(o, 0, 1)))
	p.close()
	for i := range 50 {
		w.add(1, fmt.Sprint("k", i), "v", second)
		w.run(second)
	}
	if c := w.nodes[2].core; c.Record("k0") != nil || c.Digest() != w.nodes[1].core.Digest() {
		t.Errorf("the small node holds %s and %s, and has the digest %x; want only the second, and %x",
			show(c.Record("k0")), show(c.Record("past")), c.Digest(), w.nodes[1].core.Digest())
	}
}
