package memberlist

import (
	"errors"
	"net"
	"sync"
	"syscall"
	"time"
)

// closeDelay is how long a linkConn leaves its connection open for a Write that is in progress.
const closeDelay = 100 * time.Millisecond

// A linkConn is a stream of the application's Transport that carries a link.
//
// memberlist uses each stream on one goroutine, so a Transport need not support a concurrent Close, which the node relies
// on. In grafana/ckit, for example, Close may not interrupt a Read and waits for a Write, and a Write after Close panics.
type linkConn struct {
	net.Conn
	close func() error // closes Conn once

	mu        sync.Mutex // guards the fields below
	isWriting bool
	isClosed  bool
}

func newLinkConn(c net.Conn) *linkConn { return &linkConn{Conn: c, close: sync.OnceValue(c.Close)} }

func (c *linkConn) Write(b []byte) (int, error) {
	if c.setWriting(true) {
		return 0, net.ErrClosed
	}
	defer func() {
		if c.setWriting(false) {
			_ = c.close() // Close has already returned
		}
	}()
	return c.Conn.Write(b)
}

func (c *linkConn) setWriting(isWriting bool) (isClosed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isWriting = isWriting && !c.isClosed
	return c.isClosed
}

func (c *linkConn) Close() error {
	c.mu.Lock()
	wasClosed, isWriting := c.isClosed, c.isWriting
	c.isClosed = true
	c.mu.Unlock()
	if wasClosed {
		return net.ErrClosed
	}
	_ = c.Conn.SetDeadline(time.Now()) // if the Transport has no deadlines, closing has to suffice
	if isWriting {
		time.AfterFunc(closeDelay, func() { _ = c.close() })
		return nil
	}
	return c.close()
}

// SyscallConn lets streamtransport limit the socket's send queue.
func (c *linkConn) SyscallConn() (syscall.RawConn, error) { return rawConn(c.Conn) }

// A peekedConn is a connection whose first byte has been read, and is returned again.
type peekedConn struct {
	net.Conn
	unread []byte
}

func (c *peekedConn) Read(b []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func (c *peekedConn) SyscallConn() (syscall.RawConn, error) { return rawConn(c.Conn) }

func rawConn(c net.Conn) (syscall.RawConn, error) {
	if s, ok := c.(syscall.Conn); ok {
		return s.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}
