// Package conns bounds the connections of the daemon's HTTP listeners, and tells whether a client has closed one.
package conns

import (
	"container/list"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/throttle"
)

// A new connection that arrives at the limit tries again after retryInterval. It is refused after maxRetries attempts that found no
// idle connection. Attempts are counted instead of time, so that a pause of the process causes no refusal.
const retryInterval, maxRetries = 10 * time.Millisecond, 200

// Config holds the settings of a [Listener].
type Config struct {
	// Max is the maximum number of open connections. One more may be waiting in Accept.
	Max int

	// Grace is how long a connection must have been idle before it is closed for a new one. It gives a client the time to send
	// its request. In return, a flood of silent connections delays a new one by Grace for each Max of them.
	Grace time.Duration

	// Warning is logged, at most once a minute, when Max is reached.
	Warning string

	// Refuse answers a new connection once no open one has been idle for two seconds. If it is nil, the connection waits.
	Refuse func(net.Conn)
}

// A Listener limits the number of its open connections. At the limit, it closes the one that has been idle longest.
type Listener struct {
	net.Listener
	cfg       Config
	changed   chan struct{} // wakes Accept after a connection has closed or has been spared
	isClosed  atomic.Bool
	isCrowded atomic.Bool
	retries   int // the consecutive attempts that have found no idle connection; used only by Accept
	warnings  throttle.Log

	mu     sync.Mutex
	open   list.List // of *Conn; the idle ones are in the order of idleSince
	victim *Conn     // the connection that has been told to close, or nil
}

// Limit returns a listener that accepts the connections of l.
func Limit(l net.Listener, cfg Config) *Listener {
	return &Listener{Listener: l, cfg: cfg, changed: make(chan struct{}, 1)}
}

// Accept returns the next connection, a [*Conn], once l is below its limit. It must not be called concurrently.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &Conn{Conn: conn, l: l, interrupted: make(chan struct{}, 1)}
		if l.admit(c) {
			return c, nil
		}
		if !l.isClosed.Load() {
			l.cfg.Refuse(conn)
		}
		conn.Close()
	}
}

// Close closes the listener, but not its connections.
func (l *Listener) Close() error {
	defer signal(l.changed)
	l.isClosed.Store(true)
	return l.Listener.Close()
}

// IsCrowded reports whether a new connection is waiting although none can be closed. The server should then end each
// connection with its next response. Otherwise, clients that are never idle would keep all others out.
func (l *Listener) IsCrowded() bool { return l.isCrowded.Load() }

// admit waits for room, and adds c to the open connections. It returns false if c must be refused, or l has been closed.
func (l *Listener) admit(c *Conn) bool {
	defer l.isCrowded.Store(false)
	for !l.add(c) {
		if l.warnings.IsDue() {
			slog.Warn(l.cfg.Warning, "limit", l.cfg.Max)
		}
		l.retries++
		if l.evict() {
			l.retries = 0
		}
		if l.isClosed.Load() || l.cfg.Refuse != nil && l.retries > maxRetries {
			return false
		}
		select {
		case <-l.changed:
		case <-time.After(retryInterval):
		}
	}
	l.retries = 0
	return true
}

// add adds c to the open connections, unless l is at its limit.
func (l *Listener) add(c *Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open.Len() >= l.cfg.Max {
		return false
	}
	c.place = l.open.PushBack(c)
	c.idleSince = time.Now()
	return true
}

// evict tells the connection that has been idle longest to close, if its grace has ended. It reports whether any is idle.
//
// The connection closes itself, because only its own goroutine knows whether a request has just arrived.
func (l *Listener) evict() (hasIdle bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.victim != nil || l.open.Len() < l.cfg.Max {
		return true
	}
	next := l.open.Front()
	for range l.open.Len() {
		c := next.Value.(*Conn)
		next = next.Next()
		if c.isBusy.Load() {
			l.open.MoveToBack(c.place) // so that each search does not pass all streams again
			continue
		}
		hasIdle = true
		if time.Since(c.idleSince) < l.cfg.Grace {
			break
		}
		if c.state.CompareAndSwap(blocked, evicted) {
			l.victim = c
			c.SetDeadline(time.Unix(1, 0)) // interrupts a read or a write, and does not block
			signal(c.interrupted)
			return true
		}
	}
	l.isCrowded.Store(true)
	return hasIdle
}

// signal puts an element into ch, unless it is full. It never blocks.
func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
