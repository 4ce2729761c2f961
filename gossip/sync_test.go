package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// TestSyncWaitsForCallbacks checks that when Sync returns, fast, slow and exiting callbacks have all seen every
// earlier write.
func TestSyncWaitsForCallbacks(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		// No lock is needed: Sync orders the calls before the code after it.
		last, slow, bad := make(map[string]string), make(map[string]string), make(map[string]string)
		nodetest.Register(t, g, "^k", func(key string, content []byte) { last[key] = string(content) })
		nodetest.Register(t, g, "^k", func(key string, content []byte) {
			time.Sleep(time.Minute)
			slow[key] = string(content)
		})
		nodetest.Register(t, g, "^k", func(key string, content []byte) {
			bad[key] = string(content)
			runtime.Goexit()
		})
		for i := range 100 {
			mustAdd(t, g, fmt.Sprint("k", i), "v")
		}
		mustAdd(t, g, "k99", "end")
		if err := g.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
		for i, told := range []map[string]string{last, slow, bad} {
			if len(told) != 100 || told["k99"] != "end" {
				t.Errorf("after Sync, callback %d has %d keys, with k99=%q", i, len(told),
					told["k99"])
			}
		}
		if err := g.Sync(t.Context()); err != nil { // returns at once
			t.Error(err)
		}
	})
}

// TestSyncWaitsForTheNextBatch calls Sync while a callback is running and has more entries queued. Sync must wait
// for those entries, but not for deleted or later ones.
func TestSyncWaitsForTheNextBatch(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		var seen []string
		var called atomic.Int64
		nodetest.Register(t, g, "^k", func(key string, content []byte) {
			time.Sleep(time.Minute)
			seen = append(seen, key)
			called.Add(1)
		})
		for _, key := range []string{"k1", "k2", "k3"} {
			mustAdd(t, g, key, "v")
			synctest.Wait()
		}
		if err := g.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
		if len(seen) != 3 {
			t.Errorf("Sync returned after calls for %q, want 3", seen)
		}
		mustAdd(t, g, "k4", "v")
		synctest.Wait()
		mustAdd(t, g, "k5", "v")
		synctest.Wait()
		time.AfterFunc(time.Second, func() { nodetest.MustDelete(t, g, "k5") }) // deleted while it is queued
		if err := g.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
		if len(seen) != 4 {
			t.Errorf("Sync returned after calls for %q, want k4 and no k5", seen)
		}
		mustAdd(t, g, "k6", "v")
		synctest.Wait()
		// k7 is written after Sync is called, so Sync must not wait for it.
		time.AfterFunc(time.Second, func() { mustAdd(t, g, "k7", "v") })
		if err := g.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := called.Load(); got != 5 {
			t.Errorf("Sync returned after %d calls, want that for k6 and none for k7", got)
		}
		pass(time.Minute) // let the call for k7 finish
	})
}

// TestSyncReturnsDespiteEndlessUpdates checks that Sync returns even if a callback's queue is never empty.
func TestSyncReturnsDespiteEndlessUpdates(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		var n atomic.Int64
		unregister := nodetest.Register(t, g, "^k", func(key string, content []byte) {
			mustAdd(t, g, key, fmt.Sprint(n.Add(1)))
			time.Sleep(time.Second)
		})
		mustAdd(t, g, "k", "v")
		pass(time.Minute)
		before := n.Load()
		if err := g.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := n.Load() - before; got > 2 {
			t.Errorf("Sync returned after %d calls, want 2 at most", got)
		}
		unregister()
		pass(time.Minute) // let the running call finish, because it uses the node
	})
}

// TestSyncWaitsForSystemConfigs checks that Sync waits for a slow system config callback.
func TestSyncWaitsForSystemConfigs(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		told := false
		if _, err := g.RegisterSystemConfigCallback(func(*gossip.SystemConfig) {
			time.Sleep(time.Minute)
			told = true
		}); err != nil {
			t.Fatal(err)
		}
		if err := g.AddInfoProto(gossip.KeySystemConfig, new(gossip.SystemConfig), 0); err != nil {
			t.Fatal(err)
		}
		if err := g.Sync(t.Context()); err != nil || !told {
			t.Errorf("Sync = %v; the callback has returned: %v", err, told)
		}
	})
}

