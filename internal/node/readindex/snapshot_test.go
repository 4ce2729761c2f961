package readindex

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"weak"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func liveRecord(key string) *core.Record {
	return core.NewRecord(wire.Body{State: wire.Live}.With(key, "value"))
}

// Reads overlap each other and the changes in random ways.
func TestMatchAtReturnsMarkedState(t *testing.T) {
	type read struct {
		at   Moment
		want []*core.Record
	}
	rng := rand.New(rand.NewPCG(1, 2))
	x := new(Index)
	state := make(map[string]*core.Record)
	var reads []read
	for step := range 10_000 {
		key := fmt.Sprint(rng.IntN(2), ":", rng.IntN(200))
		switch n := rng.IntN(40); {
		case n == 0:
			r := read{at: x.Mark()}
			for _, key := range slices.Sorted(maps.Keys(state)) {
				if strings.HasPrefix(key, "0:") {
					r.want = append(r.want, state[key])
				}
			}
			reads = append(reads, r)
		case n == 1 && len(reads) > 0:
			i := rng.IntN(len(reads))
			if got := x.MatchAt(reads[i].at, "0:"); !slices.Equal(got, reads[i].want) {
				t.Fatalf("step %d: MatchAt returns %d records, which are not the %d of its moment", step, len(got), len(reads[i].want))
			}
			reads = slices.Delete(reads, i, i+1)
		case n < 15:
			x.Remove(key)
			delete(state, key)
		default:
			state[key] = liveRecord(key)
			x.Set(state[key])
		}
	}
}

// A reader that was delayed may use a run and its places long after the index has changed.
func TestPlacesNeverFindAnotherKey(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	x := filled(runSize, "k:")
	var keys []string
	for _, rec := range x.records("k:", "k:") {
		keys = append(keys, rec.Key())
	}
	runs := newRuns(keys)
	for step := range 2000 {
		for range 4 {
			key := fmt.Sprint("k:", rng.IntN(4*runSize))
			if rng.IntN(2) == 0 {
				x.Remove(key)
			} else {
				x.Set(liveRecord(key))
			}
		}
		var want []*core.Record
		for _, key := range keys {
			if rec := x.Get(key); rec != nil {
				want = append(want, rec)
			}
		}
		if got := recordsOf(x, runs, query{"k:", "k:", unlimited}); !slices.Equal(got, want) {
			t.Fatalf("step %d: the places give %d records, which are not the %d of their keys", step, len(got), len(want))
		}
	}
}

// The writer has stored a new key in the table, but has not added it to the sorted keys yet.
func TestKeyIsListedAsSoonAsGetFindsIt(t *testing.T) {
	x := new(Index)
	for i := range 2 * smallIndex {
		x.Set(liveRecord(fmt.Sprint("k:", i)))
	}
	for range 3 {
		x.Within(math.MinInt64, "k:", "k:")
	}
	spans := x.order.spans.Swap(nil) // so that Set does not note the key
	rec := liveRecord("k:new")
	x.Set(rec)
	x.order.spans.Store(spans)
	x.changing.Store(rec)

	page, _ := x.Page(math.MinInt64, "k:n", "")
	for name, got := range map[string][]*core.Record{
		"MatchAt": x.MatchAt(x.Mark(), "k:n"),
		"Within":  x.Within(math.MinInt64, "k:", "k:n"),
		"Page":    page,
	} {
		if !slices.Equal(got, []*core.Record{rec}) {
			t.Errorf("%s returns %d records, want the new one", name, len(got))
		}
	}
}

// There is never a moment without a read, but the Index keeps only what the reads in progress need.
func TestOverlappingReadsKeepFewRecords(t *testing.T) {
	const reads, writesPerRead = 100, 10
	x := new(Index)
	var written []weak.Pointer[core.Record]
	countKept := func() (n int) {
		runtime.GC()
		for _, p := range written {
			if p.Value() != nil {
				n++
			}
		}
		return n
	}

	at := x.Mark()
	for range reads {
		next := x.Mark()
		x.MatchAt(at, "k")
		at = next
		for range writesPerRead {
			rec := liveRecord("k")
			written = append(written, weak.Make(rec))
			x.Set(rec)
		}
	}
	if got, most := countKept(), 2*writesPerRead+1; got > most {
		t.Errorf("%d records are kept during a read, want at most %d", got, most)
	}

	x.MatchAt(at, "k")
	if got := countKept(); got != 1 {
		t.Errorf("%d records are kept after the reads, want 1", got)
	}
	runtime.KeepAlive(x)
}
