package conformance_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
)

func storeAdvice(t *testing.T, name string, h conformance.StoreHarness) (advice string, err error) {
	cases := conformance.StoreCases(h)
	c := cases[slices.IndexFunc(cases, func(c conformance.StoreCase) bool { return c.Name == name })]
	err = inBubble(t, func(t *testing.T) (err error) {
		advice, err = c.Advice(t, h)
		return err
	})
	return advice, err
}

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

func TestLateWrite(t *testing.T) {
	for _, method := range []string{"Put", "Delete"} {
		correct, broken := baseStores(writingLate(method, "Get")), baseStores(writingLate(method, "Put"))
		if _, err := storeAdvice(t, "context-ends", correct); err != nil {
			t.Errorf("for a %s that takes effect after a Get, the case returned %v, want nil", method, err)
		}
		want := "late write: an earlier " + method
		_, err := storeAdvice(t, "context-ends", broken)
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("the case returned %v, want an error with %q", err, want)
		}
		wantRule(t, err, "A Put or Delete that has returned an error", "../../storage/storage.go")
		if testing.Short() {
			continue
		}

		if advice, err := storeAdvice(t, "interrupted", correct); advice != "" || err != nil {
			t.Errorf("for a %s that takes effect after a Get, the case returned %q, %v, want neither", method, advice, err)
		}
		if advice, err := storeAdvice(t, "interrupted", broken); !strings.Contains(advice, want) || err != nil {
			t.Errorf("the case returned %q, %v, want only advice with %q", advice, err, want)
		}
	}
}