func TestSyncErrors(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.New(t, config(net, 1))
		cause := errors.New("enough")
		for range 3 {
			ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, cause)
			if err := g.Sync(ctx); !errors.Is(err, cause) {
				t.Errorf("Sync before Run = %v, want the cause", err)
			}
			cancel()
		}
		free := make(chan struct{})
		unregister := nodetest.Register(t, g, "^k", func(string, []byte) { <-free })
		mustAdd(t, g, "k", "v")
		stop := g.Start(t.Context())
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, cause)
		defer cancel()
		if err := g.Sync(ctx); !errors.Is(err, cause) {
			t.Errorf("Sync during a hanging callback = %v, want the cause", err)
		}
		time.AfterFunc(time.Second, unregister)
		if err := g.Sync(t.Context()); err != nil {
			t.Errorf("Sync with a callback that is unregistered meanwhile = %v", err)
		}
		nodetest.Register(t, g, "^k", func(string, []byte) { <-free })
		time.AfterFunc(time.Second, func() {
			mustStop(t, stop)
		})
		if err := g.Sync(t.Context()); !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("Sync as Run ends = %v, want ErrStopped", err)
		}
		close(free)
		synctest.Wait()
		if err := g.Sync(t.Context()); !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("Sync after Run = %v, want ErrStopped", err)
		}
	})
}

func TestWaitFor(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		time.AfterFunc(time.Minute, func() { mustAdd(t, a, "k", "1") })
		time.AfterFunc(2*time.Minute, func() { nodetest.MustDelete(t, a, "k") })
		time.AfterFunc(3*time.Minute, func() { mustAdd(t, a, "k", "2") })
		begin := time.Now()
		info, err := b.WaitFor(t.Context(), "k", nil)
		if string(info.Value) != "1" || err != nil || info.NodeID != 1 {
			t.Errorf("WaitFor any = %+v, %v, want 1", info, err)
		}
		info, err = b.WaitFor(t.Context(), "k", func(i gossip.Info) bool {
			return string(i.Value) != "1"
		})
		if string(info.Value) != "2" || err != nil {
			t.Errorf("WaitFor 2 = %+v, %v", info, err)
		}
		if waited := time.Since(begin); waited < 3*time.Minute ||
			waited > 3*time.Minute+time.Second {
			t.Errorf("WaitFor took %v, want 3m", waited)
		}
		stamp := info.Stamp
		time.AfterFunc(time.Minute, func() { mustAdd(t, a, "k", "2") })
		if info, err = b.WaitFor(t.Context(), "k", func(i gossip.Info) bool {
			return i.Stamp.After(stamp)
		}); err != nil {
			t.Errorf("WaitFor the same value written again = %+v, %v", info, err)
		}
	})
}

func TestWaitForErrors(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.New(t, config(net, 1))
		if _, err := g.WaitFor(t.Context(), "", nil); !errors.Is(err, gossip.ErrBadKey) {
			t.Errorf("WaitFor of no key = %v, want ErrBadKey", err)
		}
		cause := errors.New("enough")
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, cause)
		defer cancel()
		if _, err := g.WaitFor(ctx, "k", nil); !errors.Is(err, cause) {
			t.Errorf("WaitFor before Run = %v, want the cause", err)
		}
		mustAdd(t, g, "own", "v")
		if info, err := g.WaitFor(t.Context(), "own", nil); err != nil ||
			string(info.Value) != "v" {
			t.Errorf("WaitFor an own write = %+v, %v", info, err)
		}
		nodetest.MustDelete(t, g, "own")
		stop := g.Start(t.Context())
		time.AfterFunc(time.Second, func() {
			mustStop(t, stop)
		})
		if _, err := g.WaitFor(t.Context(), "own", nil); !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("WaitFor as Run ends = %v, want ErrStopped", err)
		}
		synctest.Wait()
		if _, err := g.WaitFor(t.Context(), "k", nil); !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("WaitFor after Run = %v, want ErrStopped", err)
		}
	})
}
