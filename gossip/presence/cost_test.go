package presence_test

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
)

const maxBytesPerUser = 160

func heapSize() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // frees what the first cycle has only moved out of pools
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

func startQuietNode(tb testing.TB, network *gossiptest.Network, name string) *grapevine.Node {
	return gossiptest.StartNode(tb, network, grapevine.Config{
		Name: name, Logger: slog.New(slog.DiscardHandler),
		Configure: func(c *gossip.Config) {
			c.Interval = 0
			c.Limits.Infos = 1 << 20
		},
	})
}

func newRoster(tb testing.TB, node *grapevine.Node) *presence.Roster[[]byte] {
	r, err := presence.New(node.Gossip, "room", gossip.Bytes(), nil)
	if err != nil {
		tb.Fatal(err)
	}
	return r
}

// fill announces users with values of 40 bytes, in the rooms "room-0", "room-1" and so on.
func fill(tb testing.TB, node *grapevine.Node, users, perRoom int) {
	for i := range users {
		key := fmt.Sprintf("room:room-%d:user-%d:%d", i/perRoom, i, node.GetNodeID())
		if _, err := node.Announce(tb.Context(), key, make([]byte, 40)); err != nil {
			tb.Fatal(err)
		}
	}
}

// bytesPerUser returns the memory that a roster adds to a node.
func bytesPerUser(tb testing.TB, users, perRoom int) float64 {
	node := startQuietNode(tb, nil, "a")
	defer node.Close()
	fill(tb, node, users, perRoom)
	add := func() {
		r := newRoster(tb, node)
		if err := node.Sync(tb.Context()); err != nil {
			tb.Fatal(err)
		}
		for presence.Size(r) > users/perRoom { // The first tick frees the list of the initial entries.
			time.Sleep(100 * time.Millisecond)
		}
	}
	add() // The node sorts the keys for the first reader.
	before := heapSize()
	add()
	return (heapSize() - before) / float64(users)
}

func TestMemoryPerUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if got := bytesPerUser(t, 5000, 100); got > maxBytesPerUser || got < 64 {
			t.Errorf("a roster takes %.0f bytes for each user, want between 64 and %d", got, maxBytesPerUser)
		}
	})
}

func TestIdleTickDoesNotAllocate(t *testing.T) {
	withPair(t, func(t *testing.T, a, _ member) {
		a.enter("ann", "in")
		time.Sleep(2 * time.Second)
		if got := testing.AllocsPerRun(100, func() { presence.Tick(a.Roster) }); got != 0 {
			t.Errorf("an idle tick allocates %v times, want 0", got)
		}
	})
}

func TestCostOfAChangeDoesNotDependOnTheFollowers(t *testing.T) {
	withPair(t, func(t *testing.T, a, _ member) {
		const followers, users = 2000, 100
		for range followers {
			a.follow(t.Context())
		}
		before := heapSize()
		for i := range users {
			a.enter(fmt.Sprint(i), "in")
		}
		if got := (heapSize() - before) / (followers * users); got > 8 {
			t.Errorf("the heap has grown by %.0f bytes for each follower and change, want at most 8", got)
		}
	})
}

func BenchmarkMemory(b *testing.B) {
	for _, perRoom := range []int{100, 2} {
		b.Run(fmt.Sprint("room=", perRoom), func(b *testing.B) {
			for b.Loop() {
				b.ReportMetric(bytesPerUser(b, 50_000, perRoom), "B/user")
			}
			b.ReportMetric(0, "ns/op") // it would include the setup
		})
	}
}

// BenchmarkFailure reports the longest calls of a roster from the failure of another node until its users have left, in real time.
// The metric "idle" is the longest wait of a goroutine that only sleeps, and so shows how busy the machine was.
func BenchmarkFailure(b *testing.B) {
	for _, test := range []struct{ users, perRoom, followers int }{{100_000, 100, 1}, {100_000, 100_000, 1}, {300, 300, 10_000}} {
		b.Run(fmt.Sprintf("users=%d/room=%d/followers=%d", test.users, test.perRoom, test.followers), func(b *testing.B) {
			for b.Loop() {
				measureFailure(b, test.users, test.perRoom, test.followers)
			}
			b.ReportMetric(0, "ns/op") // it would include the setup
		})
	}
}

func measureFailure(b *testing.B, users, perRoom, followers int) {
	network := gossiptest.NewNetwork(nil, nil)
	observer, witness, victim := startQuietNode(b, network, "a"), startQuietNode(b, network, "b"), startQuietNode(b, network, "c")
	defer observer.Close()
	defer witness.Close() // keeps the observer from being isolated
	defer victim.Close()
	r := newRoster(b, observer)
	await := func(count int) {
		deadline := time.Now().Add(2 * time.Minute)
		for room := 0; room < users/perRoom; {
			if r.Count(fmt.Sprint("room-", room)) == count {
				room++
			} else if time.Now().After(deadline) {
				b.Fatalf("room %d does not reach %d users", room, count)
			} else {
				time.Sleep(10 * time.Millisecond)
			}
		}
	}
	fill(b, victim, users, perRoom)
	await(perRoom)

	var wg sync.WaitGroup
	for range followers {
		replica, changes, err := r.Follow(b.Context(), "room-0")
		if err != nil {
			b.Fatal(err)
		}
		remaining := len(replica)
		wg.Go(func() {
			for range changes {
				remaining--
				if remaining == 0 {
					return
				}
			}
		})
	}
	runtime.GC()

	stop := probe(b, r)
	defer stop()
	network.Crash(transport.MakeAddr("mem", victim.Addr()))
	await(0)
	wg.Wait()
}

// probe calls the roster every millisecond until stop is called, which reports the longest calls.
func probe(b *testing.B, r *presence.Roster[[]byte]) (stop func()) {
	var wg sync.WaitGroup
	var isDone atomic.Bool
	var results sync.Map // the longest call by name

	// repeat makes the calls in turn, and times each of them.
	repeat := func(name string, calls ...func()) {
		wg.Go(func() {
			var longest time.Duration
			for !isDone.Load() {
				for _, call := range calls {
					began := time.Now()
					call()
					longest = max(longest, time.Since(began))
				}
				time.Sleep(time.Millisecond)
			}
			results.Store(name, longest)
		})
	}

	repeat("idle", func() { time.Sleep(time.Millisecond) })
	repeat("read", func() { r.Count("room-0") }, func() { r.Nodes("room-0", "user-0") }, func() { r.List("other") }, func() {
		ctx, cancel := context.WithCancel(b.Context())
		defer cancel()
		if _, _, err := r.Follow(ctx, "other"); err != nil {
			b.Error(err)
		}
	})
	session := new(presence.Session[[]byte])
	repeat("write", func() {
		entered, err := r.Enter(b.Context(), "other", "ann", nil)
		if err != nil {
			b.Error(err)
			return
		}
		session = entered
	}, func() { session.Leave() })

	return func() {
		isDone.Store(true)
		wg.Wait()
		for name, longest := range results.Range {
			b.ReportMetric(longest.(time.Duration).Seconds()*1000, name.(string)+"-max-ms")
		}
	}
}
