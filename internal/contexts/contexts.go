// Package contexts handles a caller's context that may come from a mock clock, and not from package context.
package contexts

import (
	"context"
	"reflect"
	"time"

	bclock "github.com/benbjohnson/clock"
)

// Err returns ctx.Err(), but does not call that method while ctx.Done() is open. A context from a Mock of
// github.com/benbjohnson/clock reads its error without a lock, so an earlier call would race with the end of the context.
func Err(ctx context.Context) error {
	done := ctx.Done()
	if done == nil { // not from a Mock, and only Err can tell whether it has ended
		return ctx.Err()
	}
	select {
	case <-done:
		return ctx.Err()
	default:
		return nil
	}
}

// HasMockDeadline reports whether the deadline of ctx comes from a Mock of github.com/benbjohnson/clock. Only the type of a
// context can tell if the Mock stands near the real time. The search follows contexts that embed their parent as the first field,
// which package context does, and returns false at any other.
func HasMockDeadline(ctx context.Context) bool {
	mockPackage := reflect.TypeFor[bclock.Mock]().PkgPath()
	v := reflect.ValueOf(ctx)
	for range maxSteps {
		switch v.Kind() {
		case reflect.Interface, reflect.Pointer:
			v = v.Elem()
		case reflect.Struct:
			if v.Type().PkgPath() == mockPackage {
				return setsDeadline(v, ctx)
			}
			if v.NumField() == 0 || !v.Type().Field(0).Anonymous {
				return false
			}
			v = v.Field(0)
		default:
			return false
		}
	}
	return false
}

// maxSteps ends the search of HasMockDeadline in structs that embed pointers to each other.
const maxSteps = 1000

// setsDeadline reports whether the struct v is a context with the same deadline as ctx, which may have added an earlier one.
func setsDeadline(v reflect.Value, ctx context.Context) bool {
	if !v.CanAddr() || !v.CanInterface() {
		return false
	}
	ancestor, ok := v.Addr().Interface().(context.Context)
	if !ok {
		return false
	}
	inherited, _ := ancestor.Deadline()
	at, _ := ctx.Deadline()
	return at.Equal(inherited)
}

// WithTimeout is like context.WithTimeout, but always sets a timer. Package context sets none if the parent's deadline is
// earlier, although a deadline on a mock clock may never pass. The result does not report the parent's deadline.
func WithTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(withoutDeadline{parent}, timeout)
}

type withoutDeadline struct{ context.Context }

func (withoutDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }
