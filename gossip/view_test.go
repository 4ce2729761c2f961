package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// instance is the value type of the views in these tests.
type instance struct {
	Addr string
	Seen int64 // Unix time
	Tags []string
}

func instances(decoded *int) gossip.Key[instance] {
	codec := gossip.JSON[instance]()
	decode := codec.Decode
	codec.Decode = func(b []byte) (instance, error) {
		if decoded != nil {
			*decoded++
		}
		return decode(b)
	}
	return gossip.NewKey("instances", codec, nil)
}

// replaceWith returns an update function for View.Update that ignores the old value and returns i and err.
func replaceWith(i instance, err error) func(instance, bool) (instance, error) {
	return func(instance, bool) (instance, error) { return i, err }
}

func mustView(
	t *testing.T, g *gossip.Gossip, key gossip.Key[instance], opts *gossip.ViewOptions[instance],
) *gossip.View[instance] {
	t.Helper()
	v, err := key.View(g, opts)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// namesIn returns the entries of v as a space-separated list of suffix=address pairs.
func namesIn(v *gossip.View[instance]) string {
	var all []string
	for name, i := range v.All() {
		all = append(all, name+"="+i.Addr)
	}
	return strings.Join(all, " ")
}

// TestViewDecodesOnce reads a view repeatedly. Each value must be decoded only once, until it changes.
func TestViewDecodesOnce(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, h := start(t, config(net, 1)), start(t, config(net, 2))
		decoded := 0
		key := instances(&decoded)
		v := mustView(t, h, key, nil)
		if got := namesIn(v); got != "" {
			t.Errorf("at first, the entries are %s", got)
		}
		for i := range 5 {
			if err := key.For(fmt.Sprint(i)).Put(t.Context(), g, instance{Addr: "a"}, nodetest.NoWait); err != nil {
				t.Fatal(err)
			}
		}
		mustAdd(t, g, "instances:bad", "no JSON")
		pass(time.Second)
		for range 3 {
			if got := namesIn(v); got != "0=a 1=a 2=a 3=a 4=a" {
				t.Errorf("the entries are %s", got)
			}
			if i, ok := v.Get("3"); !ok || i.Addr != "a" {
				t.Errorf("Get = %v, %v", i, ok)
			}
			for _, missing := range []string{"bad", "5"} {
				if i, ok := v.Get(missing); ok {
					t.Errorf("Get(%q) = %v", missing, i)
				}
			}
		}
		if err := key.For("2").Put(t.Context(), g, instance{Addr: "a"}, nodetest.NoWait); err != nil { // rewrites the same value
			t.Fatal(err)
		}
		pass(time.Second)
		if got := namesIn(v); got != "0=a 1=a 2=a 3=a 4=a" || decoded != 6 {
			t.Errorf("6 values were decoded %d times; the entries are %s", decoded, got)
		}
		if err := key.For("3").Put(t.Context(), g, instance{Addr: "b"}, nodetest.NoWait); err != nil {
			t.Fatal(err)
		}
		nodetest.MustDelete(t, g, "instances:4")
		pass(time.Second)
		if got := namesIn(v); got != "0=a 1=a 2=a 3=b" || decoded != 7 {
			t.Errorf("after two changes, the entries are %s, with %d calls of Decode", got, decoded)
		}
	})
}

