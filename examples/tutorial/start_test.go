package main

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestStart runs the service in an ordinary test, without a simulation.
func TestStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := gossiptest.NetworkHost(t, nil)
		var last *service
		for _, name := range []string{"a", "b"} {
			s, err := start(t.Context(), grapevine.Config{Name: name, Host: host}, name)
			if err != nil {
				t.Fatal(err)
			}
			s.greet()
			last = s
		}
		time.Sleep(time.Second) // in virtual time, so that the nodes publish their counts
		if got, want := last.status(), "hits=2 shout=false backends=[a b]"; got != want {
			t.Errorf("status is %q, want %q", got, want)
		}
	})
}
