// Package guard contains the mistakes of the listeners, dialers, connections and TLS callbacks that an application gives to
// the bundled plugins.
//
// The plugins, gRPC and package net call that code on goroutines of their own, which the node cannot protect. There, a panic
// would crash the process, and runtime.Goexit would leave the plugin waiting forever. This package turns both, and any result
// that is unsafe to use, into an error that names the method and satisfies [callout.IsMistake].
package guard

import (
	"context"
	"net"
	"reflect"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/callout"
)

// Call calls f, which calls the named method, and waits for it. It uses a new goroutine, because nothing else stops
// runtime.Goexit, so it is too slow for the path of a frame.
func Call[T any](method string, f func() (T, error)) (T, error) {
	return await(context.Background(), method, f)
}

// await is like Call, but stops waiting when ctx is done.
func await[T any](ctx context.Context, method string, f func() (T, error)) (T, error) {
	var value T
	var result error // kept apart from the error of Await, because a Read returns a count together with its error
	err := callout.Await(ctx, method, func() error {
		value, result = f()
		return nil
	}, nil)
	if err != nil {
		return *new(T), err
	}
	return value, callout.Vet(method, result)
}

// Open is like [Call] for a method that opens a connection. It returns either a connection or an error.
func Open(method string, f func() (net.Conn, error)) (net.Conn, error) {
	conn, err := Call(method, f)
	return checkOpened(method, conn, err)
}

// Dialer returns a function that calls dial, the named option, through [Open].
func Dialer[A any](option string, dial func(context.Context, A) (net.Conn, error)) func(context.Context, A) (net.Conn, error) {
	return func(ctx context.Context, to A) (net.Conn, error) {
		return Open(option, func() (net.Conn, error) { return dial(ctx, to) })
	}
}

func checkOpened(method string, conn net.Conn, err error) (net.Conn, error) {
	v := reflect.ValueOf(conn)
	isNil := conn == nil || v.Kind() == reflect.Pointer && v.IsNil()
	switch {
	case err == nil && isNil:
		return nil, callout.Mistake(method, "returned neither a connection nor an error, but must return one of them")
	case err == nil:
		return conn, nil
	case !isNil && callout.IsMistake(err): // the method has succeeded, but has returned a nil pointer as its error
		_, _ = Call("net.Conn.Close", withoutValue(conn.Close))
	}
	return nil, err
}

func withoutValue(f func() error) func() (struct{}, error) {
	return func() (struct{}, error) { return struct{}{}, f() }
}

// A breaker remembers the first mistake of a listener or connection. The mistake also ends the wait for the other
// calls, because a Close that has panicked may never unblock them.
type breaker struct {
	broken context.Context // canceled with the first mistake as its cause
	trip   context.CancelCauseFunc
}

func newBreaker() breaker {
	broken, trip := context.WithCancelCause(context.Background())
	return breaker{broken, trip}
}

// Mistake returns the first mistake, or nil if there has been none.
func (b breaker) Mistake() error { return context.Cause(b.broken) }

// note returns err, and remembers it if it is a mistake.
func (b breaker) note(err error) error {
	if callout.IsMistake(err) {
		b.trip(err)
	}
	return err
}

// close calls a Close method, even after a mistake.
func (b breaker) close(method string, f func() error) error {
	_, err := Call(method, withoutValue(f))
	return b.note(err)
}

// callUnlessBroken is like Call, but fails with the first mistake of b as soon as there is one.
func callUnlessBroken[T any](b breaker, method string, f func() (T, error)) (T, error) {
	if err := b.Mistake(); err != nil {
		return *new(T), err
	}
	value, err := await(b.broken, method, f)
	return value, b.note(err)
}

// A Listener guards a transport's Options.Listener. After a mistake in any method, Accept fails with that mistake.
type Listener struct {
	breaker
	inner    net.Listener
	isClosed atomic.Bool
}

// NewListener returns a Listener that guards l.
func NewListener(l net.Listener) *Listener { return &Listener{breaker: newBreaker(), inner: l} }

// Accept implements [net.Listener].
func (l *Listener) Accept() (net.Conn, error) {
	if l.isClosed.Load() { // the caller would spin if the listener went on returning connections or temporary errors
		return nil, net.ErrClosed
	}
	const method = "Options.Listener.Accept"
	conn, err := callUnlessBroken(l.breaker, method, l.inner.Accept)
	conn, err = checkOpened(method, conn, err)
	return conn, l.note(err)
}

// Addr implements [net.Listener].
func (l *Listener) Addr() net.Addr {
	addr, err := callUnlessBroken(l.breaker, "Options.Listener.Addr", func() (net.Addr, error) { return l.inner.Addr(), nil })
	if err != nil {
		return new(net.TCPAddr)
	}
	return addr
}

// Close implements [net.Listener].
func (l *Listener) Close() error {
	l.isClosed.Store(true)
	return l.close("Options.Listener.Close", l.inner.Close)
}
