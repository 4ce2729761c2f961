package conformance_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
)

var errLocked = errors.New("database is locked")

// A lockWait is what a call does while another process holds the lock of its database.
type lockWait func(ctx context.Context) error

// lockedOut returns a store in which one method calls wait while the disk is down. The other methods fail immediately.
func lockedOut(method string, wait lockWait) breakStore {
	return func(d *baseDisk) brokenStore {
		locked := withStore(baseStore{d}, func(ctx context.Context) error {
			if err := ctx.Err(); err != nil || !d.isDown.Load() {
				return err
			}
			return wait(ctx)
		})
		s := brokenStore{baseStore: baseStore{d}}
		switch method {
		case "Get":
			s.get = locked.get
		case "List":
			s.list = locked.list
		case "Put":
			s.put = locked.put
		case "Delete":
			s.del = locked.del
		}
		return s
	}
}

// busyTimeout waits as SQLite does, without regard to the context.
func busyTimeout(d time.Duration) lockWait {
	return func(context.Context) error {
		time.Sleep(d)
		return errLocked
	}
}

var blockedStores = []brokenStoreKind{
	{"blocked", "ignores its context during a busy timeout", lockedOut("Put", busyTimeout(5*time.Second))},
}

// TestWaitForLock checks which waits for a lock fail a store, in each method, and whether Flaky or Waiting holds the lock.
func TestWaitForLock(t *testing.T) {
	var calls atomic.Int32
	for _, tt := range shortrun.Rows(4, []struct {
		how      string
		wait     lockWait
		isBroken bool
	}{
		{how: "busy timeout of 2s", wait: busyTimeout(2 * time.Second), isBroken: true},
		{how: "busy timeout of 10s", wait: busyTimeout(10 * time.Second), isBroken: true},
		{how: "checks the context only afterward", isBroken: true, wait: func(ctx context.Context) error {
			return errors.Join(busyTimeout(5*time.Second)(ctx), ctx.Err())
		}},
		{how: "can be canceled only while it connects", isBroken: true, wait: func(ctx context.Context) error {
			lingering{connecting: 50 * time.Millisecond, delay: 3 * time.Second}.wait(ctx, nil)
			return ctx.Err()
		}},
		{how: "checks the context between short timeouts", wait: func(ctx context.Context) error {
			for ctx.Err() == nil {
				time.Sleep(500 * time.Millisecond)
			}
			return ctx.Err()
		}},
		{how: "is delayed in two of three calls", wait: func(ctx context.Context) error {
			<-ctx.Done()
			if calls.Add(1)%3 != 0 {
				time.Sleep(3 * time.Second)
			}
			return ctx.Err()
		}},
	}) {
		wantResult := func(t *testing.T, method string, err error) {
			t.Helper()
			if isBlamed := strings.Contains(fmt.Sprint(err), method+" was still waiting"); isBlamed != tt.isBroken || err != nil && !isBlamed {
				t.Errorf("the case returned %v, want a failure that blames %s: %t", err, method, tt.isBroken)
			}
		}
		for _, method := range []string{"Get", "List", "Put", "Delete"} {
			t.Run(tt.how+"/Flaky/"+method, func(t *testing.T) {
				h := baseStores(lockedOut(method, tt.wait))
				wantResult(t, method, inBubble(t, func(t *testing.T) error { return runStoreCase(t, "blocked", h) }))
			})
		}
		t.Run(tt.how+"/Waiting", func(t *testing.T) {
			h := baseStores(nil)
			h.Waiting = func(*testing.T, string) storage.Store {
				return guarded(nil, func(ctx context.Context, _ func() error) error { return errors.Join(tt.wait(ctx), ctx.Err()) })
			}
			wantResult(t, "Get", inBubble(t, func(t *testing.T) error { return runStoreCase(t, "waiting", h) }))
		})
	}
}

// TestSlowWriteIsNoWait uses stores whose writes take two seconds and cannot be interrupted, as on a busy disk.
func TestSlowWriteIsNoWait(t *testing.T) {
	for name, store := range map[string]breakStore{
		"always slow": putting(func(ctx context.Context, s baseStore, key string, value []byte) error {
			time.Sleep(2 * time.Second)
			return s.Put(ctx, key, value)
		}),
		"slow but successful in an outage": putting(func(ctx context.Context, s baseStore, key string, value []byte) error {
			if !s.disk.isDown.Load() {
				return s.Put(ctx, key, value)
			}
			time.Sleep(2 * time.Second)
			s.disk.write(key, value)
			return nil
		}),
	} {
		if err := inBubble(t, func(t *testing.T) error { return runStoreCase(t, "blocked", baseStores(store)) }); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
