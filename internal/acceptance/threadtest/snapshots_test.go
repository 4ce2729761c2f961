package threadtest_test

import (
	"fmt"
	"iter"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// A snapshotReader iterates over the numbers in the family.
type snapshotReader struct {
	name string
	all  iter.Seq[int64]
}

// snapshotReaders returns every read that promises a snapshot.
func snapshotReaders(n *grapevine.Node) []snapshotReader {
	keeping := must(family().View(n.Gossip, &gossip.ViewOptions[[]byte]{SkipGone: true, KeepWhenCutOff: true}))
	same := func(b []byte) []byte { return b }
	return []snapshotReader{
		{"Infos", numbersOf(n.Infos("k:"), func(i gossip.Info) []byte { return i.Value })},
		{"ReadFamily", numbersOf(family().ReadFamily(n), func(i gossip.KeyInfo[[]byte]) []byte { return i.Value })},
		{"View.All", numbersOf(viewOf(n).All(), same)},
		{"View.All with KeepWhenCutOff", numbersOf(keeping.All(), same)},
	}
}

func numbersOf[V any](all iter.Seq2[string, V], value func(V) []byte) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for _, v := range all {
			if !yield(dec(value(v))) {
				return
			}
		}
	}
}

// The writer slides a window of keys, or overwrites the keys in turn. Each state then tells how many writes have led to it, and
// that number must lie between the writes that had returned before the read and those that had begun by its end.
func TestListIsSnapshot(t *testing.T) {
	const size = 200
	for _, how := range []string{"slide", "overwrite"} {
		t.Run(how, func(t *testing.T) {
			r, nodes := start(t, 1)
			n := nodes[0]
			for i := range int64(size) {
				r.ok(n.Put(t.Context(), key(i), enc(i), nil))
			}

			var done atomic.Int64
			r.loop(scaled(6000), func(i int64) {
				switch {
				case how == "overwrite":
					r.ok(n.Put(t.Context(), key((i-1)%size), enc(size+i-1), mixed(i)))
				case i%2 == 1:
					r.ok(n.Put(t.Context(), key(size+i/2), enc(size+i/2), mixed(i)))
				default:
					r.ok(n.Delete(t.Context(), key(i/2-1), mixed(i)))
				}
				done.Store(i)
			})

			readers := snapshotReaders(n)
			for range 2 {
				r.loop(scaled(160), func(i int64) {
					reader := readers[int(i)%len(readers)]
					before := done.Load()
					got := slices.Sorted(reader.all)
					after := done.Load()
					count := int64(len(got))
					if count != size && count != size+1 {
						r.want(false, "%s yields %d entries, want %d or one more", reader.name, count, size)
						return
					}

					first, last := got[0], got[count-1]
					writes := first
					if how == "slide" {
						writes = 2*first + count - size
					}
					r.want(last-first+1 == count, "%s yields %d numbers from %d to %d", reader.name, count, first, last)
					r.want(before <= writes && writes <= after+1,
						"%s yields the state after %d writes, want %d to %d", reader.name, writes, before, after+1)
				})
			}
			r.run()
		})
	}
}

// A snapshot joins the queued writes with those that the event loop has published. A versioned write is visible only once it
// has been published. The two keys take turns, so a is b or b+1.
func TestSnapshotJoinsQueuedAndPublishedWrites(t *testing.T) {
	r, nodes := start(t, 1)
	n := nodes[0]
	for i := range int64(100) { // these keys lie between the two, so that a read takes some time to get from one to the other
		r.ok(n.AddInfo(fmt.Sprint("k:a", i), nil, 0))
	}
	r.loop(scaled(1500), func(i int64) {
		r.ok(n.Put(t.Context(), "k:a", enc(i), &gossip.WriteOptions{Version: pastVersion(i)}))
		r.ok(n.AddInfo("k:b", enc(i), 0))
	})
	for range 2 {
		r.loop(scaled(300), func(int64) {
			before := get(n, "k:a")
			all := contents(n)
			after := get(n, "k:a")
			a, b := all["k:a"], all["k:b"]
			r.want(a == b || a == b+1, "Infos yields a = %d and b = %d", a, b)
			r.want(before <= a && a <= after, "Infos yields a = %d, want %d to %d", a, before, after)
			runtime.Gosched()
		})
	}
	r.run()
}

