// Package contexts handles a caller's context that may come from a mock clock, and not from package context.
package contexts

import (
	"context"
	"time"
)

// Err returns ctx.Err(), but calls that method only once ctx is done. A context from a Mock of
// github.com/benbjohnson/clock reads its error without a lock, so an earlier call would race with the end of the context.
func Err(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	default:
		return nil
	}
}

// WithTimeout is like context.WithTimeout, but always sets a timer. Package context sets none if the parent's deadline is
// earlier, although a deadline on a mock clock may never pass. The result does not report the parent's deadline.
func WithTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(withoutDeadline{parent}, timeout)
}

type withoutDeadline struct{ context.Context }

func (withoutDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }
