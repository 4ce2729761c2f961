package gossip_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// numbers returns a family of decimal numbers. Decoding one does not allocate.
func numbers() gossip.Key[int] {
	return gossip.NewKey("n", gossip.Codec[int]{
		Encode: func(n int) ([]byte, error) { return []byte(strconv.Itoa(n)), nil },
		Decode: func(b []byte) (n int, err error) {
			for _, digit := range b {
				if digit < '0' || digit > '9' {
					return 0, strconv.ErrSyntax
				}
				n = 10*n + int(digit-'0')
			}
			return n, nil
		},
	}, nil)
}

// A scan allocates once. The first scan after a change also pays for that change.
func TestViewAllAllocations(t *testing.T) {
	const entries, rounds = 200, 20
	const perValue = 2 // the copy that the codec gets, and the item of the cache
	const perKey = 10  // a new run of sorted keys
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, family := nodetest.Start(t, nodetest.Config(net, 1)), numbers()
		view, err := family.View(g, nil)
		nodetest.Must(t, err)
		put := func(i, value int) { nodetest.Must(t, family.For(strconv.Itoa(i)).Put(t.Context(), g, value, nil)) }
		scan := func() (allocs uint64) {
			synctest.Wait()
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			count := 0
			for range view.All() {
				count++
			}
			runtime.ReadMemStats(&after)
			if count != entries {
				t.Fatalf("All yields %d entries, want %d", count, entries)
			}
			return after.Mallocs - before.Mallocs
		}
		for i := range entries {
			put(i, 0)
		}
		scan()
		scan()

		for _, tt := range []struct {
			name   string
			change func(round int)
			want   uint64
		}{
			{"no change", func(int) {}, 1},
			{"a change of another family", func(i int) { nodetest.Must(t, g.Put(t.Context(), fmt.Sprint("other:", i), nil, nil)) }, 1},
			{"two new values", func(i int) { put(i, 1); put(100+i, 1) }, 1 + 2*perValue},
			{"a replaced key", func(i int) {
				nodetest.MustDelete(t, g, fmt.Sprint("n:", 50+i))
				put(entries+i, 1)
			}, 1 + perValue + 2*perKey},
		} {
			var allocs []uint64
			for i := range rounds {
				tt.change(i)
				allocs = append(allocs, scan())
			}
			slices.Sort(allocs) // the runtime's own goroutines allocate now and then
			if got := allocs[rounds/2]; got > tt.want {
				t.Errorf("after %s, a scan makes %d allocations, want at most %d", tt.name, got, tt.want)
			}
		}
	})
}

// A scan remembers values by their positions, which shift when keys come, go or expire, and when writes are queued.
func TestViewAllMatchesMap(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, family, rng := nodetest.Start(t, nodetest.Config(net, 1)), numbers(), rand.New(rand.NewPCG(1, 2))
		view, err := family.View(g, nil)
		nodetest.Must(t, err)
		type entry struct {
			value   int
			expires time.Time
		}
		want := make(map[string]entry)
		for step := range 400 {
			for range 1 << rng.IntN(5) {
				suffix := strconv.Itoa(rng.IntN(400))
				opts := &gossip.WriteOptions{NoWait: rng.IntN(2) == 0}
				delete(want, suffix)
				switch rng.IntN(8) {
				case 0:
					nodetest.Must(t, family.For(suffix).Remove(t.Context(), g, opts))
				case 1:
					nodetest.Must(t, g.Put(t.Context(), "n:"+suffix, []byte("no number"), opts))
				default:
					opts.TTL = time.Duration(1+rng.IntN(200))*10*time.Millisecond - time.Millisecond
					want[suffix] = entry{step / 50, time.Now().Add(opts.TTL)}
					nodetest.Must(t, family.For(suffix).Put(t.Context(), g, step/50, opts))
				}
			}

			maps.DeleteFunc(want, func(_ string, e entry) bool { return time.Until(e.expires) <= 0 })
			suffixes := slices.Sorted(maps.Keys(want))
			for suffix, value := range view.All() {
				if len(suffixes) == 0 || suffix != suffixes[0] || value != want[suffix].value {
					t.Fatalf("step %d: All yields %s=%d, want the first of %.3q with its value", step, suffix, value, suffixes)
				}
				suffixes = suffixes[1:]
			}
			if len(suffixes) > 0 {
				t.Fatalf("step %d: All omits %q", step, suffixes)
			}
			synctest.Sleep(10 * time.Millisecond)
		}
	})
}
