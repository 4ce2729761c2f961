package watches

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
)

// TestAbandonedSyncBeforeRemovedEvent adds and deletes entries behind the barrier of a canceled Sync. The
// abandoned barriers must not accumulate.
func TestAbandonedSyncBeforeRemovedEvent(t *testing.T) {
	w := callbackQueue(t, record("k", 1))
	w.pop() // the callback is now running
	for range 3 {
		c := &syncCall{abandoned: new(atomic.Bool)}
		w.await(c)
		w.push(changeOf(core.Added, "a", 1))
		w.push(changeOf(core.Added, "b", 1))
		w.push(changeOf(core.Deleted, "a", 2))
		w.push(changeOf(core.Deleted, "b", 2))
		c.abandoned.Store(true)
	}
	if w.live.size != 1 || len(w.syncs) != 1 {
		t.Errorf("%d barriers are queued and %d Syncs wait, want the last one only", w.live.size, len(w.syncs))
	}
}

// TestUnregisteredSystemConfigCallbackIsFreed checks that the event loop drops its reference to an unregistered
// system config callback.
func TestUnregisteredSystemConfigCallbackIsFreed(t *testing.T) {
	g := newNode(t)
	r := g.callback(keymatch.Exact("system-db"))
	r.opts.IsSystemConfig = true
	g.Add(r)
	g.goroutines.Wait(nil)
	r.Release()
	g.runPosted()
	if n := len(g.index.Match("system-db", nil)); n != 0 {
		t.Errorf("%d callbacks are registered, want none", n)
	}
}

// TestAbandonedSyncsDoNotAccumulate cancels Sync calls while a consumer is stuck.
func TestAbandonedSyncsDoNotAccumulate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		w := n.start(Options{Sync: true})
		n.publish(core.Added, "a", 1)
		for range 3 {
			abandoned := new(atomic.Bool)
			if !n.Await(abandoned, func() {}) {
				t.Error("Await does not wait for a busy consumer")
			}
			if len(w.syncs) != 1 || w.live.barriers != 1 {
				t.Errorf("the watch has %d Sync calls and %d barriers, want the last one only", len(w.syncs), w.live.barriers)
			}
			abandoned.Store(true)
		}
	})
}

// TestSyncWaitsForEachBusyConsumer also checks that a release ends the wait, and that idle consumers are visited once.
func TestSyncWaitsForEachBusyConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		batched := n.start(Options{Sync: true})
		released := n.start(Options{Sync: true})
		n.start(Options{}) // never takes its events
		n.publish(core.Added, "a", 1)

		done := 0
		n.Await(new(atomic.Bool), func() { done++ })
		released.Release()
		batched.TakeBatch(func(Item) {})
		n.runUntilIdle()
		if done != 0 {
			t.Error("the Sync call is complete while a consumer is handling its batch")
		}

		batched.TakeBatch(func(Item) {})
		n.runUntilIdle()
		if done != 1 {
			t.Errorf("the Sync call was completed %d times, want once", done)
		}

		pending := n.Await(new(atomic.Bool), func() { t.Error("done is called although Await has returned false") })
		if pending || n.Unsettled() != 0 {
			t.Errorf("with idle consumers, Await = %t and Unsettled = %d, want false and 0", pending, n.Unsettled())
		}
	})
}
