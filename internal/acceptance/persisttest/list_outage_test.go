package persisttest

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// After a repeated write, nothing is confirmed while List fails. Each change must still be stored, and only once.
func TestListOutageDoesNotMultiplyWrites(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		store := &troubledStore{journalStore: newJournalStore()}
		g := start(t, nodetest.PersistentConfig(net, 1, store))
		skip := &gossip.WriteOptions{SkipUnchanged: true}
		nodetest.Must(t, g.Put(t.Context(), "kept:same", nil, skip))
		pass(25 * time.Minute)
		store.setFault(refusingAll("List", ""))
		nodetest.Must(t, g.Put(t.Context(), "kept:same", nil, skip))

		const writes = 300
		var wg sync.WaitGroup
		stored := &gossip.WriteOptions{Stored: true}
		for i := range writes {
			ctx := within(t, 5*time.Second)
			wg.Go(func() { _ = g.Put(ctx, fmt.Sprint("kept:", i), make([]byte, 1000), stored) }) // most time out
			pass(200 * time.Millisecond)
		}
		wg.Wait()
		if got := len(store.afterCrash()); got != writes+1 {
			t.Errorf("the store has %d entries, want %d", got, writes+1)
		}
		if used := store.usedWithout(""); used > 3<<20 {
			t.Errorf("300 kB of entries take %d bytes, want at most 3 MiB", used)
		}
		store.setFault(nil)
		nodetest.Must(t, g.Put(within(t, 2*time.Minute), "kept:last", nil, stored))
	})
}

// List fails from a repeated write on, and two failovers lose ten seconds each. A crash at any time keeps the older entries.
func TestListOutageErasesNothing(t *testing.T) {
	for _, c := range []struct {
		fullness int64 // in percent, or 0 for no quota
		failsAt  int   // the step of the first failover
		recovery time.Duration
	}{{0, 1, 2 * time.Minute}, {30, 14, 2 * time.Minute}, {85, 5, 2 * time.Minute}, {85, 25, 3 * time.Minute}} {
		runRow(t, fmt.Sprintf("%+v", c), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				store := &troubledStore{journalStore: newJournalStore()}
				g := start(t, nodetest.PersistentConfig(net, 1, store))
				want := fill(t, g, appends, 40)
				stored := &gossip.WriteOptions{Stored: true}
				nodetest.Must(t, g.Delete(t.Context(), "kept:gone", stored))
				pass(20 * time.Second)
				if c.fullness > 0 {
					store.setFullness(c.fullness)
				}
				for step := 1; step <= 40; step++ { // a step takes up to two seconds, and its writes may time out
					store.beginWrite(step)
					switch step {
					case 3:
						store.setFault(refusingAll("List", ""))
					case 30:
						store.setFault(nil)
					}
					_ = g.Delete(within(t, time.Second/2), "kept:gone", &gossip.WriteOptions{Stored: true, Version: time.Unix(5, 0)})
					_ = g.Put(within(t, time.Second/2), "kept:hot", []byte(fmt.Sprint(step, strings.Repeat(".", 1500))), stored)
					pass(time.Second)
					if step == c.failsAt || step == c.failsAt+12 {
						store.undo(func(_ int, ch change) bool { return ch.write > max(0, step-5) })
					}
					if missing := store.missing(want); len(missing) > 0 {
						t.Fatalf("after step %d, a crash would lose %v", step, missing)
					}
				}
				nodetest.Must(t, g.Put(within(t, c.recovery), "kept:hot", nil, stored))
				store.capacity.Store(0) // the last write at the shutdown cannot wait for room
			})
		})
	}
}

// List fails, and a call waits during the shutdown. The larger number of changes makes a rewrite due.
func TestShutdownDuringListOutage(t *testing.T) {
	for _, n := range sized([]int{1}, []int{1, 66000}, []int{1, 66000}) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				store := &troubledStore{journalStore: newJournalStore()}
				g := start(t, nodetest.PersistentConfig(net, 1, store))
				skip := &gossip.WriteOptions{SkipUnchanged: true}
				nodetest.Must(t, g.Put(t.Context(), "kept:same", nil, skip))
				pass(25 * time.Minute)
				store.setFault(refusingAll("List", ""))
				nodetest.Must(t, g.Put(t.Context(), "kept:same", nil, skip))
				go func() { _ = g.WaitStored(t.Context()) }() // the shutdown ends it
				pass(time.Minute)
				nodetest.Must(t, g.AddInfos(t.Context(), func(yield func(string, gossip.Info) bool) {
					for i := 0; i < n && yield(fmt.Sprint("kept:", i), gossip.Info{Value: []byte("v")}); i++ {
					}
				}))
				pass(2 * time.Minute)
				nodetest.Must(t, g.Shutdown(t.Context()))
				if got := len(store.afterCrash()); got != n+1 {
					t.Errorf("the store has %d entries, want %d", got, n+1)
				}
			})
		})
	}
}

// No write is ever repeated. List fails, and a background check runs before the next ordinary write.
func TestOrdinaryWritesDuringListOutage(t *testing.T) {
	for _, c := range []struct{ up, idle time.Duration }{{25 * time.Minute, 0}, {time.Second, 10 * time.Second}, {25 * time.Minute, 6 * time.Minute}} {
		t.Run(fmt.Sprint(c.up, c.idle), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				store := &troubledStore{journalStore: newJournalStore()}
				g := start(t, nodetest.PersistentConfig(net, 1, store))
				nodetest.Must(t, putStored(g, "kept:a", "v"))
				pass(c.up)
				store.setFault(refusingAll("List", ""))
				pass(c.idle)
				failed := 0
				for i := range 5 {
					if err := g.Put(within(t, time.Minute), fmt.Sprint("kept:", i), []byte("v"), &gossip.WriteOptions{Stored: true}); err != nil {
						failed++
					}
				}
				if failed > 0 {
					t.Errorf("%d of 5 writes of new keys are not confirmed; the store has %d entries", failed, len(store.afterCrash()))
				}
				store.setFault(nil)
				nodetest.Must(t, g.WaitStored(within(t, 2*time.Minute)))
			})
		})
	}
}
