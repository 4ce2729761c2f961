package conformance_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// brokenConn is a connection with some methods replaced.
type brokenConn struct {
	net.Conn
	close       func() error
	setDeadline func(time.Time) error
}

func (c *brokenConn) Close() error {
	if c.close != nil {
		return c.close()
	}
	return c.Conn.Close()
}

func (c *brokenConn) SetDeadline(t time.Time) error {
	if c.setDeadline != nil {
		return c.setDeadline(t)
	}
	return c.Conn.SetDeadline(t)
}

// brokenListener passes each accepted connection through a function that introduces a bug.
type brokenListener struct {
	*Listener
	accepted func(net.Conn) net.Conn
}

func (l brokenListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil && l.accepted != nil {
		c = l.accepted(c)
	}
	return c, err
}

// brokenPipe describes a bug in the connections or the dial function that streamtransport is given.
type brokenPipe struct {
	accepted func(net.Conn) net.Conn // wraps each accepted connection; nil leaves it unchanged
	dial     func(ctx context.Context, p Pipes, to transport.Addr) (net.Conn, error)
}

var brokenPipes = map[string]brokenPipe{
	"`SetDeadline` returns an error": {accepted: func(c net.Conn) net.Conn {
		return &brokenConn{Conn: c, setDeadline: func(time.Time) error { return errors.New("no deadlines") }}
	}},
	"`Close` does not unblock `Read`": {accepted: func(c net.Conn) net.Conn {
		return &brokenConn{Conn: c, close: func() error { return nil }}
	}},
	"`Close` does not unblock the peer's `Write`": {accepted: func(c net.Conn) net.Conn {
		return &brokenConn{Conn: c, close: func() error { return c.SetDeadline(time.Unix(1, 0)) }} // unblocks only this end
	}},
	"`Close` returns an error": {accepted: func(c net.Conn) net.Conn {
		return &brokenConn{Conn: c, close: func() error { return errors.Join(c.Close(), io.EOF) }}
	}},
	"the connection closes when the `Dialer`'s context is canceled": {dial: func(ctx context.Context, p Pipes, to transport.Addr) (net.Conn, error) {
		c, err := p.Dial(ctx, to)
		if err == nil {
			context.AfterFunc(ctx, func() { c.Close() })
		}
		return c, err
	}},
	"the `Dialer`, or its handshake, ignores the context": {dial: func(ctx context.Context, p Pipes, to transport.Addr) (net.Conn, error) {
		return p.Dial(context.WithoutCancel(ctx), to)
	}},
}

func (b brokenPipe) harness() conformance.TransportHarness {
	silent := transport.MakeAddr("pipe", "silent")
	return conformance.TransportHarness{Silent: silent, New: func(t *testing.T, n int) (ts []transport.Transport) {
		pipes := Pipes{silent: NewListener(silent)}
		for i := range n {
			addr := transport.MakeAddr("pipe", fmt.Sprint("node-", i))
			pipes[addr] = NewListener(addr)
			opts := &streamtransport.Options{Listener: brokenListener{pipes[addr], b.accepted}, Dialer: pipes.Dial}
			if b.dial != nil {
				opts.Dialer = func(ctx context.Context, to transport.Addr) (net.Conn, error) { return b.dial(ctx, pipes, to) }
			}
			tr, err := streamtransport.Listen("", opts)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { tr.Close() })
			ts = append(ts, tr)
		}
		t.Cleanup(func() { pipes[silent].Close() })
		return ts
	}}
}

// TestMistakesPage reproduces each mistake in the table in docs/plugins.md, and checks that the suite fails with
// the message that the table quotes.
func TestMistakesPage(t *testing.T) {
	page, err := os.ReadFile("../../docs/plugins.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := regexp.MustCompile("(?m)^\\| (.+) \\| `([a-z-]+)` \\| `([^`]+)` \\|$").FindAllStringSubmatch(string(page), -1)
	if len(rows) < len(brokenPipes) {
		t.Fatalf("the page has %d mistakes, want at least %d", len(rows), len(brokenPipes))
	}
	for _, row := range rows {
		how, name, says := row[1], row[2], row[3]
		t.Run(name+"/"+how, func(t *testing.T) {
			var h conformance.TransportHarness
			if b, ok := brokenPipes[how]; ok {
				h = b.harness()
			} else if i := slices.IndexFunc(brokenTransports, func(b broken) bool { return b.how == how }); i >= 0 {
				h = brokenTransports[i].harness()
			} else {
				t.Fatal("nothing here makes this mistake")
			}
			cases := conformance.TransportCases(h)
			i := slices.IndexFunc(cases, func(c conformance.TransportCase) bool { return c.Name == name })
			if i < 0 {
				t.Fatal("no such case")
			}
			err := inBubble(t, func(t *testing.T) error { return cases[i].Run(t, h) })
			if err == nil || !strings.Contains(err.Error(), says) {
				t.Errorf("the suite says %.2000v, want %q", err, says)
			}
		})
	}
}
