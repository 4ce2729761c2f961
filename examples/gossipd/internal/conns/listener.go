// Package conns bounds the connections of the daemon's HTTP listeners, and tells whether a client has closed one.
package conns

import (
	"container/list"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/throttle"
)

// A new connection that arrives at the limit tries again after retryInterval. It is refused after maxRetries attempts that found no
// idle connection. Attempts are counted instead of time, so that a pause of the process causes no refusal.
const retryInterval, maxRetries = 10 * time.Millisecond, 200

// A listener is jammed once new connections have waited jamWaits times for retryInterval, and only evictions have let them in.
const jamWaits = 5

// stallGrace is how long a request may wait for its client before it is closed for a new connection. It ends shortly before that
// connection would be refused, so that clients that are merely slow can finish.
const stallGrace = maxRetries * retryInterval * 3 / 4

// RaiseOpenFiles is the advice for a limit that follows from the number of file descriptors.
const RaiseOpenFiles = "raise the daemon's hard limit on open files (ulimit -n, or LimitNOFILE in systemd)"

// Config holds the settings of a [Listener].
type Config struct {
	// Max is the maximum number of open connections. One more may be waiting in Accept, and maxRefusals for their refusal.
	Max int

	// Streams is how many of the open connections may carry a stream; see [Conn.BeginStream].
	Streams int

	// Grace is how long a connection must have been idle before it is closed for a new one. It gives a client the time to send
	// its request. In return, a flood of silent connections delays a new one by Grace for each Max of them.
	Grace time.Duration

	// Name and Advice begin and end the warnings about the limits. Each warning is logged at most once a minute.
	Name, Advice string

	// Refusal is the response to a new connection once no open one has been idle for two seconds. If it is empty, the connection waits.
	Refusal string
}

// A Listener limits the number of its open connections. At the limit, it closes the one that has been idle longest, or else
// those whose clients have stalled during a request.
type Listener struct {
	net.Listener
	cfg       Config
	changed   chan struct{} // wakes Accept after a connection has closed or has been spared
	isClosed  atomic.Bool
	isCrowded atomic.Bool

	idleLog, stallLog, streamLog, refusalLog throttle.Log

	// These fields are used only by Accept.
	retries  int       // the consecutive attempts that have found no idle connection
	waits    int       // see jamWaits
	closedAt time.Time // when a stalled request was last closed
	refusals []refusal // oldest first

	mu      sync.Mutex
	open    list.List // of *Conn; the idle ones are in the order of idleSince
	victim  *Conn     // the connection that has been told to close, or nil
	streams int       // the number of connections that carry a stream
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
			l.endRefusals(0)
			return nil, err
		}
		c := &Conn{Conn: conn, l: l, interrupted: make(chan struct{}, 1)}
		if l.admit(c) {
			return c, nil
		}
		if l.isClosed.Load() {
			conn.Close()
			continue
		}
		l.warn(&l.refusalLog, "refuses new ones")
		l.refuse(conn)
	}
}

// warn logs the action that l takes at its limit.
func (l *Listener) warn(log *throttle.Log, action string) {
	if log.IsDue() {
		slog.Warn(l.cfg.Name+" has too many connections, so it "+action+"; "+l.cfg.Advice, "limit", l.cfg.Max)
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
	var hasIdle, hasEvicted bool
	for !l.add(c) {
		l.retries++
		var hasVictim bool
		hasIdle, hasVictim = l.evict()
		hasEvicted = hasEvicted || hasVictim
		if !hasVictim && l.isJammed() && l.closeStalled() {
			l.warn(&l.stallLog, "closes those whose clients have stalled")
			continue
		}
		if hasIdle {
			l.retries = 0
		}
		if l.isClosed.Load() || l.cfg.Refusal != "" && l.retries > maxRetries {
			return false
		}
		select {
		case <-l.changed:
		case <-time.After(retryInterval):
			l.waits = min(l.waits+1, jamWaits)
		}
	}
	if hasIdle {
		l.warn(&l.idleLog, "closes idle ones")
	}
	if !hasEvicted {
		l.waits = 0
	}
	l.retries = 0
	return true
}

func (l *Listener) isJammed() bool { return l.waits >= jamWaits }

// grace returns how long a client may keep its connection waiting. The caller must hold l.mu.
//
// The grace shrinks in a jam if streams hold most connections. With 16 left, 500 silent clients would otherwise delay the next
// one by 31 times Config.Grace.
func (l *Listener) grace() time.Duration {
	if l.isJammed() && l.streams > l.cfg.Max/2 {
		return min(l.cfg.Grace, (jamWaits-1)*retryInterval)
	}
	return l.cfg.Grace
}

// closeStalled closes the connections that findStalled returns, and reports whether it has closed any.
func (l *Listener) closeStalled() (hasClosed bool) {
	for _, c := range l.findStalled() {
		// On a busy machine, a body can be in the socket long before its handler runs.
		if isReadable, _ := probe(c.Conn); c.writingSince.Load() != nil || c.readingSince.Load() != nil && !isReadable {
			c.Close()
			l.closedAt = time.Now()
			hasClosed = true
		}
	}
	return hasClosed
}

// findStalled returns the requests that have waited longest for their clients to send a body or to read a response.
//
// An import from a slow program and a listing in a pager stall too. To spare them, findStalled returns nothing if at least as many
// connections are idle, and omits a request that has stalled less than half as long as another.
func (l *Listener) findStalled() (stalled []*Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	var idle int
	var longest time.Duration
	for e := l.open.Front(); e != nil; e = e.Next() {
		c := e.Value.(*Conn)
		if !c.isBusy.Load() {
			idle++
		} else if d := c.stalledFor(now); d > l.grace() {
			stalled = append(stalled, c)
			longest = max(longest, d)
		}
	}
	if len(stalled) <= idle || l.open.Len() < l.cfg.Max {
		return nil
	}
	// The successors of stalled clients get only the short grace, or each round of a backlog would take stallGrace.
	if longest < stallGrace && now.Sub(l.closedAt) > stallGrace {
		return nil
	}
	return slices.DeleteFunc(stalled, func(c *Conn) bool { return c.stalledFor(now) < longest/2 })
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

// evict tells the connection that has been idle longest to close, if its grace has ended. It reports whether any is idle,
// and whether one has been told to close.
//
// The connection closes itself, because only its own goroutine knows whether a request has just arrived.
func (l *Listener) evict() (hasIdle, hasVictim bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.victim != nil || l.open.Len() < l.cfg.Max {
		return true, l.victim != nil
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
		if time.Since(c.idleSince) < l.grace() {
			break
		}
		if c.state.CompareAndSwap(blocked, evicted) {
			l.victim = c
			c.SetDeadline(time.Unix(1, 0)) // interrupts a read or a write, and does not block
			signal(c.interrupted)
			return true, true
		}
	}
	l.isCrowded.Store(true)
	return hasIdle, false
}

// signal puts an element into ch, unless it is full. It never blocks.
func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
