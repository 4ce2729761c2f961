package callout_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/callout"
)

type errorList []error

func (l errorList) Error() string { return fmt.Sprint([]error(l)) }

func TestVet(t *testing.T) {
	var nilPointer *net.OpError
	for _, tt := range []struct {
		err  error
		want string // in the text of the mistake, or "" if err is sound
	}{
		{err: nil},
		{err: io.EOF},
		{err: errors.Join(io.EOF, &net.OpError{Err: io.EOF})},
		{err: nilPointer, want: "M must return a nil error for success, but returned a nil *net.OpError"},
		{err: errorList(nil), want: "a nil callout_test.errorList"},
		{err: fmt.Errorf("%w: %w", io.EOF, nilPointer), want: "M must not wrap a nil *net.OpError"},
		{err: new(net.OpError), want: "M must return a valid error, but a method of its *net.OpError panics"},
	} {
		got := callout.Vet("M", tt.err)
		if tt.want == "" && got != tt.err || tt.want != "" && (!callout.IsMistake(got) || !strings.Contains(got.Error(), tt.want)) {
			t.Errorf("Vet(%#v) = %v, want %q", tt.err, got, tt.want)
		}
	}
}

// TestMistakeMatchesLikeItsCause checks that errors.Is and errors.As find the sound parts of a faulty error, and only those.
func TestMistakeMatchesLikeItsCause(t *testing.T) {
	sound := &net.AddrError{Err: "sound"}
	err := callout.Vet("M", errors.Join(io.EOF, sound, (*net.OpError)(nil)))
	var found *net.AddrError
	if !errors.Is(err, io.EOF) || !errors.As(err, &found) || found != sound {
		t.Errorf("the sound parts of %v do not match", err)
	}
	if errors.Is(err, io.ErrClosedPipe) || errors.As(err, new(*net.OpError)) {
		t.Errorf("%v matches another error, or yields its nil pointer", err)
	}
}

// TestPanicValueMatchesOnlyForCaller checks that the node cannot mistake the panic of a plugin for one of its results.
func TestPanicValueMatchesOnlyForCaller(t *testing.T) {
	for _, tt := range []struct {
		value any
		want  bool // whether the error of CallForCaller matches io.EOF
	}{
		{value: io.EOF, want: true},
		{value: &net.OpError{Err: io.EOF}, want: true},
		{value: (*net.OpError)(nil)},
		{value: "EOF"},
	} {
		f := func() error { panic(tt.value) }
		if err := callout.Call("M", f); errors.Is(err, io.EOF) || errors.As(err, new(*net.OpError)) {
			t.Errorf("the error of Call matches the panic value %#v", tt.value)
		}
		err := callout.CallForCaller("M", f)
		if got := errors.Is(err, io.EOF); got != tt.want || !callout.IsMistake(err) {
			t.Errorf("after panic(%#v), the error of CallForCaller matches io.EOF: %t, want %t, and a mistake", tt.value, got, tt.want)
		}
	}
}
