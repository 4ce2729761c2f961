package readindex

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
)

// progress returns the number of keys in the parts of s plus twice the number in its runs, so each stage adds one per key.
func progress(s *span) (n int) {
	for i := range s.parts {
		if part := s.parts[i].Load(); part != nil {
			for _, r := range *part {
				n += len(r.ends)
			}
		}
	}
	for _, r := range s.runs {
		n += 2 * len(r.ends)
	}
	return n
}

// TestReadersShareTheSorting checks that a small read does a bounded amount of sorting, and that the work gets finished.
func TestReadersShareTheSorting(t *testing.T) {
	const n = 4 * readerShare
	x := filled(n, "a:")
	s := x.order.spanFor("a:", n)
	for s == nil {
		s = x.order.spanFor("a:", n)
	}
	read := func() {
		t.Helper()
		if p := keymatch.Prefix("a:4321"); len(x.Match(0, &p)) != 11 {
			t.Fatalf("a read found %d records, want 11", len(x.Match(0, &p)))
		}
	}
	for reads := 0; !s.isCurrent.Load(); reads++ {
		before := progress(s)
		read()
		if got, most := progress(s)-before, readerShare+(2+shards/sortCost)*n/shards; got > most || reads > 10 {
			t.Fatalf("read %d sorted %d keys, want at most %d keys and 10 reads", reads, got, most)
		}
	}
	const share = readerShare / changeCost
	for i := range 3 * share {
		x.Set(record(fmt.Sprint("a:new", i), 1))
	}
	for want := 2 * share; want >= 0; want -= share {
		read()
		if len(s.changes) != want {
			t.Fatalf("%d changes are pending after a read, want %d", len(s.changes), want)
		}
	}
}

// TestReadsDoNotWaitForOtherReaders stops the work on a span at many points, as if the reader who does it had been
// descheduled, and compares the results of another reader with a sorted list.
func TestReadsDoNotWaitForOtherReaders(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	x, s := new(Index), &span{prefix: "a:"}
	var there []string
	change := func() {
		key := fmt.Sprint("a:", rng.IntN(9000))
		if i, ok := slices.BinarySearch(there, key); ok {
			x.Remove(key)
			there = slices.Delete(there, i, i+1)
		} else {
			x.Set(record(key, 1))
			there = slices.Insert(there, i, key)
		}
	}
	for range 6000 {
		change()
	}
	x.order.spans.Store(&[]*span{s})
	s.claimed.Store(shards) // by the stopped readers
	for step := 0; !s.isCurrent.Load(); step++ {
		if step > 200 {
			t.Fatalf("the span is not current after %d steps", step)
		}
		for range 20 {
			change()
		}
		if step < shards {
			s.sortShard(x, step)
		} else {
			s.advance(x, 400)
		}
		s.merging.Lock()
		for _, prefix := range []string{"a:", fmt.Sprint("a:", rng.IntN(10)), fmt.Sprint("a:", rng.IntN(900))} {
			start := there[rng.IntN(len(there))][:2+rng.IntN(2)]
			want := slices.DeleteFunc(slices.Clone(there), func(key string) bool { return key <= start || !strings.HasPrefix(key, prefix) })
			var got []string
			for after, more := start, true; more; more = after != "" {
				var recs []*core.Record
				recs, after = x.Page(0, prefix, after)
				for _, rec := range recs {
					got = append(got, rec.Key())
				}
			}
			if !slices.Equal(got, want) {
				t.Fatalf("step %d: the pages of %q after %q have %d keys, want %d", step, prefix, start, len(got), len(want))
			}
		}
		s.merging.Unlock()
	}
}

// BenchmarkFirstReads reads different prefixes of ten keys each, until their family is sorted.
func BenchmarkFirstReads(b *testing.B) {
	const n = 1_000_000
	x := new(Index)
	for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(n) {
		x.Set(record(fmt.Sprintf("order:%07d", i), 1))
	}
	var longest time.Duration
	reads := 0
	for b.Loop() {
		x.order = order{}
		for s := (*span)(nil); s == nil || !s.isCurrent.Load(); s = x.order.covering("order:") {
			p, began := keymatch.Prefix(fmt.Sprintf("order:%06d", reads*7919%(n/10))), time.Now()
			if got := len(x.Match(0, &p)); got != 10 {
				b.Fatalf("found %d records, want 10", got)
			}
			longest, reads = max(longest, time.Since(began)), reads+1
		}
	}
	b.ReportMetric(longest.Seconds()*1e3, "longest-ms")
	b.ReportMetric(float64(reads)/float64(b.N), "reads/op")
}
