// Package callout calls the application's plugins and callbacks, and turns their mistakes into errors that name the method and
// the rule. It depends only on the standard library, so that the bundled plugins can use it too.
package callout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"runtime/debug"
	"strings"
)

// ErrGoexit reports that a callback or plugin called runtime.Goexit. Guard cannot intercept Goexit, so callers set
// their result to ErrGoexit, or to the result of Exited, before calling Guard, and read the result in a deferred function.
var ErrGoexit = errors.New("called runtime.Goexit")

// A PanicError is a panic that Guard or Call recovered.
type PanicError struct {
	// Value is the argument of the call to panic.
	Value  any
	method string // empty for Guard
	stack  []byte
}

// Error returns the summary followed by the stack trace.
func (e *PanicError) Error() string { return fmt.Sprintf("%s\n%s", e.Summary(), e.stack) }

// Summary returns the method that has panicked, if it is known, and the panic value.
func (e *PanicError) Summary() string {
	if e.method == "" {
		return fmt.Sprintf("panic: %v", e.Value)
	}
	return fmt.Sprintf("%s must not panic: %v", e.method, e.Value)
}

// A mistake reports that application code has broken its contract in another way than by a panic.
type mistake struct {
	text  string
	cause error // may be nil, and its methods may panic
}

func (m *mistake) Error() string { return m.text }

// Is and As take the place of Unwrap, with which package errors would call a method of a nil pointer, or return one.
func (m *mistake) Is(target error) (is bool) {
	defer func() { _ = recover() }()
	return errors.Is(m.cause, target)
}

func (m *mistake) As(target any) (found bool) {
	defer func() { _ = recover() }()
	result := reflect.New(reflect.TypeOf(target).Elem())
	if !errors.As(m.cause, result.Interface()) {
		return false
	}
	if err, ok := result.Elem().Interface().(error); ok && isNil(err) {
		return false
	}
	reflect.ValueOf(target).Elem().Set(result.Elem())
	return true
}

// Mistake returns the error for a method, such as "Link.Recv", that has broken a rule. The rule continues the sentence.
func Mistake(method, rule string) error { return &mistake{text: method + " " + rule} }

// Exited returns the error for a method that has called runtime.Goexit. It matches ErrGoexit.
func Exited(method string) error {
	return &mistake{method + " must not call runtime.Goexit, as t.Fatal does, and gomock after an unexpected call", ErrGoexit}
}

// Panicked returns the error for a method that has panicked with the value v. Call it in the deferred function that has recovered v.
func Panicked(method string, v any) error { return &PanicError{v, method, debug.Stack()} }

// IsMistake reports whether err says that application code has broken its contract.
func IsMistake(err error) bool {
	return err != nil && (errors.As(err, new(*mistake)) || errors.As(err, new(*PanicError)))
}

// Guard is like Call, for a function that is not just one method of the application.
func Guard(f func() error) error { return Call("", f) }

// Call calls f, which calls the named method of a plugin or a callback, so that a mistake there cannot crash the process.
// If f panics, Call returns a *PanicError. Otherwise it returns the error of f, after passing it through Vet.
func Call(method string, f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = Panicked(method, v)
		}
	}()
	return Vet(method, f())
}

// CallForCaller is like Call, but if f panics with an error, the result also matches that error. Use it only if the result goes
// back to the application. The node must not act on a panic value: it would take a Store.Get that panics with
// storage.ErrNotFound for proof that the key is absent.
func CallForCaller(method string, f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			cause, _ := v.(error)
			err = &exposedPanic{mistake{cause: cause}, Panicked(method, v)}
		}
	}()
	return Vet(method, f())
}

// An exposedPanic wraps a *PanicError, and also matches the panic value, which is the cause of the embedded mistake.
type exposedPanic struct {
	mistake
	panicked error
}

func (e *exposedPanic) Error() string { return e.panicked.Error() }
func (e *exposedPanic) Unwrap() error { return e.panicked }

// Encode calls the function Encode of a codec through CallForCaller.
func Encode[T any](encode func(T) ([]byte, error), v T) (b []byte, err error) {
	err = CallForCaller("Codec.Encode", func() (err error) {
		b, err = encode(v)
		return err
	})
	return b, err
}

