package watches

import (
	"sync/atomic"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
)

// TestAbandonedSyncBeforeRemovedEvent adds and deletes entries behind the queue marker of a canceled Sync. The
// abandoned markers must not accumulate.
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
		t.Errorf("%d markers are queued and %d Syncs wait, want the last one only", w.live.size, len(w.syncs))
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