// TestViewUpdate updates one entry from several goroutines. No update on the same node may be lost, and each must
// be visible when Update returns.
func TestViewUpdate(t *testing.T) {
	for _, opts := range []*gossip.ViewOptions[instance]{
		nil,
		{Version: func(i instance) time.Time { return time.Unix(i.Seen, 0) }},
	} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			g := start(t, config(net, 1))
			v := mustView(t, g, instances(nil), opts)
			const writers, each = 5, 20
			var wg sync.WaitGroup
			for w := range writers {
				wg.Go(func() {
					for range each {
						var mine int
						err := v.Update(t.Context(), "i", func(old instance, found bool) (instance, error) {
							if found != (len(old.Tags) > 0) {
								t.Errorf("found is %v for an entry with %d tags", found, len(old.Tags))
							}
							old.Seen = max(old.Seen, time.Now().Unix()) + 1
							old.Tags = append(old.Tags, fmt.Sprint(w))
							mine = len(old.Tags)
							return old, nil
						})
						if i, ok := v.Get("i"); err != nil || !ok || len(i.Tags) < mine {
							t.Errorf("after an update to %d tags: %v, %d are read", mine, err, len(i.Tags))
						}
					}
				})
			}
			wg.Wait()
			if i, _ := v.Get("i"); len(i.Tags) != writers*each {
				t.Errorf("%d of %d updates survived", len(i.Tags), writers*each)
			}
			refused := errors.New("refused")
			if err := v.Update(t.Context(), "i", replaceWith(instance{}, refused)); err != refused {
				t.Errorf("Update returns %v, want the error of change", err)
			}
			err := v.Update(t.Context(), "i", func(old instance, _ bool) (instance, error) {
				old.Seen++
				return old, v.Update(t.Context(), "other", replaceWith(instance{Seen: 1}, nil))
			})
			if err != nil {
				t.Errorf("an update within an update returns %v", err)
			}
			mustAdd(t, g, "instances:bad", "of a newer program")
			undecodable := new(gossip.DecodeError)
			err = v.Update(t.Context(), "bad", replaceWith(instance{}, nil))
			if _, lost := v.Get("bad"); !errors.As(err, &undecodable) || lost {
				t.Errorf("the update of a value that does not decode returns %v", err)
			}
			if opts == nil {
				return
			}
			err = v.Update(t.Context(), "i", func(old instance, _ bool) (instance, error) {
				old.Seen--
				return old, nil
			})
			if !errors.Is(err, gossip.ErrOldVersion) {
				t.Errorf("an update to an older version returns %v, want ErrOldVersion", err)
			}
			brief := gossip.NewKey("instances", gossip.JSON[instance](), &gossip.KeyOptions{TTL: time.Second})
			v = mustView(t, g, brief, opts)
			if err := v.Update(t.Context(), "late", replaceWith(instance{Seen: 1}, nil)); !errors.Is(err, gossip.ErrExpired) {
				t.Errorf("an update to a version whose TTL has passed returns %v, want ErrExpired", err)
			}
		})
	}
}

// TestViewUpdateInSimulation updates one entry from several goroutines on a simulated node. No update may be lost,
// although the simulator reorders calls made at the same instant.
func TestViewUpdateInSimulation(t *testing.T) {
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *gossip.Gossip {
			g := nodetest.New(s, nodetest.ConfigWithStore(h))
			return g
		})
		v := mustView(t, c.App(0), instances(nil), nil)
		const writers, each = 5, 10
		for range writers {
			go func() {
				for range each {
					time.Sleep(100 * time.Millisecond)
					err := v.Update(context.Background(), "i", func(old instance, _ bool) (instance, error) {
						old.Seen++
						return old, nil
					})
					if err != nil {
						s.Error(err)
					}
				}
			}()
		}
		s.RunFor(3 * time.Second)
		if i, _ := v.Get("i"); i.Seen != writers*each {
			s.Errorf("%d of %d updates survived", i.Seen, writers*each)
		}
	})
}

// TestViewUpdateAtLimit checks that Update returns ErrLimit for a new key on a node that is at Limits.Infos.
func TestViewUpdateAtLimit(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Limits.Infos = 20
		g := start(t, cfg)
		pass(time.Second)
		for i := range 20 {
			mustAdd(t, g, fmt.Sprint("k", i), "v")
		}
		pass(time.Second)
		now := func(instance) time.Time { return time.Now() }
		for _, opts := range []*gossip.ViewOptions[instance]{nil, {Version: now}} {
			v := mustView(t, g, instances(nil), opts)
			err := v.Update(t.Context(), "i", replaceWith(instance{}, nil))
			if !errors.Is(err, gossip.ErrLimit) {
				t.Errorf("Update of a full node returns %v, want ErrLimit", err)
			}
		}
	})
}

// TestViewKeepsNoDeletedValues reads and deletes large values one at a time. The view must not retain their memory.
func TestViewKeepsNoDeletedValues(t *testing.T) {
	shortrun.Skip(t, "needs a large amount of data")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		key := gossip.NewKey("large", gossip.JSON[string](), nil)
		v, err := key.View(g, nil)
		if err != nil {
			t.Fatal(err)
		}
		const values, size = 100, 300_000
		before := heap.Live()
		for i := range values {
			one := key.For(fmt.Sprint(i))
			if err := one.Put(t.Context(), g, strings.Repeat("x", size), nodetest.NoWait); err != nil {
				t.Fatal(err)
			}
			pass(time.Millisecond)
			if _, ok := v.Get(fmt.Sprint(i)); !ok {
				t.Fatal("a value is missing")
			}
			if err := one.Remove(t.Context(), g, nodetest.NoWait); err != nil {
				t.Fatal(err)
			}
			pass(time.Millisecond)
		}
		kept := heap.Live() - before
		t.Logf("the heap grew by %d bytes", kept)
		if kept > values*size/3 {
			t.Errorf("%d deleted values of %d bytes keep %d bytes", values, size, kept)
		}
		runtime.KeepAlive(v)
	})
}

