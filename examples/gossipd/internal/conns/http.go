package conns

import (
	"bytes"
	"net"
	"net/http"
	"sync"
	"time"
)

const (
	// Unfinished headers are large from smallBytes or smallLines on. 64 KiB of short headers take about 1 MiB once they are parsed,
	// so only maxLarge connections read large headers at a time.
	smallBytes, smallLines, maxLarge = 4 << 10, 32, 16

	// A request with large headers keeps its turn until it ends, but for at most turnTime after they have arrived. Otherwise thousands
	// of requests that are about to be refused could outrun the garbage collector.
	turnTime = 20 * time.Millisecond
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
	return server.Serve(httpListener{l, make(chan struct{}, maxLarge)})
}

// Socket returns the original of a connection that [Serve] has passed to its server.
func Socket(conn net.Conn) net.Conn { return conn.(*httpConn).Conn.Conn }

type httpListener struct {
	*Listener
	turns chan struct{} // has an element for each connection with large headers
}

func (l httpListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &httpConn{Conn: conn.(*Conn), turns: l.turns}, nil
}

// An httpConn is a connection of an http.Server. Only the goroutine that serves it uses its fields.
type httpConn struct {
	*Conn
	turns       chan struct{}
	size, lines int    // of the headers so far
	endTurn     func() // may be called repeatedly; nil unless the current request has had a turn
}

// Read waits for a turn before it hands large, unfinished headers to the parser.
func (c *httpConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n == 0 || c.isBusy.Load() || c.endTurn != nil {
		return n, err
	}
	c.size += n
	c.lines += bytes.Count(p[:n], []byte("\n"))
	isSmall := c.size < smallBytes && c.lines < smallLines
	if isSmall || bytes.Contains(p[:n], []byte("\n\r\n")) || bytes.Contains(p[:n], []byte("\n\n")) {
		return n, err
	}

	if err := c.TakeTurn(c.turns); err != nil {
		return 0, err
	}
	c.endTurn = sync.OnceFunc(func() { <-c.turns })
	return n, err
}

func (c *httpConn) setState(state http.ConnState) {
	switch state {
	case http.StateActive: // the headers have arrived
		c.isBusy.Store(true)
		if c.endTurn != nil {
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
