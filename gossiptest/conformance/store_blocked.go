package conformance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/storage"
)

// The code in this file fails a store whose calls wait without regard to their context, even if a timeout of the store ends the wait.

const (
	// blockedAfter is how long a call runs before it is canceled. By then, it should have sent its request or found its lock taken.
	blockedAfter = 10 * tick

	// cancelLimit is how long a store may take to return from a wait after the cancellation. It is below the busy timeouts
	// that programs use, which last for a few seconds.
	cancelLimit = time.Second

	// cancelAttempts is how often in a row a method must exceed the limit, because a busy machine or server can delay any one call.
	cancelAttempts = 3
)

// tryBlocked cancels each method in each mode of failure. Unlike the harness's Waiting, Flaky can block some methods only, as a
// database's write lock does.
func tryBlocked(ctx context.Context, tr *storeTrial) {
	var dir string
	tr.onTest(ctx, func() { dir = tr.newDir() })
	l, setFailing := ledger{}, tr.openFlaky(ctx, dir)
	tr.insist(ctx, l, afterEarlierOutage, "kept", []byte("value"))
	for mode := range failureModes {
		// A store need not interrupt its work, so the limit grows with the time that a write takes on this disk or server.
		key := fmt.Sprint("key/", mode)
		var work time.Duration
		tr.mustRepeat(ctx, "after an outage", func(ctx context.Context) error {
			began := time.Now()
			err := l.write(ctx, tr.s, key, []byte("old"))
			work = time.Since(began)
			return err
		})
		limit := cancelLimit + 2*work

		setFailing(true)
		err := errors.Join(
			returnsEarly(ctx, "Get", limit, func(ctx context.Context) error {
				_, err := tr.s.Get(ctx, "kept")
				return err
			}),
			returnsEarly(ctx, "List", limit, func(ctx context.Context) error {
				_, err := tr.s.List(ctx, "")
				return err
			}),
			returnsEarly(ctx, "Put", limit, func(ctx context.Context) error { return tr.s.Put(ctx, key, []byte("new")) }),
			returnsEarly(ctx, "Delete", limit, func(ctx context.Context) error { return tr.s.Delete(ctx, key) }),
		)
		setFailing(false)
		tr.mustAfter("while the backend was failing", err)
	}
}

// returnsEarly makes a call of the named method, and cancels it if it blocks. It returns an error if the call outlasts the cancellation
// by limit in every attempt. A late call that succeeds does not count, because it has been working and not only waiting.
//
// An attempt begins only when the previous call has returned. Otherwise it could queue behind that call, in a wait that it does interrupt.
func returnsEarly(ctx context.Context, method string, limit time.Duration, call func(context.Context) error) error {
	var err error
	for range cancelAttempts {
		ending, cancel := context.WithCancel(ctx)
		done := background(func() error { return call(ending) })
		_, hasReturned := await(done, blockedAfter)
		cancel()
		if !hasReturned {
			_, hasReturned = await(done, limit)
		}
		if hasReturned {
			return nil
		}
		err = <-done
		if err == nil || errors.Is(err, storage.ErrNotFound) {
			return nil
		}
	}
	return fmt.Errorf("%s was still waiting %v after its context was canceled, %d times in a row, and then returned %q; wait for a "+
		"lock in short steps and check the context between them, and abandon a request that the client library does not interrupt",
		method, limit.Round(100*time.Millisecond), cancelAttempts, err)
}
