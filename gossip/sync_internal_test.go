package gossip

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
)

// TestAbandonedSyncIsFreed checks that canceled Sync calls do not accumulate while a callback is blocked.
func TestAbandonedSyncIsFreed(t *testing.T) {
	l := newLoop(t.Context(), new(Gossip), new(core.Config))
	r := callbackQueue(record("k", 1))
	var e Event
	r.pop(&e) // the callback is now running
	l.subscriptions.unsettle(r)
	for n := range uint64(3) {
		c := &command{Command: core.Command{N: n, Op: core.OpSync}, until: untilCallbacksReturn,
			reply: make(chan response, 1)}
		l.calls[n] = c
		if !l.deferReply(c) {
			t.Error("waitsOn does not wait for a busy callback")
		}
		if len(l.calls) != 1 || len(r.syncs) != 1 {
			t.Errorf("the loop has %d calls and the callback %d, want the last one only",
				len(l.calls), len(r.syncs))
		}
		c.abandoned.Store(true)
	}
}

// TestAbandonedSyncBeforeRemovedEvent adds and deletes entries behind the queue marker of a canceled Sync. The
// abandoned markers must not accumulate.
func TestAbandonedSyncBeforeRemovedEvent(t *testing.T) {
	w := callbackQueue(record("k", 1))
	var e Event
	w.pop(&e) // the callback is now running
	for range 3 {
		c := &command{reply: make(chan response, 1)}
		w.await(&syncCall{c: c})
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
	g := &Gossip{env: env{inbox: newInbox()}, records: new(readindex.Index)}
	l := newLoop(t.Context(), g, new(core.Config))
	r := newCallback(g, keymatch.Exact(KeySystemConfig), "", func(*core.Record) {})
	r.isSystemConfig = true
	l.subscriptions.add(r)
	g.goroutines.Wait(nil)
	r.release()
	for _, m := range l.g.inbox.close() {
		l.handle(m)
	}
	if n := len(l.subscriptions.index.Match(KeySystemConfig, nil)); n != 0 {
		t.Errorf("%d callbacks are registered, want none", n)
	}
}
