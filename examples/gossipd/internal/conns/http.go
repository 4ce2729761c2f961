package conns

import (
	"bytes"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Unfinished headers are large from smallBytes or smallLines on. 64 KiB of short headers take about 1 MiB once they are parsed,
	// so only maxLarge connections read large headers at a time.
	smallBytes, smallLines, maxLarge = 4 << 10, 32, 16

	// A request with large headers keeps its turn until it ends, but for at most turnTime after they have arrived. Otherwise thousands
	// of requests that are about to be refused could outrun the garbage collector.
	turnTime = 20 * time.Millisecond

	// The queue for turns is long above maxQueued connections, and has stalled if no headers arrive for stallTime.
	maxQueued, stallTime = 64, 500 * time.Millisecond
)

// Serve is like server.Serve(l). It tells l which connections are idle, and bounds the memory of unfinished headers. It
// replaces server.ConnState, and wraps server.Handler.
func Serve(server *http.Server, l *Listener) error {
	h := server.Handler
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if l.IsCrowded() {
			w.Header().Set("Connection", "close")
		}
		h.ServeHTTP(w, r)
	})
	server.ConnState = func(conn net.Conn, state http.ConnState) { conn.(*httpConn).setState(state) }
	return server.Serve(&httpListener{Listener: l, turns: make(chan struct{}, maxLarge), advanced: make(chan struct{}, 1)})
}

// Of returns the Conn of a connection that [Serve] has passed to its server.
func Of(conn net.Conn) *Conn { return conn.(*httpConn).Conn }

type httpListener struct {
	*Listener
	turns     chan struct{} // has an element for each connection with large headers
	queued    atomic.Int32  // the number of connections that wait for a turn
	advanced  chan struct{} // signaled when large headers have arrived
	isStalled bool          // whether the last wait for advanced has timed out; used only by Accept
}

// Accept leaves new connections in the kernel, where they take none of the daemon's memory, while the queue for turns is long
// and advancing.
func (l *httpListener) Accept() (net.Conn, error) {
	if l.queued.Load() > maxQueued && (!l.isStalled || len(l.advanced) > 0) {
		select {
		case <-l.advanced:
			l.isStalled = false
		case <-time.After(stallTime):
			l.isStalled = true
		}
	}
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &httpConn{Conn: conn.(*Conn), from: l}, nil
}

// An httpConn is a connection of an http.Server. Only the goroutine that serves it uses its fields.
type httpConn struct {
	*Conn
	from        *httpListener
	isCutOff    bool   // whether reading large headers has failed
	size, lines int    // of the headers so far
	endTurn     func() // may be called repeatedly; nil unless the current request has had a turn
}

// Read waits for a turn before it hands large, unfinished headers to the parser.
func (c *httpConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	for err != nil && !c.isBusy.Load() && c.endTurn != nil {
		// The wait for the turn may have outlasted the deadline, although the client has sent its request in time.
		if isReadable, _ := probe(c.Conn.Conn); !isReadable || !errors.Is(err, os.ErrDeadlineExceeded) {
			c.isCutOff = true
			break
		}
		c.SetReadDeadline(time.Now().Add(turnTime))
		n, err = c.Conn.Read(p)
	}
	if n == 0 || c.isBusy.Load() || c.endTurn != nil {
		return n, err
	}
	c.size += n
	c.lines += bytes.Count(p[:n], []byte("\n"))
	isSmall := c.size < smallBytes && c.lines < smallLines
	if isSmall || bytes.Contains(p[:n], []byte("\n\r\n")) || bytes.Contains(p[:n], []byte("\n\n")) {
		return n, err
	}

	c.from.queued.Add(1)
	defer c.from.queued.Add(-1)
	if err := c.TakeTurn(c.from.turns); err != nil {
		return 0, err
	}
	c.endTurn = sync.OnceFunc(func() { <-c.from.turns })
	return n, err
}

func (c *httpConn) setState(state http.ConnState) {
	switch state {
	case http.StateActive: // the headers have arrived, or have failed to
		c.isBusy.Store(true)
		if c.endTurn != nil && !c.isCutOff {
			signal(c.from.advanced)
			time.AfterFunc(turnTime, c.endTurn)
		}
	case http.StateIdle, http.StateClosed:
		if c.endTurn != nil {
			c.endTurn()
			c.endTurn = nil
		}
		c.size, c.lines = 0, 0
		c.MarkIdle()
	}
}