// TestViewChanges checks that Changes first yields all existing entries, and then batches the changes made while
// the consumer is busy.
func TestViewChanges(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		key := instances(nil)
		v := mustView(t, g, key, nil)
		var got [2][]string
		follow := func(to *[]string) {
			changes, err := v.Changes(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			go func() {
				for changed := range changes {
					*to = append(*to, strings.Join(changed, "+"))
					time.Sleep(time.Second)
				}
			}()
		}
		set := func(names ...string) {
			for _, name := range names {
				if err := key.For(name).Put(t.Context(), g, instance{Addr: fmt.Sprint(time.Now())}, nodetest.NoWait); err != nil {
					t.Fatal(err)
				}
				pass(time.Millisecond)
			}
		}
		follow(&got[0])
		pass(time.Minute)
		set("b", "a", "c", "a")
		nodetest.MustDelete(t, g, "instances:c")
		mustAdd(t, g, "other", "v")
		pass(time.Minute)
		follow(&got[1])
		pass(time.Minute)
		if want := []string{"", "b", "a"}; !slices.Equal(got[0], want) {
			t.Errorf("the changes are %q, want %q", got[0], want)
		}
		if want := []string{"a+b"}; !slices.Equal(got[1], want) {
			t.Errorf("the changes of a later consumer are %q, want %q", got[1], want)
		}

		v = mustView(t, g, key, &gossip.ViewOptions[instance]{SkipGone: true})
		changes, err := v.Changes(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		var all []string
		go func() {
			for changed := range changes {
				all = append(all, strings.Join(changed, "+"))
			}
		}()
		pass(time.Minute)
		for range changes { // a second iteration yields nothing and must not stop the first
			t.Error("a second iteration yields something")
		}
		set("d")
		pass(time.Minute)
		if want := []string{"a+b", "d"}; !slices.Equal(all[:2], want) {
			t.Errorf("the changes without those of failed nodes are %q, want %q", all, want)
		}
	})
}

// TestViewOfOwnedEntries makes nodes leave, fail and return. A view with SkipGone must hide and show their entries
// accordingly.
func TestViewOfOwnedEntries(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		key := instances(nil)
		v := mustView(t, g, key, &gossip.ViewOptions[instance]{SkipGone: true})
		changes, err := v.Changes(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		seen := map[string]string{} // the state that a consumer reconstructs from Changes
		go func() {
			for changed := range changes {
				for _, name := range changed {
					if i, ok := v.Get(name); ok {
						seen[name] = i.Addr
					} else {
						delete(seen, name)
					}
				}
			}
		}()
		node := func(id gossip.NodeID) *gossip.Gossip {
			n := start(t, config(net, id))
			pass(time.Second)
			if err := key.For(fmt.Sprint(id)).Put(t.Context(), n, instance{Addr: "x"}, nodetest.NoWait); err != nil {
				t.Fatal(err)
			}
			pass(time.Second)
			return n
		}
		want := func(when, want string) {
			t.Helper()
			if got := namesIn(v); got != want {
				t.Errorf("%s, the entries are %q, want %q", when, got, want)
			}
			if got := strings.Join(slices.Sorted(maps.Keys(seen)), "=x ") + "=x"; got != want {
				t.Errorf("%s, the consumer of Changes knows %q, want %q", when, got, want)
			}
		}
		node(2)
		leaves := node(3)
		node(4)
		if err := key.For("1").Put(t.Context(), g, instance{Addr: "x"}, nodetest.NoWait); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		want("at first", "1=x 2=x 3=x 4=x")
		if _, err := leaves.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		want("when node 3 has left", "1=x 2=x 4=x")
		away, others := transport.MakeAddr("mem", "n4"), []transport.Addr{}
		for _, name := range []string{"n1", "n2"} {
			others = append(others, transport.MakeAddr("mem", name))
		}
		net.Partition([]transport.Addr{away}, others)
		pass(time.Minute)
		want("when node 4 has failed", "1=x 2=x")
		net.Heal()
		pass(time.Minute)
		want("when node 4 is back", "1=x 2=x 4=x")

		crashes, crash := startStop(t, config(net, 5))
		pass(time.Second)
		if err := key.For("port 1").Put(t.Context(), crashes, instance{Addr: "x"}, &gossip.WriteOptions{NoWait: true}); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		want("with node 5", "1=x 2=x 4=x port 1=x")
		if err := crash(); err != nil { // without leaving
			t.Fatal(err)
		}
		again := start(t, config(net, 5))
		pass(time.Second)
		want("when node 5 has started again", "1=x 2=x 4=x")
		if err := key.For("port 2").Put(t.Context(), again, instance{Addr: "x"}, &gossip.WriteOptions{NoWait: true}); err != nil {
			t.Fatal(err)
		}
		pass(time.Minute)
		want("when it has another address", "1=x 2=x 4=x port 2=x")
		if err := key.For("port 1").Put(t.Context(), again, instance{Addr: "x"}, &gossip.WriteOptions{NoWait: true}); err != nil { // the same bytes
			t.Fatal(err)
		}
		pass(time.Minute)
		want("when it has the old address, too", "1=x 2=x 4=x port 1=x port 2=x")
	})
}

