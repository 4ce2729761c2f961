package gossip_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/race"
)

// TestThousandCallbacksKeepUpWithUpdates updates a key 16 times a second for one minute of a manual clock, with a
// thousand callbacks. One callback blocks for the whole minute. Every other callback must receive each update
// before the next is due, and the heap must not grow.
func TestThousandCallbacksKeepUpWithUpdates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // for synctest.Wait; no time passes in the bubble
		const interval = time.Second / 16
		const updates = int(time.Minute / interval)
		callbacks := 1000
		if race.Enabled {
			callbacks = 100
		}
		if testing.Short() {
			callbacks = 10
		}
		clk := gossiptest.NewClock(time.Time{})
		cfg := config(gossiptest.NewNetwork(clk, nil), 1)
		cfg.Clock = clk
		g := start(t, cfg)
		// calls counts the calls of all callbacks but the slow one. latest is the longest time
		// from an update to a call.
		var calls, latest atomic.Int64
		for range callbacks - 1 {
			nodetest.Register(t, g, "^k$", func(_ string, content []byte) {
				calls.Add(1)
				at := time.Unix(0, int64(binary.BigEndian.Uint64(content)))
				for late := int64(clk.Now().Sub(at)); ; {
					if was := latest.Load(); late <= was || latest.CompareAndSwap(was, late) {
						return
					}
				}
			})
		}
		var slow []time.Time // times of the updates that the slow callback received
		free := make(chan struct{})
		nodetest.Register(t, g, "^k$", func(_ string, content []byte) {
			slow = append(slow, time.Unix(0, int64(binary.BigEndian.Uint64(content))))
			<-free
		})
		begin := clk.Now()
		clk.AfterFunc(time.Minute, func() { close(free) })
		value := make([]byte, 2048)
		var before int
		for i := range updates {
			binary.BigEndian.PutUint64(value, uint64(clk.Now().UnixNano()))
			if err := g.AddInfo("k", value, 0); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if i == updates-1 {
				grown := heap.Live() - before
				t.Logf("the heap grew by %d bytes", grown)
				// Retaining every value would take 1.7 MB, and leaking 8 bytes per call would take 7 MB.
				if grown > 1<<20 {
					t.Errorf("the heap has grown by %d bytes in %d updates, want none", grown,
						updates*9/10)
				}
			}
			clk.Advance(interval)
			synctest.Wait()
			if got, want := calls.Load(), int64((i+1)*(callbacks-1)); got != want {
				t.Fatalf("%v after update %d, there were %d calls, want %d", interval, i, got, want)
			}
			if i == updates/10 {
				before = heap.Live()
			}
		}
		if got := time.Duration(latest.Load()); got > interval {
			t.Errorf("a callback got an update after %v, want %v at most", got, interval)
		}
		last := begin.Add(time.Minute - interval)
		if len(slow) != 2 || !slow[0].Equal(begin) || !slow[1].Equal(last) {
			t.Errorf("the slow callback got the updates at %v, want those at %v and %v", slow,
				begin, last)
		}
	})
}

// orderChecker checks that the values of each key, which are numbers, increase.
type orderChecker struct {
	t    *testing.T
	last map[string]int
}

func (o *orderChecker) check(key string, content []byte) {
	n, err := strconv.Atoi(string(content))
	if last, known := o.last[key]; err != nil || known && n <= last {
		o.t.Errorf("got %s=%s after %d: %v", key, content, last, err)
	}
	o.last[key] = n
}

// goroutines returns the number of goroutines in the bubble.
func goroutines() int {
	buf := make([]byte, 1<<20)
	own, _, _ := strings.Cut(string(buf[:runtime.Stack(buf, false)]), "\n")
	_, bubble, _ := strings.Cut(own, "synctest bubble ")
	return strings.Count(string(buf[:runtime.Stack(buf, true)]), "synctest bubble "+bubble)
}

