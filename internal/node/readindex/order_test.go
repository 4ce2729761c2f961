package readindex

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
)

// keysOf returns the keys that pick finds for a regular expression.
func keysOf(t *testing.T, r *Index, expr string) []string {
	t.Helper()
	p, err := keymatch.Parse(expr)
	if err != nil {
		t.Fatal(err)
	}
	var keys []string
	for _, rec := range r.Match(0, &p) {
		keys = append(keys, rec.Key())
	}
	return keys
}

// TestRecordsAreFoundByPrefix has keys come and go, many or few between two reads, and reads in order.
func TestRecordsAreFoundByPrefix(t *testing.T) {
	rng := rand.New(rand.NewPCG(7, 8))
	r, there := new(Index), map[string]bool{}
	rounds := 40
	if testing.Short() {
		rounds = 12
	}
	for round := range rounds {
		for range 1 << rng.IntN(12) {
			key := fmt.Sprint(rng.IntN(30), ":", rng.IntN(1000))
			if rng.IntN(5) < 1+round/8%4 { // first more come than go, later it is the other way round
				r.Remove(key)
				delete(there, key)
			} else {
				r.Set(record(key, 1))
				there[key] = true
			}
		}
		n := rng.IntN(30)
		family := fmt.Sprint(n, ":")
		if got, want := r.Within(0, family, family+"1"), keysOf(t, r, "^"+family+"1"); !slices.EqualFunc(got, want,
			func(rec *core.Record, key string) bool { return rec.Key() == key }) {
			t.Fatalf("round %d: Within(%q) returns %d records, want the %d of Match", round, family+"1", len(got), len(want))
		}
		for _, expr := range []string{
			"", fmt.Sprintf("^%d:", n), fmt.Sprintf("^%d:1.*5$", n), fmt.Sprintf("^%d:7$", n), "7$",
		} {
			p, err := keymatch.Parse(expr)
			if err != nil {
				t.Fatal(err)
			}
			var want []string
			for _, key := range slices.Sorted(maps.Keys(there)) {
				if p.Match(key) {
					want = append(want, key)
				}
			}
			if got := keysOf(t, r, expr); !slices.Equal(got, want) {
				t.Fatalf("round %d: %q finds %d keys %.300q, want %d %.300q",
					round, expr, len(got), got, len(want), want)
			}
		}
		for _, s := range r.order.all() {
			if len(s.changes) > 0 {
				continue
			}
			kept := 0
			for _, run := range s.runs {
				kept += len(run.ends)
			}
			for key := range there {
				if strings.HasPrefix(key, s.prefix) {
					kept--
				}
			}
			if kept != 0 {
				t.Fatalf("round %d: the span of %q has %d keys too many", round, s.prefix, kept)
			}
		}
	}
}

// filled returns an index with n keys for each prefix.
func filled(n int, prefixes ...string) *Index {
	r := new(Index)
	for _, prefix := range prefixes {
		for i := range n {
			r.Set(record(fmt.Sprint(prefix, i), 1))
		}
	}
	return r
}

func wantSpans(t *testing.T, r *Index, when string, want ...string) {
	t.Helper()
	var got []string
	for _, s := range r.order.all() {
		got = append(got, s.prefix)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s: the sorted prefixes are %q, want %q", when, got, want)
	}
}

// TestOnlyRepeatedReadsAreSorted checks which keys are kept in order, and that the number of scans is bounded.
func TestOnlyRepeatedReadsAreSorted(t *testing.T) {
	r := filled(1000, "a:", "b:")
	keysOf(t, r, "^a:1")
	wantSpans(t, r, "after one read")
	keysOf(t, r, "^a:1")
	wantSpans(t, r, "after two reads", "a:1")
	_, last := r.Page(0, "a:", "")
	wantSpans(t, r, "after one page", "a:1")
	r.Page(0, "a:", last)
	wantSpans(t, r, "after two pages", "a:")
	for i := range maxScans {
		keysOf(t, r, fmt.Sprint("^b:", i))
	}
	wantSpans(t, r, "after reads of many prefixes", "a:", "b:")
	for i := range maxSpans {
		keysOf(t, r, fmt.Sprint("^c", i, ":1"))
	}
	wantSpans(t, r, "after reads of many first components", "")
	for i := range minPending {
		r.Set(record(fmt.Sprint(i), 1))
		r.Remove(fmt.Sprint(i))
	}
	wantSpans(t, r, "after many changes without a read")
	keysOf(t, r, "^a:1")
	wantSpans(t, r, "after the next read")
}

