package conns

import (
	"cmp"
	"container/list"
	"errors"
	"net"
	"sync/atomic"
	"time"
)

// HeaderTimeout is the time that the headers of a request have to arrive.
const HeaderTimeout = 10 * time.Second

// These are the states of a connection that is not busy. Its listener changes blocked to evicted, while it holds Listener.mu. The
// connection's goroutine makes all other changes.
const (
	running = iota
	blocked // in Read, Write or TakeTurn
	evicted // must close, unless the blocked call has succeeded
)

// A Conn is a connection of a [Listener]. Unless it is busy, only one goroutine may read and write.
//
// It is idle from its start, and from each call of MarkIdle, so an unfinished request does not protect it. It is closed
// for a new connection only while it is blocked, and never while it carries a stream.
type Conn struct {
	net.Conn
	l           *Listener
	isBusy      atomic.Bool // whether an http.Server is handling a request
	state       atomic.Int32
	interrupted chan struct{} // has an element in the state evicted

	// These are the starts of the read and the write in which a busy connection waits for its client, or nil.
	readingSince, writingSince atomic.Pointer[time.Time]

	// These fields are guarded by Listener.mu.
	place     *list.Element
	idleSince time.Time
	isStream  bool // whether the connection counts toward Listener.streams
}

// BeginStream declares that the current request may last indefinitely. It returns false if Config.Streams such requests are in
// progress already.
func (c *Conn) BeginStream() bool {
	l := c.l
	l.mu.Lock()
	if !c.isStream && l.streams < l.cfg.Streams {
		c.isStream = true
		l.streams++
	}
	ok := c.isStream
	l.mu.Unlock()
	if !ok {
		l.warn(&l.streamLog, "refuses new streams")
	}
	return ok
}

// stalledFor returns how long a request other than a stream has been waiting for its client. The caller must hold Listener.mu.
func (c *Conn) stalledFor(now time.Time) time.Duration {
	since := cmp.Or(c.writingSince.Load(), c.readingSince.Load())
	if since == nil || c.isStream {
		return 0
	}
	return now.Sub(*since)
}

// MarkIdle records that a request has been answered.
func (c *Conn) MarkIdle() {
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	c.markIdle()
}

func (c *Conn) markIdle() {
	if c.isStream {
		c.isStream = false
		c.l.streams--
	}
	c.isBusy.Store(false)
	c.idleSince = time.Now()
	c.l.open.MoveToBack(c.place)
}

func (c *Conn) Read(p []byte) (int, error) {
	if c.isBusy.Load() {
		// After the body, net/http reads a single byte in the background to detect a close. The request does not wait for that byte.
		if len(p) > 1 {
			c.readingSince.Store(new(time.Now()))
			defer c.readingSince.Store(nil)
		}
		return c.Conn.Read(p)
	}
	c.state.Store(blocked)
	n, err := c.Conn.Read(p)
	if c.state.Swap(running) != evicted {
		return n, err
	}

	// On a busy machine, a request can be in the socket long before this goroutine runs.
	isReadable, _ := probe(c.Conn)
	c.endEviction(n > 0 || isReadable)
	if n == 0 && isReadable {
		return c.Read(p)
	}
	return n, err
}

func (c *Conn) Write(p []byte) (int, error) {
	if c.isBusy.Load() {
		c.writingSince.Store(new(time.Now()))
		defer c.writingSince.Store(nil)
		return c.Conn.Write(p)
	}
	c.state.Store(blocked)
	n, err := c.Conn.Write(p)
	if c.state.Swap(running) == evicted {
		c.endEviction(err == nil)
	}
	return n, err
}

// TakeTurn puts an element into turns. It closes c and fails if a new connection needs the room.
func (c *Conn) TakeTurn(turns chan<- struct{}) error {
	err := net.ErrClosed
	c.state.Store(blocked)
	select {
	case turns <- struct{}{}:
		err = nil
	case <-c.interrupted:
	}
	if c.state.Swap(running) == evicted {
		c.endEviction(err == nil)
	}
	return err
}

// endEviction closes c, or undoes its eviction.
func (c *Conn) endEviction(isSpared bool) {
	if !isSpared {
		c.Close()
		return
	}
	<-c.interrupted // the listener has set its deadline by now
	c.SetWriteDeadline(time.Time{})
	c.SetReadDeadline(time.Now().Add(HeaderTimeout))

	defer signal(c.l.changed)
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	c.markIdle()
	if c.l.victim == c {
		c.l.victim = nil
	}
}

// Close closes the connection, and makes room for another.
func (c *Conn) Close() error {
	err := c.Conn.Close()
	defer signal(c.l.changed)
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	c.l.open.Remove(c.place) // does nothing the second time
	if c.l.victim == c {
		c.l.victim = nil
	}
	return err
}

// CloseWrite closes the sending half of a TCP connection or a Unix socket.
func (c *Conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