// TestCallbackAndWatchChurn makes four nodes perform 20,000 updates and deletions while callbacks and watches are
// added and removed. Events must stay in order, the nodes must converge, and no goroutine may leak.
func TestCallbackAndWatchChurn(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		const nodes, updates, keys = 4, 20_000, 25
		var all []*gossip.Gossip
		for id := range gossip.NodeID(nodes) {
			all = append(all, start(t, config(net, id+1)))
		}
		pass(time.Second)
		before := goroutines()
		var work sync.WaitGroup
		for _, g := range all {
			work.Go(func() { churn(t, g, updates/nodes, keys) })
		}
		work.Wait()
		pass(time.Minute)
		if got := goroutines(); got != before {
			t.Errorf("%d goroutines run after all callbacks and watches have ended, want %d",
				got, before)
		}
		for _, g := range all {
			for id := range nodes {
				for i := range keys {
					key := fmt.Sprintf("k%d:%d", id+1, i)
					want, err := all[id].GetInfo(key)
					if err != nil {
						want = nil
					}
					wantInfo(t, g, key, string(want))
				}
			}
		}
	})
}

// churn writes to g while it repeatedly adds and removes callbacks and watches.
func churn(t *testing.T, g *gossip.Gossip, updates, keys int) {
	begun := 0
	begin := func() (end func()) {
		begun++
		o := &orderChecker{t: t, last: make(map[string]int)}
		var over atomic.Bool
		late := 0
		unregister := nodetest.Register(t, g, "^k", func(key string, content []byte) {
			if over.Load() {
				late++
				if late > 1 {
					t.Error("a second call has begun after unregister returned")
				}
			}
			o.check(key, content)
		})
		shy, calls := make(chan func(), 1), 0
		shy <- nodetest.Register(t, g, "^k", func(string, []byte) {
			calls++
			if calls > 1 {
				t.Error("called after unregister was called from within the first call")
				return
			}
			(<-shy)()
		})
		latest, every := follow(t, g, nil),
			follow(t, g, &gossip.WatchOptions{Every: true, Buffer: 10 * updates})
		leave := begun%2 == 0
		return func() {
			unregister()
			over.Store(true)
			latest(leave)
			every(!leave)
		}
	}
	end := begin()
	for n := range updates {
		key := fmt.Sprintf("k%d:%d", g.GetNodeID(), 1+n%(keys-1))
		if n%17 == 16 {
			nodetest.MustDelete(t, g, key)
		} else {
			mustAdd(t, g, key, strconv.Itoa(n))
		}
		if n%250 == 249 {
			next := begin()
			end()
			end = next
		}
		if n%50 == 49 {
			if err := g.Sync(t.Context()); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Millisecond)
		}
	}
	end()
}

// follow watches the keys of the churn test and checks that each event is consistent with the previous event for
// its key. The returned function stops the watch: by breaking out of its loop if leave is true, and otherwise by
// canceling its context.
func follow(t *testing.T, g *gossip.Gossip, opts *gossip.WatchOptions) (end func(leave bool)) {
	ctx, cancel := context.WithCancel(t.Context())
	seq, err := g.Watch(ctx, "^k", opts)
	if err != nil {
		t.Error(err)
		return func(bool) { cancel() }
	}
	var watching sync.WaitGroup
	var enough atomic.Bool
	watching.Go(func() {
		stamps := make(map[string]time.Time)
		last := make(map[string]gossip.EventKind)
		for e := range seq {
			if enough.Load() {
				return
			}
			if stamp := e.Info.Stamp; !stamp.After(stamps[e.Key]) {
				t.Errorf("event of %s: %v with stamp %v, after %v", e.Key, e.Kind, stamp,
					stamps[e.Key])
			}
			stamps[e.Key] = e.Info.Stamp
			kind, known := last[e.Key]
			live := known && kind != gossip.Deleted
			if live == (e.Kind == gossip.Added) || e.Dropped > 0 {
				t.Errorf("event of %s: %v after %v (any: %v), with %d dropped", e.Key, e.Kind, kind,
					known, e.Dropped)
			}
			last[e.Key] = e.Kind
		}
	})
	return func(leave bool) {
		enough.Store(leave)
		if leave { // the loop notices only at its next event
			mustAdd(t, g, fmt.Sprintf("k%d:0", g.GetNodeID()),
				strconv.Itoa(int(time.Now().UnixNano())))
		} else {
			cancel()
		}
		watching.Wait()
		cancel()
	}
}