// TestManyPrefixesAreNotScanned asks about another prefix each time, while keys of another kind come and go.
func TestManyPrefixesAreNotScanned(t *testing.T) {
	for _, n := range []int{10, 1000} {
		r := filled(n, "a:", "b:")
		next := 0
		miss := func() {
			next++
			p := keymatch.Prefix(fmt.Sprint("a:", next, ":"))
			if got := r.Match(0, &p); len(got) != 0 {
				t.Fatalf("%d keys: read %d found %d records, want none", 2*n, next, len(got))
			}
		}
		for range 10 * maxSmallScans {
			miss()
		}
		for i := range 2 * minPending {
			r.Set(record(fmt.Sprint("b:new", i), 1))
			r.Remove(fmt.Sprint("b:new", i))
		}
		wantSpans(t, r, fmt.Sprint("with ", 2*n, " keys"), "a:")
		p := keymatch.Prefix("a:5:")
		if got := testing.AllocsPerRun(100, func() { r.Match(0, &p) }); got != 0 {
			t.Errorf("%d keys: a read without results makes %v allocations, want 0", 2*n, got)
		}
		r.Set(record("a:5:x", 1))
		if got := len(r.Match(0, &p)); got != 1 {
			t.Errorf("%d keys: found %d records after an addition, want 1", 2*n, got)
		}
	}
}

// TestPagesOfAwkwardKeys reads keys that share long prefixes, are prefixes of each other, or differ only in trailing
// zero bytes. The first read of each prefix scans, and the others use a span.
func TestPagesOfAwkwardKeys(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	parts := []string{"\x00", "\x00\x00\x00\x00\x00\x00\x00", "a", "aaaaaaaaa", "\xff"}
	r, there := new(Index), map[string]bool{}
	for range 4000 {
		var key string
		for range 1 + rng.IntN(8) {
			key += parts[rng.IntN(len(parts))]
		}
		r.Set(record(key, 1))
		there[key] = true
	}
	sorted := slices.Sorted(maps.Keys(there))
	for _, prefix := range append(parts, "", "b") {
		for _, start := range []string{"", "a", "aa\x01", sorted[len(sorted)/4], "\xff\xff"} {
			want := slices.DeleteFunc(slices.Clone(sorted), func(key string) bool {
				return key <= start || !strings.HasPrefix(key, prefix)
			})
			r.order = order{}
			for read := range 2 {
				var got []string
				for after, more := start, true; more; more = after != "" {
					var recs []*core.Record
					recs, after = r.Page(0, prefix, after)
					for _, rec := range recs {
						got = append(got, rec.Key())
					}
				}
				if !slices.Equal(got, want) {
					t.Fatalf("read %d of %q after %q: got %d keys %.20q, want %d %.20q",
						read, prefix, start, len(got), got[:min(9, len(got))], len(want), want[:min(9, len(want))])
				}
			}
		}
	}
}

// TestReadInOrderWhileKeysChange has readers find all keys that stay, each once, while others come and go.
func TestReadInOrderWhileKeysChange(t *testing.T) {
	r := new(Index)
	const stay = 50
	for i := range stay {
		r.Set(record(fmt.Sprintf("a:%02d", i), 1))
	}
	var readers sync.WaitGroup
	stop := make(chan struct{})
	for range 3 {
		readers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				keys := keysOf(t, r, "^a:")
				if !slices.IsSorted(keys) || len(slices.Compact(slices.Clone(keys))) != len(keys) {
					t.Errorf("the keys are not in order, or not unique: %q", keys)
					return
				}
				keys = slices.DeleteFunc(keys, func(key string) bool { return strings.HasSuffix(key, "x") })
				if len(keys) != stay {
					t.Errorf("%d of %d keys that stay", len(keys), stay)
					return
				}
			}
		})
	}
	for i := range 100_000 {
		key := fmt.Sprintf("a:%03dx", i%997)
		if i%3 == 2 {
			r.Remove(key)
		} else {
			r.Set(record(key, int64(i)))
		}
		if i%50 == 0 { // a key that goes has another place when it comes back
			r.Remove(key)
			r.Set(record(key, int64(i)))
		}
	}
	close(stop)
	readers.Wait()
}

