package simhost

// This file makes attached stores lose data. It can do so only through their methods, and ignores their errors.

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/storage"
)

const (
	nodePrefix    = "gossip."        // begins all keys of a node
	damageTimeout = 30 * time.Second // limits the wait for a store that does not respond
)

// A content is the value of a key in a store, or its absence.
type content struct {
	value  []byte
	exists bool
}

func contentOf(ctx context.Context, s storage.Store, key string) (content, error) {
	value, err := s.Get(ctx, key)
	if errors.Is(err, storage.ErrNotFound) {
		return content{}, nil
	}
	return content{value, true}, err
}

func (c content) writeTo(ctx context.Context, s storage.Store, key string) error {
	if c.exists {
		return s.Put(ctx, key, c.value)
	}
	return s.Delete(ctx, key)
}

// A change is a write to an attached store.
type change struct {
	s        *attachedStore
	key      string
	from, to content
}

// undo reverts c, unless it has had no effect, or another process has changed the key since.
func (c change) undo(ctx context.Context) {
	if now, err := contentOf(ctx, c.s.store, c.key); err == nil && now.exists == c.to.exists && bytes.Equal(now.value, c.to.value) {
		_ = c.from.writeTo(ctx, c.s.store, c.key)
	}
}

// DamageAttachedStores does to the attached stores what Crash does to the host's own under the faults StoreLost and StoreTorn.
// Call it just before the crash, after which the application may close its store. No step passes during the call.
func (r *Run) DamageAttachedStores() {
	a := r.host.attached.Load()
	if a == nil {
		return
	}
	var lost, torn []change
	r.w.mu.Lock()
	lost, a.unsynced = a.unsynced, nil
	for _, c := range r.storeCalls {
		if c.put != nil && r.w.faults.Has(fault.StoreTorn, r.host.id) {
			torn = append(torn, change{s: c.s, key: c.key, to: content{slices.Clone(c.put.value[:len(c.put.value)/2]), true}})
		}
	}
	r.w.mu.Unlock()
	if len(lost)+len(torn) == 0 {
		return
	}
	r.host.damage(func(ctx context.Context) {
		for _, c := range slices.Backward(lost) {
			if !c.s.wrapsHost.Load() {
				c.undo(ctx)
			}
		}
		for _, c := range torn {
			if !c.s.wrapsHost.Load() {
				_ = c.to.writeTo(ctx, c.s.store, c.key)
			}
		}
	})
}

// WipeAttachedStores deletes the keys of nodes from the stores that the host has last used. Other keys may belong to anyone. If the host
// is up, call it just before the crash, as [Run.DamageAttachedStores].
func (h *Host) WipeAttachedStores() {
	a := h.attached.Load()
	if a == nil {
		return
	}
	h.w.mu.Lock()
	stores := slices.DeleteFunc(slices.Clone(a.latest), func(s *attachedStore) bool { return s.wrapsHost.Load() })
	a.unsynced = nil
	for _, r := range h.runs {
		for _, c := range r.storeCalls {
			c.put = nil // a torn write must not follow the wipe
		}
	}
	h.w.mu.Unlock()
	if len(stores) == 0 {
		return
	}
	h.damage(func(ctx context.Context) {
		for _, s := range stores {
			keys, _ := s.store.List(ctx, nodePrefix)
			slices.Sort(keys)
			for _, key := range keys {
				_ = s.store.Delete(ctx, key)
			}
		}
	})
}

// damage calls f on a new goroutine, and returns once f has returned or blocked. A slow store must not delay a crash, so the
// host's next process waits for f instead.
func (h *Host) damage(f func(context.Context)) {
	a, done := h.attached.Load(), make(chan struct{})
	h.w.mu.Lock()
	earlier := a.damaged
	a.damaged = done
	h.w.mu.Unlock()
	go func() {
		defer close(done)
		if earlier != nil {
			<-earlier
		}
		ctx, cancel := context.WithTimeout(context.Background(), damageTimeout)
		defer cancel()
		f(ctx)
	}()
	h.w.awaitIdle()
}