// spyClock calls a function whenever the time is read, except from within that function.
type spyClock struct {
	clock.Clock
	spy atomic.Pointer[func()]
}

func (c *spyClock) Now() time.Time {
	if f := c.spy.Swap(nil); f != nil {
		(*f)()
		c.spy.Store(f)
	}
	return c.Clock.Now()
}

// Writes that are queued before Run are applied before the node's descriptor. The test reads the View whenever the
// event loop reads the clock, so that it sees the state in between.
func TestViewSkipGoneShowsOwnWritesDuringStartup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := &spyClock{Clock: clock.System()}
		g := nodetest.New(t, gossip.Config{ClusterID: "c", NodeID: 1, Clock: clk, Transport: gossiptest.NewNetwork(nil, nil).Listen("a")})
		key := gossip.NewKey("server", gossip.JSON[int](), nil)
		view, err := key.View(g, &gossip.ViewOptions[int]{SkipGone: true})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 1000 { // more than the loop applies in one batch
			if err := key.For(fmt.Sprint(i)).Put(t.Context(), g, i, nodetest.NoWait); err != nil {
				t.Fatal(err)
			}
		}
		var reads, misses atomic.Int64
		spy := func() {
			reads.Add(1)
			if _, ok := view.Get("0"); !ok {
				misses.Add(1)
			}
		}
		clk.spy.Store(&spy)
		defer g.Start(t.Context())()
		synctest.Wait()
		if reads.Load() == 0 || misses.Load() > 0 {
			t.Errorf("%d of %d reads did not see the node's own write", misses.Load(), reads.Load())
		}
	})
}

// TestViewOfRestoredEntries restarts a node whose view has SkipGone set and shows a persisted entry from the
// previous incarnation. Once the cluster confirms that it has the entry too, the view must hide it and report that
// through Changes.
func TestViewOfRestoredEntries(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		start(t, config(net, 1))
		var disk storage.Memory
		keeping := func() gossip.Config {
			c := config(net, 2)
			c.Store, c.KeepInfos = &disk, []string{"instances:"}
			return c
		}
		g, stop := startStop(t, keeping())
		pass(time.Second)
		if err := instances(nil).For("i").Put(t.Context(), g, instance{Addr: "x"}, nodetest.NoWait); err != nil {
			t.Fatal(err)
		}
		pass(time.Minute)
		if err := stop(); err != nil {
			t.Fatal(err)
		}
		again := nodetest.New(t, keeping())
		v := mustView(t, again, instances(nil), &gossip.ViewOptions[instance]{SkipGone: true})
		changes, err := v.Changes(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		known := make(map[string]bool)
		go func() {
			for changed := range changes {
				for _, name := range changed {
					_, known[name] = v.Get(name)
				}
			}
		}()
		end := again.Start(t.Context())
		pass(time.Minute)
		if _, shown := v.Get("i"); shown || known["i"] {
			t.Errorf("the view shows the entry: %v, and the consumer of its changes: %v; want false", shown, known["i"])
		}
		if err := end(); err != nil {
			t.Fatal(err)
		}
	})
}
