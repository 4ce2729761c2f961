package conformance_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/storage"
)

// baseDisk holds the data of an in-memory store that survives a simulated restart.
type baseDisk struct {
	over chan struct{} // closed at the end of the test, to release hanging calls

	isDown atomic.Bool // makes the calls of a baseStore fail

	mu     sync.Mutex // guards values
	values map[string][]byte
}

func (d *baseDisk) read(key string) ([]byte, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	value, ok := d.values[key]
	return value, ok
}

func (d *baseDisk) write(key string, value []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.values[key] = value
}

func (d *baseDisk) remove(key string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.values, key)
}

// keys returns the keys that match, sorted.
func (d *baseDisk) keys(matches func(key string) bool) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	var keys []string
	for key := range d.values {
		if matches(key) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// image returns a disk with the current contents of d.
func (d *baseDisk) image() *baseDisk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &baseDisk{over: d.over, values: maps.Clone(d.values)}
}

var errDown = errors.New("the disk is down")

// baseStore is the simplest store that satisfies the whole contract. The broken stores are built on it.
type baseStore struct{ disk *baseDisk }

var _ storage.Store = baseStore{}

func (s baseStore) Get(ctx context.Context, key string) ([]byte, error) {
	if ctx.Err() != nil {
		return nil, fmt.Errorf("get: %w", ctx.Err())
	}
	if s.disk.isDown.Load() {
		return nil, errDown
	}
	value, ok := s.disk.read(key)
	if !ok {
		return nil, fmt.Errorf("get: %w", storage.ErrNotFound)
	}
	return bytes.Clone(value), nil
}

func (s baseStore) Put(ctx context.Context, key string, value []byte) error {
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("put: %w", ctx.Err())
	case s.disk.isDown.Load():
		return errDown
	case len(key) > 1000 || len(value) > 2<<20:
		return errors.New("put: too long")
	}
	s.disk.write(key, append([]byte{}, value...))
	return nil
}

func (s baseStore) Delete(ctx context.Context, key string) error {
	if ctx.Err() != nil {
		return fmt.Errorf("delete: %w", ctx.Err())
	}
	if s.disk.isDown.Load() {
		return errDown
	}
	s.disk.remove(key)
	return nil
}

func (s baseStore) List(ctx context.Context, prefix string) ([]string, error) {
	if ctx.Err() != nil {
		return nil, fmt.Errorf("list: %w", ctx.Err())
	}
	if s.disk.isDown.Load() {
		return nil, errDown
	}
	return s.disk.keys(func(key string) bool { return strings.HasPrefix(key, prefix) }), nil
}

// brokenStore is a base store with some methods replaced.
type brokenStore struct {
	baseStore
	get  func(ctx context.Context, key string) ([]byte, error)
	put  func(ctx context.Context, key string, value []byte) error
	del  func(ctx context.Context, key string) error
	list func(ctx context.Context, prefix string) ([]string, error)
	end  func() // called before the store is closed, but not before it crashes
}

func (s brokenStore) Get(ctx context.Context, key string) ([]byte, error) {
	if s.get != nil {
		return s.get(ctx, key)
	}
	return s.baseStore.Get(ctx, key)
}

func (s brokenStore) Put(ctx context.Context, key string, value []byte) error {
	if s.put != nil {
		return s.put(ctx, key, value)
	}
	return s.baseStore.Put(ctx, key, value)
}

func (s brokenStore) Delete(ctx context.Context, key string) error {
	if s.del != nil {
		return s.del(ctx, key)
	}
	return s.baseStore.Delete(ctx, key)
}

func (s brokenStore) List(ctx context.Context, prefix string) ([]string, error) {
	if s.list != nil {
		return s.list(ctx, prefix)
	}
	return s.baseStore.List(ctx, prefix)
}

// breakStore returns a store on a disk that is broken in some way.
type breakStore func(d *baseDisk) brokenStore

// withStore returns a store whose calls first wait for wait, if that is not nil.
func withStore(s baseStore, wait func(context.Context) error) brokenStore {
	return brokenStore{
		baseStore: s,
		get: func(ctx context.Context, key string) ([]byte, error) {
			if err := wait(ctx); err != nil {
				return nil, err
			}
			return s.Get(ctx, key)
		},
		put: func(ctx context.Context, key string, value []byte) error {
			return errors.Join(wait(ctx), s.Put(ctx, key, value))
		},
		del: func(ctx context.Context, key string) error { return errors.Join(wait(ctx), s.Delete(ctx, key)) },
		list: func(ctx context.Context, prefix string) ([]string, error) {
			if err := wait(ctx); err != nil {
				return nil, err
			}
			return s.List(ctx, prefix)
		},
	}
}

// baseStores returns the harness of the base store, broken by br unless that is nil.
func baseStores(br breakStore) conformance.StoreHarness {
	var disk *baseDisk // the disk of the current case
	open := func(d *baseDisk) storage.Store {
		if br != nil {
			return br(d)
		}
		return baseStore{d}
	}
	return conformance.StoreHarness{
		Open: func(t *testing.T, _ string) storage.Store {
			disk = &baseDisk{over: make(chan struct{}), values: map[string][]byte{}}
			if t != nil {
				t.Cleanup(func() { close(disk.over) })
			}
			return open(disk)
		},
		Reopen: func(_ *testing.T, s storage.Store, _ string) storage.Store {
			if b, ok := s.(brokenStore); ok && b.end != nil {
				b.end()
			}
			return open(disk)
		},
		Crash: func(*testing.T, storage.Store, string, string) storage.Store {
			over := disk.over
			disk = disk.image()
			disk.over = over
			return open(disk)
		},
		Second: func(*testing.T, string) (storage.Store, error) { return open(disk), nil },
		Flaky: func(*testing.T, string) (storage.Store, func(bool)) {
			disk = &baseDisk{over: disk.over, values: map[string][]byte{}}
			return open(disk), disk.isDown.Store
		},
		Waiting: func(*testing.T, string) storage.Store {
			s, ok := open(disk).(brokenStore)
			if ok && s.get != nil {
				return s
			}
			return withStore(baseStore{disk}, func(ctx context.Context) error {
				<-ctx.Done()
				return nil
			})
		},
		Failing: func(*testing.T, string) storage.Store {
			s, ok := open(disk).(brokenStore)
			if ok && s.get != nil {
				return s
			}
			return withStore(baseStore{disk}, func(context.Context) error { return errBroken })
		},
	}
}

// pause lets all other goroutines run. In a bubble it takes no time.
func pause() { time.Sleep(time.Nanosecond) }
