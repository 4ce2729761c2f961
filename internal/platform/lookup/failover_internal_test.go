package lookup

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// TestFailoverSkipsSilentServers queries DNS servers the way package net does for each search domain, always
// starting with the first server, and checks that a server that timed out is skipped.
func TestFailoverSkipsSilentServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := withFastFailover(&net.Resolver{Dial: func(context.Context, string, string) (net.Conn, error) {
			conn, _ := net.Pipe()
			return conn, nil
		}})
		ask := func(server string, answers, want bool) {
			t.Helper()
			conn, err := r.Dial(t.Context(), "udp", server)
			if asked := err == nil; asked != want {
				t.Errorf("asked %s: %v, want %v", server, asked, want)
			}
			if err != nil {
				return
			}
			defer conn.Close()
			if !answers {
				began := time.Now()
				if _, err := conn.Read(make([]byte, 1)); err == nil || time.Since(began) != retryDelay {
					t.Errorf("waited %v for %s: %v, want %v", time.Since(began), server, err, retryDelay)
				}
			}
		}
		ask("first", false, true)
		ask("first", false, true) // not skipped, because no other server is known yet
		ask("second", true, true)
		ask("first", false, false)
		ask("second", true, true)
		ask("second", false, true)
		ask("first", true, true) // not skipped, because both servers have timed out
	})
}