// The reader is delayed at its reading of the clock. Meanwhile the key is refreshed in time, and its first TTL elapses.
func TestSnapshotKeepsKeyThatIsRefreshedInTime(t *testing.T) {
	r, n, clock := startTrapped(t, nil)
	for _, reader := range snapshotReaders(n) {
		r.ok(n.Put(t.Context(), "k:a", enc(1), &gossip.WriteOptions{TTL: 10 * time.Minute}))
		clock.trap.Store(&clockTrap{callers: []string{t.Name()}, before: true, f: func() {
			r.ok(n.Put(t.Context(), "k:a", enc(1), &gossip.WriteOptions{TTL: time.Hour}))
			clock.advance(11 * time.Minute)
		}})
		got := slices.Collect(reader.all)
		r.want(len(got) == 1, "%s yields %v, although the key has never been absent", reader.name, got)
	}
}

// The writer of the entries leaves while the body of the loop runs.
func TestSnapshotIgnoresDepartureDuringIteration(t *testing.T) {
	r, nodes := start(t, 2)
	v := must(family().View(nodes[0].Gossip, &gossip.ViewOptions[[]byte]{SkipGone: true}))
	for i := range int64(3) {
		r.ok(nodes[1].Put(t.Context(), key(i), nil, nil))
	}
	r.eventually("the entries have arrived", func() bool { return len(viewContents(v)) == 3 })

	count := 0
	for range v.All() {
		count++
		if count == 1 {
			r.ok(nodes[1].Shutdown(r.patient()))
			r.eventually("the writer has left", func() bool { return len(viewContents(v)) == 0 })
		}
	}
	r.want(count == 3, "All yields %d entries, want 3", count)
}

// This follows "Replacing a key" in docs/entries.md.
func TestReplacedKeyIsNeverMissingOnAnotherNode(t *testing.T) {
	r, nodes := start(t, 3)
	from, to := nodes[0], nodes[2]
	const others = 2000 // these keys come first, so that a read takes some time to get to the replaced one
	for i := range others {
		r.ok(to.AddInfo(fmt.Sprint("k:-", i), nil, 0))
	}
	r.ok(from.Put(t.Context(), key(0), nil, nil))
	must(to.WaitFor(t.Context(), key(0), nil))
	r.loop(scaled(100), func(i int64) {
		r.ok(from.Put(t.Context(), key(i), nil, nil))
		r.ok(to.WaitRevision(t.Context(), key(i), must(from.Revision(t.Context(), key(i)))))
		r.ok(from.Delete(t.Context(), key(i-1), nil))
	})
	r.loop(scaled(200), func(int64) {
		r.want(len(keysOf(to.Infos("k:"))) > others, "Infos yields neither the old nor the new key")
	})
	r.run()
}

// liveBytes returns the size of the reachable heap.
func liveBytes() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// However an iteration is held up or ends, the node does not keep the values that are replaced afterward.
func TestUnfinishedIterationKeepsNoLaterValue(t *testing.T) {
	const writes, size = 400, 32 << 10
	r, nodes := start(t, 1)
	n := nodes[0]
	r.ok(n.Put(t.Context(), key(0), nil, nil))
	r.ok(n.Put(t.Context(), key(1), nil, nil))

	for _, reader := range snapshotReaders(n) {
		next, stop := iter.Pull(reader.all)
		defer stop()
		next() // this iteration stalls
		for range reader.all {
			break
		}
		func() {
			defer func() { _ = recover() }()
			for range reader.all {
				panic("the body fails")
			}
		}()
	}

	before := liveBytes()
	for i := range int64(writes) {
		r.ok(n.Put(t.Context(), key(0), append(enc(i), make([]byte, size)...), nil))
	}
	kept := (liveBytes() - before) / size
	r.want(kept < writes/4, "the node keeps %d of %d replaced values", kept, writes)
}
