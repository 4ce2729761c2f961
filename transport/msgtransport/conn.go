package msgtransport

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	// halfOpenTimeout is how long an end that has answered an open waits for the dialer's first message.
	halfOpenTimeout = maxSilence

	// lingerTimeout is how long a closed end keeps trying to deliver its last segments and its close.
	lingerTimeout = 5 * time.Second

	// A buffer of more than maxIdleBuffer bytes is released if it is empty at a check, which follows its use after trimDelay.
	maxIdleBuffer = 2 << 10
	trimDelay     = time.Second
)

// A conn is a [net.Conn] over a stream. It adds waiting and a timer. The endpoint's mutex guards the fields that change, and
// the callers of the unexported methods hold it.
type conn struct {
	e     *endpoint
	peer  string // the peer's inbox
	local end

	remote end // zero while the stream is opening
	stream stream
	err    error // why the stream has ended, or nil; io.EOF if the peer has closed it

	isClosed bool // whether Close has been called
	isQueued bool // whether c is in e.ready

	openedAt                    instant // when the stream became open
	phaseAt                     instant // when the stream entered its phase, unless that is open
	readDeadline, writeDeadline instant
	trimAt                      instant

	readable, writable sync.Cond // dial also waits for writable
	timer              *time.Timer
	timerAt            instant // when the timer fires; may be earlier than necessary
}

var _ plugin.NamedConn = (*conn)(nil)

// update must follow every change to c. It ends a stream that has timed out, wakes the callers that can continue, queues c if
// it has a message to send, and sets the timer.
func (c *conn) update(now instant) {
	if c.err != nil {
		return
	}
	next := c.expiry()
	if now >= next {
		c.abort(c.timeoutError())
		return
	}

	if c.stream.in.unread.Len() > 0 || now >= c.readDeadline {
		c.readable.Broadcast()
	}
	if c.stream.phase == open && (c.stream.out.room() > 0 || now >= c.writeDeadline) {
		c.writable.Broadcast()
	}
	sendAt := c.stream.sendAt()
	if now >= sendAt {
		c.e.enqueue(c)
	}
	c.trim(now)

	for _, at := range [...]instant{sendAt, c.readDeadline, c.writeDeadline, c.trimAt} {
		if at > now {
			next = min(next, at)
		}
	}
	c.wakeAt(next, now)
}

// wakeAt makes the timer fire no later than at. It never postpones the timer, because a busy stream would do that for every
// message.
func (c *conn) wakeAt(at, now instant) {
	if at >= c.timerAt {
		return
	}
	c.timerAt = at
	if c.timer != nil {
		c.timer.Reset(at - now)
		return
	}
	c.timer = time.AfterFunc(at-now, func() {
		c.e.mu.Lock()
		defer c.e.mu.Unlock()
		c.timerAt = never
		c.update(c.e.now())
	})
}

// trim releases the large buffers of a stream that has become idle.
func (c *conn) trim(now instant) {
	isDue := now >= c.trimAt
	if isDue {
		c.trimAt = never
	}
	for _, b := range [...]*bytes.Buffer{&c.stream.in.unread, &c.stream.out.buffer} {
		switch {
		case b.Len() > 0 || b.Cap() <= maxIdleBuffer:
		case isDue:
			*b = bytes.Buffer{}
		default:
			c.trimAt = min(c.trimAt, now+trimDelay)
		}
	}
}

// expiry returns when the stream ends unless a message arrives.
func (c *conn) expiry() instant {
	switch c.stream.phase {
	case opening:
		// A peer that is answering other streams exists, and the open or its answer is only waiting in a queue.
		return min(max(c.phaseAt, c.stream.path.heardAt)+c.e.answerTimeout(), c.phaseAt+maxSilence)
	case halfOpen:
		return c.phaseAt + halfOpenTimeout
	case closing:
		return c.phaseAt + lingerTimeout
	}
	return c.stream.silenceAt
}

// timeoutError says why the stream has expired.
func (c *conn) timeoutError() error {
	switch {
	case c.e.outage != nil:
		return c.e.outageError()
	case c.stream.phase == opening:
		return unansweredError(c.peer)
	}
	return fmt.Errorf("the peer has not answered through the broker for %v", maxSilence)
}

// An unansweredError reports that no node has answered an open at the named inbox. It is a timeout, which tells the node that the
// address is unreachable.
type unansweredError string

func (e unansweredError) Error() string {
	return fmt.Sprintf("no node named %q answers through the broker", string(e))
}

func (unansweredError) Timeout() bool { return true }

