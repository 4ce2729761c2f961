package transport_test

import (
	"context"
	"runtime"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/transport"
)

// A oneLink is a transport that dials and accepts the same link.
type oneLink struct {
	transport.Transport
	link transport.Link
}

func (t oneLink) Accept() (transport.Link, error) { return t.link, nil }

func (t oneLink) Dial(context.Context, transport.Addr) (transport.Link, error) { return t.link, nil }

// A closeCounter is a link that counts the calls of Close.
type closeCounter struct {
	transport.Link
	closes int
}

func (l *closeCounter) Close() error {
	l.closes++
	return nil
}

func TestWrapNamesMissingLink(t *testing.T) {
	for _, missing := range []transport.Link{nil, (*closeCounter)(nil)} {
		wrapped := transport.Wrap(oneLink{link: missing}, func(l transport.Link) transport.Link { return l })
		_, dialErr := wrapped.Dial(t.Context(), transport.Addr{})
		_, acceptErr := wrapped.Accept()
		for method, err := range map[string]error{"Dial": dialErr, "Accept": acceptErr} {
			want := method + " of the transport passed to transport.Wrap returned neither"
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("with the link %#v, %s = %v, want %q", missing, method, err, want)
			}
		}
	}
}

func TestWrapNamesMistakeOfFunction(t *testing.T) {
	for _, tt := range []struct {
		name string
		wrap func(transport.Link) transport.Link
		rule string
	}{
		{name: "nil", wrap: func(transport.Link) transport.Link { return nil }, rule: "must not return nil"},
		{name: "nil pointer", wrap: func(transport.Link) transport.Link { return (*closeCounter)(nil) }, rule: "must not return nil"},
		{name: "panic", wrap: func(transport.Link) transport.Link { panic("bug") }, rule: "must not panic: bug"},
		{name: "Goexit", wrap: func(l transport.Link) transport.Link { runtime.Goexit(); return l }, rule: "must not call runtime.Goexit"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inner := new(closeCounter)
			_, err := transport.Wrap(oneLink{link: inner}, tt.wrap).Accept()
			if want := "the function passed to transport.Wrap " + tt.rule; err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("Accept = %v, want %q", err, want)
			}
			if inner.closes != 1 {
				t.Errorf("the inner link was closed %d times, want 1", inner.closes)
			}
		})
	}
}
