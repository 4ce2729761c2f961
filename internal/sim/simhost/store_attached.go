package simhost

// This file subjects a store that the application has given to a node to the crashes and faults of the node's host.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/storage"
)

var (
	_ simhook.Machine = Clock{}
	_ simhook.Machine = Transport{}
)

// AttachStore implements simhook.Machine.
func (c Clock) AttachStore(s simhook.Store) storage.Store { return c.r.attach(s) }

// AttachStore implements simhook.Machine.
func (t Transport) AttachStore(s simhook.Store) storage.Store { return t.r.attach(s) }

// An attachedStore makes a node's calls to the application's store. A call takes the same steps as a call of a [Store].
type attachedStore struct {
	r     *Run
	store storage.Store

	// wrapsHost is set once the application's store has passed a call on to the host's Store, which applies the faults itself.
	wrapsHost atomic.Bool
}

// attachedStores is the state of a host's attached stores that outlasts its runs. World.mu guards it.
type attachedStores struct {
	latest   []*attachedStore // those of the last run that had any
	unsynced []change         // the writes since a fault.StoreLost began, oldest first
	damaged  chan struct{}    // closed once Host.damage has finished; nil if it was never called
}

// A storeCall is a call of an attachedStore that is in progress.
type storeCall struct {
	s      *attachedStore
	key    string
	cancel context.CancelFunc
	put    *content // the value of a Put that has started, or nil; World.mu guards it
}

// callOf is the context key of a call of an attachedStore, whose value is that store.
type callOf struct{ host *Host }

// attach returns the store that a node of r uses in place of store. For the host's own store, it takes no lock, so it does not
// affect a seeded schedule.
func (r *Run) attach(store storage.Store) storage.Store {
	if own, ok := store.(Store); ok && own.r == r {
		return own
	}
	if remote, ok := store.(RemoteStore); ok && remote.Client() == r {
		return store
	}
	s := &attachedStore{r: r, store: store}
	r.host.attached.CompareAndSwap(nil, new(attachedStores))
	r.w.mu.Lock()
	defer r.w.mu.Unlock()
	if a := r.host.attached.Load(); !r.dead {
		a.latest = append(slices.DeleteFunc(a.latest, func(other *attachedStore) bool { return other.r != r }), s)
	}
	return s
}

// noteWrapper is called for each call of the host's Store. It finds out whether an attached store has made that call, which then has
// the context or at least the key of the node's call.
func (r *Run) noteWrapper(ctx context.Context, key string) {
	if r.host.attached.Load() == nil {
		return
	}
	if s, ok := ctx.Value(callOf{r.host}).(*attachedStore); ok {
		s.wrapsHost.Store(true)
		return
	}
	r.w.mu.Lock()
	defer r.w.mu.Unlock()
	for _, c := range r.storeCalls {
		if strings.Contains(key, c.key) {
			c.s.wrapsHost.Store(true)
		}
	}
}

// call runs f with a context that is canceled when the process stops. It fails if the process has stopped before or during the call.
func (s *attachedStore) call(ctx context.Context, what, key string, f func(context.Context, *storeCall) error) (err error) {
	r := s.r
	ctx, cancel := context.WithCancel(context.WithValue(ctx, callOf{r.host}, s))
	defer cancel()
	c := &storeCall{s: s, key: key, cancel: cancel}
	r.w.mu.Lock()
	r.storeCalls = append(r.storeCalls, c)
	isDead, damaged := r.dead, r.host.attached.Load().damaged
	r.w.mu.Unlock()
	defer func() {
		r.w.mu.Lock()
		defer r.w.mu.Unlock()
		r.storeCalls = slices.DeleteFunc(r.storeCalls, func(other *storeCall) bool { return other == c })
		if r.dead {
			err = fmt.Errorf("%s %q: %w", what, key, errDead)
		}
	}()
	if isDead {
		return errDead
	}
	if damaged != nil { // the process must find the store as the last crash has left it
		select {
		case <-damaged:
		case <-ctx.Done():
			return fmt.Errorf("%s %q: %w", what, key, ctx.Err())
		}
	}
	return f(ctx, c)
}

// readAttached calls f, which is a method of the application's store. The faults follow the call, because a node begins with
// a read, and only the call shows whether the store wraps that of the host.
func readAttached[T any](ctx context.Context, s *attachedStore, what, key string, f func(context.Context, string) (T, error)) (zero T, _ error) {
	var result T
	err := s.call(ctx, what, key, func(ctx context.Context, _ *storeCall) (err error) {
		result, err = f(ctx, key)
		if s.wrapsHost.Load() {
			return err
		}
		if injected := s.r.storeRequest(ctx, what, key, func(*call) {}, func() {}); injected != nil {
			return injected
		}
		return err
	})
	if err != nil {
		return zero, err
	}
	return result, nil
}

// write sets the content of key, unless a fault prevents that.
func (s *attachedStore) write(ctx context.Context, what, key string, next content) error {
	r := s.r
	return s.call(ctx, what, key, func(ctx context.Context, c *storeCall) error {
		if s.wrapsHost.Load() {
			return next.writeTo(ctx, s.store, key)
		}
		mayBeLost := false
		onStart := func(*call) {
			if next.exists {
				c.put = &next
			}
		}
		if err := r.storeRequest(ctx, what, key, onStart, func() { mayBeLost = r.w.faults.Has(fault.StoreLost, r.host.id) }); err != nil {
			return err
		}
		if mayBeLost {
			if err := s.noteUnsynced(ctx, key, next); err != nil {
				return err
			}
		}
		return next.writeTo(ctx, s.store, key)
	})
}

// noteUnsynced records how to undo a write that is about to be made during a fault.StoreLost.
func (s *attachedStore) noteUnsynced(ctx context.Context, key string, next content) error {
	previous, err := contentOf(ctx, s.store, key)
	if errors.Is(err, storage.ErrDamaged) {
		return ctx.Err() // there is no value to return to
	} else if err != nil {
		return err
	}
	r := s.r
	r.w.mu.Lock()
	defer r.w.mu.Unlock()
	if a := r.host.attached.Load(); !r.dead && r.w.faults.Has(fault.StoreLost, r.host.id) {
		next.value = slices.Clone(next.value)
		a.unsynced = append(a.unsynced, change{s, key, previous, next})
	}
	return ctx.Err()
}

func (s *attachedStore) Get(ctx context.Context, key string) ([]byte, error) {
	return readAttached(ctx, s, "get", key, s.store.Get)
}

func (s *attachedStore) List(ctx context.Context, prefix string) ([]string, error) {
	return readAttached(ctx, s, "list", prefix, s.store.List)
}

func (s *attachedStore) Put(ctx context.Context, key string, value []byte) error {
	return s.write(ctx, "put", key, content{value, true})
}

func (s *attachedStore) Delete(ctx context.Context, key string) error {
	return s.write(ctx, "delete", key, content{})
}
