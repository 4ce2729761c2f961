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

	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/storage"
)

// The stores in this file work until their backend fails, or their data has a realistic size.

// writing returns a store that passes each Put and Delete to a function, of which each instance has its own.
func writing(newWrite func(d *baseDisk) func(ctx context.Context, call func() error) error) breakStore {
	return func(d *baseDisk) brokenStore {
		s, write := baseStore{d}, newWrite(d)
		return brokenStore{baseStore: s,
			put: func(ctx context.Context, key string, value []byte) error {
				return write(ctx, func() error { return s.Put(ctx, key, value) })
			},
			del: func(ctx context.Context, key string) error {
				return write(ctx, func() error { return s.Delete(ctx, key) })
			}}
	}
}

var withoutRollback = writing(func(*baseDisk) func(context.Context, func() error) error {
	var isOpen atomic.Bool
	return func(ctx context.Context, call func() error) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		if isOpen.Swap(true) {
			return errors.New("a transaction is already open")
		}
		if err := call(); err != nil {
			return err
		}
		isOpen.Store(false)
		return nil
	}
})

// reportingFailureAs returns a store whose Get returns as instead of the error of its disk.
func reportingFailureAs(as error) breakStore {
	return getting(func(ctx context.Context, s baseStore, key string) ([]byte, error) {
		value, err := s.Get(ctx, key)
		if errors.Is(err, errDown) {
			err = as
		}
		return value, err
	})
}

// inParts returns a store that splits values into parts of 256 KiB, and replaces those one by one.
func inParts(between func()) breakStore {
	return func(d *baseDisk) brokenStore {
		s := baseStore{d}
		part := func(key string, i int) string { return fmt.Sprint(key, "#", i) }
		return brokenStore{baseStore: s,
			get: func(ctx context.Context, key string) ([]byte, error) {
				value, err := s.Get(ctx, key)
				for i := 1; err == nil && i < 5; i++ {
					more, _ := d.read(part(key, i))
					value = append(value, more...)
				}
				return value, err
			},
			put: func(ctx context.Context, key string, value []byte) error {
				const size = 256 << 10
				err := s.Put(ctx, key, value[:min(len(value), size)])
				for i := 1; err == nil && i < 5; i++ {
					if len(value) <= i*size {
						d.remove(part(key, i))
						continue
					}
					between()
					err = s.Put(ctx, part(key, i), value[i*size:min(len(value), (i+1)*size)])
				}
				return err
			}}
	}
}

// loading returns a store that reads its disk when it is opened, and finds only the keys that keep selects.
func loading(keep func(i int, value []byte) bool) breakStore {
	return func(d *baseDisk) brokenStore {
		values := d.image().values
		for i, key := range slices.Sorted(maps.Keys(values)) {
			if !keep(i, values[key]) {
				d.remove(key)
			}
		}
		return brokenStore{baseStore: baseStore{d}}
	}
}

