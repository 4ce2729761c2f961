package memberlist

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A fragileConn has the faults that the comment on linkConn lists. It ignores write deadlines.
type fragileConn struct {
	net.Conn
	writing  chan struct{} // holds a value during a Write
	isClosed atomic.Bool
}

func (c *fragileConn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

func (c *fragileConn) Write(b []byte) (int, error) {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	if c.isClosed.Load() {
		panic("Write after Close")
	}
	return c.Conn.Write(b)
}

func (c *fragileConn) Close() error {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	c.isClosed.Store(true)
	return nil
}

func TestLinkConnClosesConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		inner := &fragileConn{Conn: near, writing: make(chan struct{}, 1)}
		c, readErr := newLinkConn(inner), make(chan error, 1)
		go func() { _, err := c.Read(make([]byte, 1)); readErr <- err }()
		go c.Write([]byte("blocked"))
		synctest.Wait()
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		if len(readErr) == 0 {
			t.Error("Close has not interrupted Read")
		}
		far.Close()
		synctest.Wait()
		if !inner.isClosed.Load() {
			t.Error("the connection is still open after the Write has returned")
		}
		if _, err := c.Write([]byte("late")); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Write after Close: %v, want %v", err, net.ErrClosed)
		}
	})
}
