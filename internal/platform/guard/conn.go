package guard

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/callout"
)

// maxEmptyReads is the number of consecutive times that Read may return neither data nor an error. Package bufio has the
// same limit. Package tls and io.ReadFull have none, and would spin.
const maxEmptyReads = 100

// A Conn guards the methods of the application's connection that a transport calls during its handshake, and Close.
type Conn struct {
	net.Conn // the application's connection
	breaker

	isEstablished atomic.Bool // set by EndHandshake
	emptyReads    int         // see maxEmptyReads; belongs to the goroutine that calls Read
}

// NewConn returns a *Conn that guards conn, or conn itself if it is a socket of package net. The result is comparable, even
// if conn is not.
func NewConn(conn net.Conn) net.Conn {
	switch conn.(type) {
	case *net.TCPConn, *net.UnixConn:
		return conn
	}
	return &Conn{Conn: conn, breaker: newBreaker()}
}

// Inner returns the connection from which NewConn has made conn. Use it to look for optional interfaces.
func Inner(conn net.Conn) net.Conn {
	if c, ok := conn.(*Conn); ok {
		return c.Conn
	}
	return conn
}

// MistakeOf returns the first mistake of conn, a result of NewConn, or nil if there has been none.
func MistakeOf(conn net.Conn) error {
	if c, ok := conn.(*Conn); ok {
		return c.Mistake()
	}
	return nil
}

// Ask calls f, which calls the named method of conn, a result of NewConn. After a mistake, it returns the zero value.
func Ask[T any](conn net.Conn, method string, f func() T) T {
	c, ok := conn.(*Conn)
	if !ok {
		return f()
	}
	value, _ := callUnlessBroken(c.breaker, method, func() (T, error) { return f(), nil }) // MistakeOf has the error
	return value
}

// EndHandshake returns the first mistake of conn, a result of NewConn, and makes its Read and Write call the application's
// connection directly. From then on, they run on goroutines of the node, which guards them at no cost per frame.
func EndHandshake(conn net.Conn) error {
	if c, ok := conn.(*Conn); ok {
		c.isEstablished.Store(true)
	}
	return MistakeOf(conn)
}

// Read implements [net.Conn]. If it fails with a mistake, the application's connection may still write to b.
func (c *Conn) Read(b []byte) (n int, err error) {
	const method = "net.Conn.Read"
	if c.isEstablished.Load() {
		n, err = c.Conn.Read(b)
		err = callout.Vet(method, err)
	} else {
		n, err = callUnlessBroken(c.breaker, method, func() (int, error) { return c.Conn.Read(b) })
	}
	switch {
	case n < 0 && err != nil: // as from syscall.Read; package tls would panic
		return 0, err
	case n < 0 || n > len(b):
		return 0, c.note(callout.Mistake(method, "must return a count between zero and the length of its buffer"))
	case n > 0 || err != nil || len(b) == 0:
		c.emptyReads = 0
		return n, err
	}
	c.emptyReads++
	if c.emptyReads > maxEmptyReads {
		return 0, c.note(callout.Mistake(method, "keeps returning neither data nor an error, but must block until it has one of them"))
	}
	return 0, nil
}

// Write implements [net.Conn].
func (c *Conn) Write(b []byte) (int, error) {
	const method = "net.Conn.Write"
	if c.isEstablished.Load() {
		n, err := c.Conn.Write(b)
		return n, callout.Vet(method, err)
	}
	return callUnlessBroken(c.breaker, method, func() (int, error) { return c.Conn.Write(b) })
}

// SetDeadline implements [net.Conn].
func (c *Conn) SetDeadline(t time.Time) error {
	_, err := callUnlessBroken(c.breaker, "net.Conn.SetDeadline", withoutValue(func() error { return c.Conn.SetDeadline(t) }))
	return err
}

// SetReadDeadline implements [net.Conn].
func (c *Conn) SetReadDeadline(t time.Time) error {
	_, err := callUnlessBroken(c.breaker, "net.Conn.SetReadDeadline", withoutValue(func() error { return c.Conn.SetReadDeadline(t) }))
	return err
}

// Close implements [net.Conn].
func (c *Conn) Close() error { return c.close("net.Conn.Close", c.Conn.Close) }