var unrecoveringStores = []brokenStoreKind{
	{"interrupted", "does not roll back after a cancellation", withoutRollback},
	{"interrupted", "commits each part of a large value", inParts(func() {})},
	{"interrupted", "reads the response to a canceled request", func(d *baseDisk) brokenStore {
		var requests []string
		return getting(func(ctx context.Context, s baseStore, key string) ([]byte, error) {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			requests = append(requests, key)
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			key, requests = requests[0], requests[1:]
			return s.Get(context.Background(), key)
		})(d)
	}},

	{"outage", "does not roll back after an error", withoutRollback},
	{"outage", "takes a failure for damage", reportingFailureAs(storage.ErrDamaged)},
	{"outage", "takes a failure for a missing key", reportingFailureAs(storage.ErrNotFound)},
	{"outage", "takes a failure for an empty value", reportingFailureAs(nil)},
	{"outage", "takes a timeout of five seconds for damage", getting(func(ctx context.Context, s baseStore, key string) ([]byte, error) {
		if !s.disk.isDown.Load() {
			return s.Get(ctx, key)
		}
		select {
		case <-time.After(5 * time.Second):
			return nil, storage.ErrDamaged
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	})},
	{"outage", "keeps its first error", writing(func(*baseDisk) func(context.Context, func() error) error {
		var err error
		return func(_ context.Context, call func() error) error {
			if err == nil {
				err = call()
			}
			return err
		}
	})},
	{"outage", "keeps the error of connecting", writing(func(d *baseDisk) func(context.Context, func() error) error {
		isConnected := sync.OnceValue(func() bool { return !d.isDown.Load() })
		return func(_ context.Context, call func() error) error {
			if !isConnected() {
				return errDown
			}
			return call()
		}
	})},
	{"outage", "loses one of 50 connections with each error", writing(func(*baseDisk) func(context.Context, func() error) error {
		pool := make(chan struct{}, 50)
		return func(ctx context.Context, call func() error) error {
			select {
			case pool <- struct{}{}:
			case <-ctx.Done():
				return ctx.Err()
			}
			if err := call(); err != nil {
				return err
			}
			<-pool
			return nil
		}
	})},
	{"outage", "reports a failed commit only to the first of its writers", writing(func(*baseDisk) func(context.Context, func() error) error {
		var writers atomic.Int32
		return func(_ context.Context, call func() error) error {
			isFirst := writers.Add(1) == 1
			defer writers.Add(-1)
			pause()
			err := call()
			if isFirst {
				return err
			}
			return nil
		}
	})},
	{"outage", "leaves a goroutine behind with each error", writing(func(d *baseDisk) func(context.Context, func() error) error {
		return func(_ context.Context, call func() error) error {
			err := call()
			if err != nil {
				go idleWorker(d.over)
			}
			return err
		}
	})},
	{"outage", "skips a write that its cache has, and the disk has not", func(d *baseDisk) brokenStore {
		c := &cache{values: map[string][]byte{}}
		return putting(func(ctx context.Context, s baseStore, key string, value []byte) error {
			if old, ok := c.get(key); ok && bytes.Equal(old, value) {
				return nil
			}
			c.put(key, value)
			return s.Put(ctx, key, value)
		})(d)
	}},
	{"outage", "caches a failed read as a missing key", func(d *baseDisk) brokenStore {
		var missing sync.Map
		return getting(func(ctx context.Context, s baseStore, key string) ([]byte, error) {
			if _, ok := missing.Load(key); ok {
				return nil, storage.ErrNotFound
			}
			value, err := s.Get(ctx, key)
			if err != nil {
				missing.Store(key, true)
			}
			return value, err
		})(d)
	}},
	{"outage", "has an empty index after it failed to load", func(d *baseDisk) brokenStore {
		var once sync.Once
		load := func() (err error) {
			once.Do(func() {
				if d.isDown.Load() {
					err = errDown
					clear(d.values)
				}
			})
			return err
		}
		return withStore(baseStore{d}, func(context.Context) error { return load() })
	}},
	{"outage", "removes the old value first", putting(func(ctx context.Context, s baseStore, key string, value []byte) error {
		s.disk.remove(key)
		return s.Put(ctx, key, value)
	})},
	{"outage", "ignores an error in flushing a large value", putting(func(ctx context.Context, s baseStore, key string, value []byte) error {
		if s.disk.isDown.Load() && len(value) > 64<<10 {
			s.disk.write(key, bytes.Clone(value[:64<<10]))
			return nil
		}
		return s.Put(ctx, key, value)
	})},
	{"outage", "takes a failed Delete for one of a missing key", deleting(func(ctx context.Context, s baseStore, key string) error {
		s.Delete(ctx, key)
		return nil
	})},
	{"outage", "appends to the part of a record that a failed Put has left", func(d *baseDisk) brokenStore {
		s := reading(d, func(key string, value []byte) {
			if _, isTorn := d.read("torn"); !isTorn { // the next start does not read beyond a torn record
				d.write(key, value)
			}
		}, nothing)
		put := s.put
		s.put = func(ctx context.Context, key string, value []byte) error {
			if d.isDown.Load() {
				d.write("torn", nil)
				return errDown
			}
			return put(ctx, key, value)
		}
		return s
	}},
}

var storesOfSmallData = []brokenStoreKind{
	{"atomic", "replaces the parts of a large value one by one", inParts(func() { time.Sleep(10 * time.Microsecond) })},
	{"crash-during-put", "replaces the parts of a large value one by one", inParts(func() { time.Sleep(time.Millisecond) })},
	{"reopen", "cannot load a line above 64 KiB", loading(func(_ int, value []byte) bool { return len(value) <= 64<<10 })},
	{"crash-after-put", "writes a large value in the background", putting(func(ctx context.Context, s baseStore, key string, value []byte) error {
		if len(value) <= 64<<10 {
			return s.Put(ctx, key, value)
		}
		value = bytes.Clone(value)
		time.AfterFunc(time.Second, func() { s.disk.write(key, value) })
		return nil
	})},
	{"history", "loads only a page of 1,000 keys", loading(func(i int, _ []byte) bool { return i < 1000 })},
	{"crash-after-put", "removes its log when it is opened", func(d *baseDisk) brokenStore {
		const log = "log/"
		maps.DeleteFunc(d.values, func(key string, _ []byte) bool { return strings.HasPrefix(key, log) })
		return reading(d, func(key string, value []byte) { d.write(log+key, value) }, func(c *cache) { maps.Copy(d.values, c.values) })
	}},
}

// TestWrongAnswerAfterOutage checks that the suite does not repeat a Get until the store gives the right answer.
func TestWrongAnswerAfterOutage(t *testing.T) {
	for _, answer := range []error{errDown, storage.ErrNotFound} {
		err := inBubble(t, func(t *testing.T) error {
			return storeCase(t, func(s storage.Store) storage.Store {
				var isRecovering atomic.Bool
				return &gossipfake.Store{Base: s, GetFunc: func(ctx context.Context, key string) ([]byte, error) {
					value, err := s.Get(ctx, key)
					switch {
					case err == nil && isRecovering.Swap(false):
						return nil, answer
					case err != nil && !errors.Is(err, storage.ErrNotFound):
						isRecovering.Store(true)
					}
					return value, err
				}}
			})
		})
		if want := answer == storage.ErrNotFound; (err != nil) != want {
			t.Errorf("for a store whose first Get after an outage returns %q, the case returned %v, want an error: %t", answer, err, want)
		}
	}
}
