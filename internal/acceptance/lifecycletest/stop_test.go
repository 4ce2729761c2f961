package lifecycletest

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// TestConcurrentStopsBothWait stops a node from two goroutines during a callback. Both must wait until the callback
// returns.
func TestConcurrentStopsBothWait(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.New(t, config(net, 1))
		nodetest.Register(t, g, "^k", func(string, []byte) { time.Sleep(time.Second) })
		mustAdd(t, g, "k", "v")
		stop := g.Start(t.Context())
		pass(time.Millisecond)
		begin := time.Now()
		var stopping sync.WaitGroup
		for range 2 {
			stopping.Go(func() {
				mustStop(t, stop)
				if took, want := time.Since(begin), time.Second-time.Millisecond; took != want {
					t.Errorf("stop took %v, want until the end of the call: %v", took, want)
				}
			})
		}
		stopping.Wait()
	})
}

// TestStopUnblocksWaitsInCallbacks blocks callbacks in WaitFor, Sync and Watch. Stopping the node must unblock
// them, so that Run returns immediately.
func TestStopUnblocksWaitsInCallbacks(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, err := gossip.New(config(net, 1))
		if err != nil {
			t.Fatal(err)
		}
		ctx := t.Context()
		var ended atomic.Int64
		stopped := func(what string, err error) {
			if !errors.Is(err, gossip.ErrStopped) {
				t.Errorf("%s in a callback returned %v, want ErrStopped", what, err)
			}
			ended.Add(1)
		}
		nodetest.Register(t, g, "^k$", func(string, []byte) {
			_, err := g.WaitFor(ctx, "never", nil)
			stopped("WaitFor", err)
		})
		nodetest.Register(t, g, "^k$", func(string, []byte) { stopped("Sync", g.Sync(ctx)) })
		nodetest.Register(t, g, "^k$", func(string, []byte) {
			events, err := g.Watch(ctx, "^never$", nil)
			if err != nil {
				t.Error(err)
				return
			}
			for e := range events {
				t.Errorf("event %q, want none", nodetest.EventText(e))
			}
			_, err = g.Watch(ctx, "^never$", nil)
			stopped("Watch", err)
		})
		mustAdd(t, g, "k", "v")
		stop := g.Start(ctx)
		pass(time.Minute)
		if got := ended.Load(); got != 0 {
			t.Errorf("%d waits ended before the node, want none", got)
		}
		begin := time.Now()
		mustStop(t, stop)
		if took := time.Since(begin); took != 0 {
			t.Errorf("stop took %v, want no time", took)
		}
		if got := ended.Load(); got != 3 {
			t.Errorf("%d waits ended with the node, want 3", got)
		}
	})
}

// TestBlockedCallbackDoesNotHideStoreError stops a node while a callback is blocked and the disk is full. The error
// from Run must report both.
func TestBlockedCallbackDoesNotHideStoreError(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var memory storage.Memory
		full := errors.New("disk full")
		put := func(ctx context.Context, key string, value []byte) error {
			if strings.HasPrefix(key, "gossip.log.") {
				return full
			}
			return memory.Put(ctx, key, value)
		}
		g, stop := startStop(t, nodetest.PersistentConfig(net, 1, &gossipfake.Store{Base: &memory, PutFunc: put}))
		release := make(chan struct{})
		defer close(release)
		hang := func(string, []byte) { <-release }
		if _, err := g.RegisterCallback(gossip.MakePrefixPattern("kept"), hang); err != nil {
			t.Fatal(err)
		}
		mustAdd(t, g, "kept:k", "v")
		pass(10 * time.Millisecond)
		if err := stop(); !errors.Is(err, full) || !strings.Contains(err.Error(), "waiting for callback") {
			t.Errorf("Run() = %v, want an error that names the callback and wraps %q", err, full)
		}
	})
}
