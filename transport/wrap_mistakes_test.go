package transport_test

import (
	"context"
	"runtime"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/transport"
)

// oneLink returns a transport that dials and accepts the same link.
func oneLink(link transport.Link) transport.Transport {
	return &gossipfake.Transport{
		AcceptFunc: func() (transport.Link, error) { return link, nil },
		DialFunc:   func(context.Context, transport.Addr) (transport.Link, error) { return link, nil },
	}
}

func TestWrapNamesMissingLink(t *testing.T) {
	for _, missing := range []transport.Link{nil, (*gossipfake.Link)(nil)} {
		wrapped := transport.Wrap(oneLink(missing), func(l transport.Link) transport.Link { return l })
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
		{name: "nil pointer", wrap: func(transport.Link) transport.Link { return (*gossipfake.Link)(nil) }, rule: "must not return nil"},
		{name: "panic", wrap: func(transport.Link) transport.Link { panic("bug") }, rule: "must not panic: bug"},
		{name: "Goexit", wrap: func(l transport.Link) transport.Link { runtime.Goexit(); return l }, rule: "must not call runtime.Goexit"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			closes := 0
			inner := &gossipfake.Link{CloseFunc: func() error {
				closes++
				return nil
			}}
			_, err := transport.Wrap(oneLink(inner), tt.wrap).Accept()
			if want := "the function passed to transport.Wrap " + tt.rule; err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("Accept = %v, want %q", err, want)
			}
			if closes != 1 {
				t.Errorf("the inner link was closed %d times, want 1", closes)
			}
		})
	}
}
