package server

import (
	"net"
	"net/http"
	"sync"
	"time"
)

// While memory is short, up to admissionSlots new connections are served concurrently. A connection gives up its slot after
// its first request, or after admissionTime, so that idle and long-lived ones cannot keep others out.
const admissionSlots, admissionTime = 16, 100 * time.Millisecond

// An admission paces new connections while memory is short. A request takes memory for its headers before any limit can
// refuse it, so thousands of connections that arrive together could outrun the garbage collector.
type admission struct {
	isShort  func() bool   // reports whether memory is short
	slots    chan struct{} // has an element for each connection in admitted
	admitted sync.Map      // has the connections that hold a slot as its keys
}

func newAdmission(isShort func() bool) *admission {
	return &admission{isShort: isShort, slots: make(chan struct{}, admissionSlots)}
}

// connState is for [http.Server.ConnState]. The server accepts no further connection while it waits for a slot.
func (a *admission) connState(conn net.Conn, state http.ConnState) {
	switch {
	case state == http.StateNew && a.isShort():
		a.slots <- struct{}{}
		a.admitted.Store(conn, nil)
		time.AfterFunc(admissionTime, func() { a.release(conn) })
	case state == http.StateIdle || state == http.StateClosed:
		a.release(conn)
	}
}

func (a *admission) release(conn net.Conn) {
	if _, ok := a.admitted.LoadAndDelete(conn); ok {
		<-a.slots
	}
}