// expects reports whether m comes from the other end of the stream, or answers its open.
func (c *conn) expects(m *message) bool {
	if c.stream.phase == opening {
		return m.kind == kindAck && c.peer == string(m.name)
	}
	return c.remote == m.from
}

// send returns the stream's next message.
func (c *conn) send(now instant) outgoing {
	m := c.stream.send(now, c.e.broker.MaxMessage-maxHeader)
	m.to, m.from = c.remote, c.local
	out := c.e.encode(c.peer, &m)
	out.conn = c
	return out
}

// abort ends the stream, and makes one attempt to tell the peer.
func (c *conn) abort(err error) {
	if c.err == nil && c.remote != (end{}) {
		c.e.reset(c.peer, c.remote, c.local)
	}
	c.finish(err)
}

// finish ends the stream. Read still returns the bytes that have arrived. Calls after the first do nothing.
func (c *conn) finish(err error) {
	if c.err != nil {
		return
	}
	c.err = err
	c.stream.release()
	c.e.forget(c)
	if c.timer != nil {
		c.timer.Stop()
	}
	c.readable.Broadcast()
	c.writable.Broadcast()
}

// Read implements [net.Conn].
func (c *conn) Read(p []byte) (int, error) {
	c.e.mu.Lock()
	defer c.e.mu.Unlock()
	for {
		hasData := c.stream.in.unread.Len() > 0
		switch {
		case c.isClosed:
			return 0, net.ErrClosed
		case c.readDeadline != never && c.e.now() >= c.readDeadline:
			return 0, os.ErrDeadlineExceeded
		case hasData:
			now := c.e.now()
			n := c.stream.read(p, now)
			c.update(now)
			return n, nil
		case c.err != nil:
			return 0, c.err
		}
		c.readable.Wait()
	}
}

// Write implements [net.Conn].
func (c *conn) Write(p []byte) (n int, err error) {
	c.e.mu.Lock()
	defer c.e.mu.Unlock()
	for n < len(p) {
		now := c.e.now()
		switch {
		case c.isClosed:
			return n, net.ErrClosed
		case errors.Is(c.err, io.EOF):
			return n, errPeerClosed
		case c.err != nil:
			return n, c.err
		case now >= c.writeDeadline:
			return n, os.ErrDeadlineExceeded
		case c.stream.out.room() == 0:
			c.writable.Wait()
		default:
			n += c.stream.write(p[n:], now)
			c.update(now)
		}
	}
	return n, nil
}

// errPeerClosed wraps an error that streamtransport recognizes as a disconnection.
var errPeerClosed = fmt.Errorf("the peer has closed the connection: %w", io.ErrClosedPipe)

// Close implements [net.Conn]. It returns immediately, while the stream goes on to deliver what was written. A node relies
// on that to tell a peer why it is refused.
func (c *conn) Close() error {
	c.e.mu.Lock()
	defer c.e.mu.Unlock()
	if c.isClosed {
		return nil
	}
	c.isClosed = true
	c.readable.Broadcast()
	c.writable.Broadcast()
	now := c.e.now()
	if l := c.e.lobby; l != nil {
		l.linkClosed(now-c.openedAt, now)
	}
	if c.err != nil || c.e.closing >= maxClosing {
		c.abort(net.ErrClosed)
		return nil
	}

	c.e.closing++
	c.phaseAt = now
	c.stream.close(now)
	c.update(now)
	return nil
}

// SetDeadline implements [net.Conn].
func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetReadDeadline implements [net.Conn].
func (c *conn) SetReadDeadline(t time.Time) error {
	c.e.mu.Lock()
	defer c.e.mu.Unlock()
	c.readDeadline = c.e.deadline(t)
	c.update(c.e.now())
	return nil
}

// SetWriteDeadline implements [net.Conn].
func (c *conn) SetWriteDeadline(t time.Time) error {
	c.e.mu.Lock()
	defer c.e.mu.Unlock()
	c.writeDeadline = c.e.deadline(t)
	c.update(c.e.now())
	return nil
}

// LocalAddr implements [net.Conn].
func (c *conn) LocalAddr() net.Addr { return c.e.addr }

// RemoteAddr implements [net.Conn]. For an accepted connection, it is the name that the peer claims.
func (c *conn) RemoteAddr() net.Addr { return transport.MakeAddr(c.e.addr.Network(), c.peer) }

// ServerName makes TLS verify the certificate of a dialed peer against the name of its inbox.
func (c *conn) ServerName() plugin.ServerName { return plugin.ServerName(c.peer) }
