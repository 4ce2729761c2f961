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
