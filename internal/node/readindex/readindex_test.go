package readindex

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func TestRecordsBehaveLikeMap(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	r, want := new(Index), map[string]*core.Record{}
	for range 100_000 {
		key := fmt.Sprint(rng.IntN(1 + rng.IntN(5000)))
		if rng.IntN(3) == 0 {
			r.Remove(key)
			delete(want, key)
		} else {
			rec := record(key, rng.Int64())
			r.Set(rec)
			want[key] = rec
		}
		key = fmt.Sprint(rng.IntN(5000))
		if got := r.Get(key); got != want[key] {
			t.Fatalf("get(%q) = %v, want %v", key, got, want[key])
		}
	}
	n := 0
	r.Each(func(rec *core.Record) {
		n++
		if want[rec.Key()] != rec {
			t.Errorf("each yields %q, which was removed", rec.Key())
		}
	})
	if n != len(want) {
		t.Errorf("each yields %d records, want %d", n, len(want))
	}
	if r.Get("") != nil {
		t.Error("each yields a record without a key")
	}
	slots := 0
	for i := range r.shards {
		slots += len(r.shards[i].table.Load().recs)
	}
	if slots > 8*len(want)+shards*minSlots {
		t.Errorf("%d records take %d slots", len(want), slots)
	}
}

func TestRecordsFindKeyWhileTableGrows(t *testing.T) {
	r := new(Index)
	r.Set(record("here", 0))
	var readers sync.WaitGroup
	stop := make(chan struct{})
	for range 4 {
		readers.Go(func() {
			for last := int64(0); ; {
				select {
				case <-stop:
					return
				default:
				}
				rec := r.Get("here")
				if rec == nil || rec.Stamp().Wall < last {
					t.Errorf("get = %v after %d", rec, last)
					return
				}
				last = rec.Stamp().Wall
				if rec := r.Get("never"); rec != nil {
					t.Errorf("get of an unknown key = %v", rec)
					return
				}
			}
		})
	}
	for i := range int64(50_000) {
		r.Set(record("here", i))
		r.Set(record(fmt.Sprint(i), i))
		if i >= 100 {
			r.Remove(fmt.Sprint(i - 100))
		}
	}
	close(stop)
	readers.Wait()
}

func record(key string, wall int64) *core.Record {
	return core.NewRecord(wire.Body{Node: 1, Seq: 1, Stamp: wire.Stamp{Wall: wall}}.With(key, ""))
}

func TestGrowAvoidsRebuilds(t *testing.T) {
	const n = 2 * shards * smallShard
	x, first := new(Index), record("first", 1)
	x.Set(first)
	x.Grow(n)
	grown := x.shards[0].table.Load()
	for i := range n {
		x.Set(record(fmt.Sprint(i), 1))
	}
	if x.shards[0].table.Load() != grown {
		t.Errorf("a shard was rebuilt within the %d records that Grow has made room for", n)
	}
	if got := x.Get("first"); got != first {
		t.Errorf("Get of a record from before Grow = %v, want %v", got, first)
	}
}