func BenchmarkOrder(b *testing.B) {
	for _, n := range []int{10_000, 1_000_000} {
		recs := new(Index)
		perm := rand.New(rand.NewPCG(1, 2)).Perm(n)
		for _, i := range perm {
			recs.Set(record(fmt.Sprintf("order:%07d", i), 1))
		}
		p, all := keymatch.Prefix("order:000512"), keymatch.Prefix("order:")
		first := func(name string, read func()) {
			b.Run(fmt.Sprint(name, " among ", n), func(b *testing.B) {
				for b.Loop() {
					recs.order = order{}
					read()
				}
			})
		}
		first("first read of ten matches", func() { recs.Match(0, &p) })
		first("first read of all", func() { recs.Match(0, &all) })
		first("first page", func() { recs.Page(0, "order:", "") })
		first("all pages", func() {
			for _, last := recs.Page(0, "order:", ""); last != ""; {
				_, last = recs.Page(0, "order:", last)
			}
		})
		b.Run(fmt.Sprint("memory of ", n), func(b *testing.B) {
			var with, without runtime.MemStats
			for b.Loop() {
				recs.order = order{}
				runtime.GC()
				runtime.ReadMemStats(&without)
				recs.Match(0, &all)
				recs.Match(0, &all)
				runtime.GC()
				runtime.ReadMemStats(&with)
			}
			b.ReportMetric((float64(with.HeapAlloc)-float64(without.HeapAlloc))/float64(n), "B/key")
			b.ReportMetric(0, "ns/op") // it would include the setup
		})
		b.Run(fmt.Sprint("ten matches among ", n), func(b *testing.B) {
			for b.Loop() {
				if len(recs.Match(0, &p)) != 10 {
					b.Fatal("wrong")
				}
			}
		})
		b.Run(fmt.Sprint("ten matches after a change among ", n), func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				recs.Set(record(fmt.Sprintf("order:%07d", i*7919%n+n), 1))
				if len(recs.Match(0, &p)) != 10 {
					b.Fatal("wrong")
				}
			}
		})
	}
}

// BenchmarkManyPrefixes reads another prefix each time. Half of the keys are of another kind.
func BenchmarkManyPrefixes(b *testing.B) {
	prefixes := make([]keymatch.Pattern, 1<<16)
	for i := range prefixes {
		prefixes[i] = keymatch.Prefix(fmt.Sprint("a:", i*7919%1_000_000, ":"))
	}
	for _, n := range []int{100, 100_000} {
		r := filled(n/2, "a:", "b:")
		var own, other [4096]*core.Record
		for i := range own {
			own[i], other[i] = record(fmt.Sprint("a:new", i), 1), record(fmt.Sprint("b:new", i), 1)
		}
		read := func(i int) { r.Match(0, &prefixes[i%len(prefixes)]) }
		write := func(rec *core.Record) { r.Set(rec); r.Remove(rec.Key()) }
		run := func(name string, op func(i int)) {
			b.Run(fmt.Sprint(name, " among ", n), func(b *testing.B) {
				for i := range 2 * maxSmallScans {
					read(i)
				}
				for i := 0; b.Loop(); i++ {
					op(i)
				}
			})
		}
		run("read", read)
		run("read after a write of another kind", func(i int) { write(other[i%len(other)]); read(i) })
		for kind, recs := range [][]*core.Record{own[:], other[:]} {
			run([]string{"write", "write of another kind"}[kind], func(i int) {
				write(recs[i%len(recs)])
				if i%256 == 0 { // Without reads, the span would be discarded.
					read(i)
				}
			})
		}
	}
}

func TestUnusedOrderIsDropped(t *testing.T) {
	r := new(Index)
	for i := range 1000 {
		r.Set(record(fmt.Sprint(i%2, ":", i), 1))
	}
	for _, expr := range []string{"^0:", "^0:", "^1:", "^1:"} {
		keysOf(t, r, expr)
	}
	r.Shrink()
	keysOf(t, r, "^0:")
	r.Shrink()
	if r.order.covering("0:") == nil || r.order.covering("1:") != nil {
		t.Errorf("there are %d spans, want only that of the prefix that is still read", len(r.order.all()))
	}
	if got := len(keysOf(t, r, "^1:")); got != 500 {
		t.Errorf("found %d keys, want 500", got)
	}
}
