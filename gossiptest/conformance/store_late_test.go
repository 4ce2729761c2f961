package conformance_test

import (
	"bytes"
	"context"
	"testing"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// writingLate returns a store in which a canceled call of method takes effect after the next call of trigger for its key.
func writingLate(method, trigger string) breakStore {
	return func(d *baseDisk) brokenStore {
		s, late := baseStore{d}, map[string]func(context.Context) error{}
		call := func(ctx context.Context, name, key string, f func(context.Context) error) error {
			pause()
			if err := ctx.Err(); err != nil {
				if name == method {
					late[key] = f
				}
				return err
			}
			err := f(context.Background())
			if name == trigger && late[key] != nil {
				late[key](context.Background())
			}
			if name == trigger || name != "Get" {
				delete(late, key)
			}
			return err
		}
		return brokenStore{baseStore: s,
			get: func(ctx context.Context, key string) (value []byte, err error) {
				err = call(ctx, "Get", key, func(ctx context.Context) (err error) { value, err = s.Get(ctx, key); return err })
				return value, err
			},
			put: func(ctx context.Context, key string, value []byte) error {
				value = bytes.Clone(value)
				return call(ctx, "Put", key, func(ctx context.Context) error { return s.Put(ctx, key, value) })
			},
			del: func(ctx context.Context, key string) error {
				return call(ctx, "Delete", key, func(ctx context.Context) error { return s.Delete(ctx, key) })
			}}
	}
}

// TestLateWritesPass checks that a failed write may take effect even after a later one has succeeded.
func TestLateWritesPass(t *testing.T) {
	for _, method := range []string{"Put", "Delete"} {
		for _, trigger := range shortrun.Rows(2, []string{"Get", "Put"}) {
			for _, name := range []string{"context-ends", "interrupted"} {
				h := baseStores(writingLate(method, trigger))
				if err := inBubble(t, func(t *testing.T) error { return runStoreCase(t, name, h) }); err != nil {
					t.Errorf("for a canceled %s that takes effect after the next %s: %v", method, trigger, err)
				}
			}
		}
	}
}
