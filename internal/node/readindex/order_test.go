package readindex

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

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
		kept := 0
		for _, run := range r.order.runs {
			kept += len(run)
		}
		if kept != len(there) {
			t.Fatalf("round %d: %d keys are in order, want %d", round, kept, len(there))
		}
	}
}

// TestOrderCostsNothingUnread checks that the loop keeps no order where far more keys change than are read.
func TestOrderCostsNothingUnread(t *testing.T) {
	r := new(Index)
	r.Set(record("k", 1))
	if got := keysOf(t, r, "^k"); len(got) != 1 {
		t.Fatalf("%d keys, want 1", len(got))
	}
	for i := range 10 * minPending {
		r.Set(record(fmt.Sprint(i), 1))
		r.Remove(fmt.Sprint(i))
	}
	if r.order.maintained.Load() || r.order.changes != nil || r.order.runs != nil {
		t.Error("after many changes and no read, the records are still kept in order")
	}
	if got := keysOf(t, r, "^k"); len(got) != 1 || !r.order.maintained.Load() {
		t.Errorf("%d keys, want 1, and the order kept from now on", len(got))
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
		b.Run(fmt.Sprint("first read of ", n), func(b *testing.B) {
			for b.Loop() {
				recs.order.maintained.Store(false)
				recs.order.read(recs, "none", "", 1)
			}
		})
		p := keymatch.Prefix("order:000512")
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