// Vet returns err, which the named method has returned, unless CheckError finds fault with it.
func Vet(method string, err error) error {
	if mistake := CheckError(method, err); mistake != nil {
		return mistake
	}
	return err
}

// CheckError returns nil if the node can safely print and inspect err, which the named method has returned. Otherwise it returns an
// error that describes the mistake, and that errors.Is matches like err. The usual mistake is to return a nil pointer, which
// is not a nil error, and whose methods would panic on the event loop.
func CheckError(method string, err error) (problem error) {
	if err == nil {
		return nil
	}
	method = cmp.Or(method, "a function")
	defer func() {
		if v := recover(); v != nil {
			problem = &mistake{fmt.Sprintf("%s must return a valid error, but a method of its %T panics: %v", method, err, v), err}
		}
	}()
	switch found := findNil(err, 0); {
	case found == nil:
		_ = err.Error()
		return nil
	case isNil(err):
		return &mistake{fmt.Sprintf("%s must return a nil error for success, but returned a nil %T, which is not nil as an error", method, err), err}
	default:
		return &mistake{fmt.Sprintf("%s must not wrap a nil %T in its error: %v", method, found, err), err}
	}
}

// maxErrorDepth ends the search of findNil in an error that wraps itself.
const maxErrorDepth = 100

// findNil returns the first error in the tree of err that holds a nil value, or nil if no error does.
func findNil(err error, depth int) error {
	if err == nil || depth > maxErrorDepth {
		return nil
	}
	if isNil(err) {
		return err
	}
	switch err := err.(type) {
	case interface{ Unwrap() error }:
		return findNil(err.Unwrap(), depth+1)
	case interface{ Unwrap() []error }:
		for _, wrapped := range err.Unwrap() {
			if found := findNil(wrapped, depth+1); found != nil {
				return found
			}
		}
	}
	return nil
}

func isNil(err error) bool {
	switch v := reflect.ValueOf(err); v.Kind() {
	case reflect.Pointer, reflect.Map, reflect.Slice, reflect.Func:
		return v.IsNil()
	}
	return false
}

// IsUnusable reports whether v, a result of the application, is nil, or is a nil pointer for which probe panics. The function
// probe must call a harmless method of v.
func IsUnusable(v any, probe func()) bool {
	value := reflect.ValueOf(v)
	isNilPointer := value.Kind() == reflect.Pointer && value.IsNil()
	return v == nil || isNilPointer && Guard(func() error { probe(); return nil }) != nil
}

// Await is like Call, but runs f on a new goroutine, so that f can neither end nor block the caller's. If ctx is done first,
// the error wraps its cause, and f goes on. If f then succeeds, its goroutine calls undo, which may be nil.
//
// The caller may use what f has written only if Await returns nil. If the simulator of package gossiptest ends the goroutine
// of f, that is no mistake, and Await ends the caller's too.
func Await(ctx context.Context, method string, f func() error, undo func()) error {
	result, abandoned := make(chan error), make(chan struct{})
	go func() {
		err := ErrGoexit
		defer func() {
			if err == ErrGoexit && !isEndedBySimulator() {
				err = Exited(method)
			}
			select {
			case result <- err:
			case <-abandoned:
				if err == nil && undo != nil {
					undo()
				}
			}
		}()
		err = Call(method, f)
	}()
	select {
	case err := <-result:
		if err == ErrGoexit {
			runtime.Goexit()
		}
		return err
	case <-ctx.Done():
		close(abandoned)
		return fmt.Errorf("%s has not returned: %w", method, context.Cause(ctx))
	}
}

// isEndedBySimulator reports, in a deferred function, whether the simulator has called runtime.Goexit. It does so to end a run.
func isEndedBySimulator() bool {
	var callers [16]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	for frame, more := frames.Next(); more; frame, more = frames.Next() {
		if frame.Function == "runtime.Goexit" {
			caller, _ := frames.Next()
			return strings.Contains(caller.Function, "/grapevine/internal/sim/") || strings.Contains(caller.Function, "/grapevine/internal/callout.")
		}
	}
	return false
}
