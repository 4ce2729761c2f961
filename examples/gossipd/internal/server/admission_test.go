package server

import (
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

func TestAdmission(t *testing.T) {
	for _, c := range []struct {
		name    string
		isShort bool
		then    http.ConnState
		want    time.Duration // of virtual time
	}{
		{"enough memory", false, http.StateActive, 0},
		{"short requests", true, http.StateIdle, 0},
		{"closed connections", true, http.StateClosed, 0},
		{"long requests", true, http.StateActive, 2 * admissionTime},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := newAdmission(func() bool { return c.isShort })
			start := time.Now()
			for range 3 * admissionSlots {
				conn := new(net.TCPConn)
				a.connState(conn, http.StateNew)
				a.connState(conn, c.then)
			}
			if got := time.Since(start); got != c.want {
				t.Errorf("with %s, accepting takes %v, want %v", c.name, got, c.want)
			}
		})
	}
}
