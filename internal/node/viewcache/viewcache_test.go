package viewcache

import (
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// record returns a new record. Its value is the key and the version, so no two keys have the same value.
func record(key, version int) *core.Record {
	name := strconv.Itoa(key)
	return core.NewRecord(wire.Body{}.With(name, name+"/"+strconv.Itoa(version)))
}

// read checks the results of c.Value for rec, and reports whether rec was decoded. Version 0 cannot be decoded.
func read(t *testing.T, c *Cache[string], rec *core.Record, current *readindex.Index) (isDecoded bool) {
	t.Helper()
	want := rec.Value()
	wantOK := want != rec.Key()+"/0"
	got, ok := c.Value(rec, nil, current, func() (string, bool) {
		isDecoded = true
		return want, wantOK
	})
	if got != want || ok != wantOK {
		t.Errorf("Value(%q) = %q, %t, want %q, %t", rec.Key(), got, ok, want, wantOK)
	}
	return isDecoded
}

// TestCacheMatchesMap writes, refreshes, removes and reads random keys. A map of the records that were read last says
// when the cache must decode a record, and when it must not.
func TestCacheMatchesMap(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 1))
		var cache Cache[string]
		current := new(readindex.Index)
		lastRead := map[string]*core.Record{}

		for step := range 4000 {
			next := record(rng.IntN(1+step/8), rng.IntN(3))
			key := next.Key()
			rec, last := current.Get(key), lastRead[key]
			switch choice := rng.IntN(8); {
			case choice == 0:
				current.Remove(key)
				continue
			case choice < 3 || rec == nil:
				current.Set(next)
				rec = next
			}

			table := cache.table.Load()
			want := last == nil || last.Value() != rec.Value()
			if got := read(t, &cache, rec, current); got != want {
				t.Fatalf("seed %d, step %d: key %s was decoded: %t, want %t", seed, step, key, got, want)
			}

			lastRead[key] = rec
			if cache.table.Load() != table {
				for key, rec := range lastRead {
					if current.Get(key) != rec {
						delete(lastRead, key)
					}
				}
			}
		}
	}
}

// TestChurnDoesNotGrowCache reads many keys, of which only the latest hundred exist at any time.
func TestChurnDoesNotGrowCache(t *testing.T) {
	const keys, live = 20_000, 100
	var cache Cache[string]
	current := new(readindex.Index)
	rebuilds := 0
	for i := range keys {
		rec := record(i, 1)
		current.Set(rec)
		current.Remove(strconv.Itoa(i - live))

		before := cache.table.Load()
		read(t, &cache, rec, current)
		after := cache.table.Load()
		if after != before {
			rebuilds++
		}
		if len(after.slots) > 4*live {
			t.Fatalf("after %d keys, the cache has %d slots, want at most %d", i, len(after.slots), 4*live)
		}
	}
	if rebuilds > keys/live {
		t.Errorf("the table was rebuilt %d times, want at most %d", rebuilds, keys/live)
	}
}

// TestHintAnswersOnlyForItsRecord also checks that the hints do not keep the values that the table has dropped.
func TestHintAnswersOnlyForItsRecord(t *testing.T) {
	var cache Cache[string]
	current := new(readindex.Index)
	rec := record(0, 1)
	read(t, &cache, rec, current)

	hint := &cache.Hints(1)[0]
	cache.Value(rec, hint, current, nil)
	if got := cache.Hints(1)[0].Value(rec); got == nil || *got != rec.Value() {
		t.Errorf("the next scan does not find the value %q in its hint", rec.Value())
	}
	bad := record(0, 0)
	for _, other := range []*core.Record{bad, record(1, 1)} {
		if got := hint.Value(other); got != nil {
			t.Errorf("the hint answers %q for another record", *got)
		}
	}
	cache.Value(bad, hint, current, func() (string, bool) { return "", false })
	if hint.Value(bad) != nil {
		t.Error("the hint has a value for a record that cannot be decoded")
	}

	for key := range 2 * minRoom {
		read(t, &cache, record(key, 1), current)
	}
	if cache.Hints(1)[0].item.Load() != nil {
		t.Error("a hint keeps a value after the table has been rebuilt")
	}
}

// TestConcurrentReaders reads the same keys from several goroutines while their records change and the table grows.
// Some readers bring records that are already out of date.
func TestConcurrentReaders(t *testing.T) {
	const keys = 5000
	var cache Cache[string]
	current := new(readindex.Index)

	var wg sync.WaitGroup
	wg.Go(func() {
		for i := range 3 * keys {
			current.Set(record(i%keys, i/keys))
		}
	})
	for reader := range 4 {
		wg.Go(func() {
			for i := range keys {
				read(t, &cache, record(i, reader%2), current)
				if rec := current.Get(strconv.Itoa(i)); rec != nil {
					read(t, &cache, rec, current)
				}
			}
		})
	}
	wg.Wait()

	current.Each(func(rec *core.Record) { read(t, &cache, rec, current) })
	current.Each(func(rec *core.Record) {
		if read(t, &cache, rec, current) {
			t.Errorf("key %s was decoded again", rec.Key())
		}
	})

	used := 0
	table := cache.table.Load()
	for i := range table.slots {
		if table.slots[i].Load() != nil {
			used++
		}
	}
	if used != keys {
		t.Errorf("%d slots are in use, want one for each of %d keys", used, keys)
	}
}

// TestKeysWithSameHash reads two keys whose hashes collide, as some do in a View of 100,000 keys. If they shared a slot,
// each read would evict the other key's value and decode its own again.
func TestKeysWithSameHash(t *testing.T) {
	// The hash has a random seed, so the keys cannot be constants. The search takes about 80,000 steps.
	var keys []string
	byHash := make(map[uint32]string)
	for i := 0; keys == nil; i++ {
		key := strconv.Itoa(i)
		hash := uint32(wire.HashKey(key))
		if other, ok := byHash[hash]; ok {
			keys = []string{other, key}
		}
		byHash[hash] = key
	}

	var cache Cache[string]
	current := new(readindex.Index)
	for _, key := range keys {
		current.Set(core.NewRecord(wire.Body{}.With(key, key)))
	}
	decodes := 0
	for _, key := range append(keys, keys...) {
		got, _ := cache.Value(current.Get(key), nil, current, func() (string, bool) {
			decodes++
			return key, true
		})
		if got != key {
			t.Errorf("Value(%q) = %q, want %q", key, got, key)
		}
	}
	if decodes != len(keys) {
		t.Errorf("two reads each of the keys %q decode %d times, want %d", keys, decodes, len(keys))
	}
}
