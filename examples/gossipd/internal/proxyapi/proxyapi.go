// Package proxyapi is the HTTP/1 server of --proxy-api.
//
// It does not use an http.Server, in order to bound its memory. A proxy passes on the headers that its clients have chosen, and
// an http.Server parses them on all connections concurrently, with no limit on their number; see maxLargeRequests.
package proxyapi

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/conns"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/throttle"
)

// MaxConnections is the number of connections to serve if the limit on open files allows it. Each takes about 16 KiB.
const MaxConnections = 2048

const (
	// idleGrace is how long a connection must have been idle before it is closed for a new one. It is well below the 250 ms
	// after which the shipped configurations admit a request without a decision.
	idleGrace = 50 * time.Millisecond

	// maxHeaders is the maximum size in bytes of the headers of a request.
	maxHeaders = 64 << 10

	// maxLargeRequests is the number of connections that concurrently parse large headers. 64 KiB of short headers take
	// about 1 MiB once they are parsed, so all connections together could take gigabytes.
	maxLargeRequests = 16

	// maxSmallLines is the number of lines above which headers are large even if they fit in a connection's buffer of 4 KiB.
	maxSmallLines = 100

	// idleTimeout exceeds the time for which nginx and Caddy keep an idle connection, so that they close it first.
	idleTimeout = 5 * time.Minute

	// acceptPause is the wait after a failure to accept a connection, as when the process has no file descriptors left.
	acceptPause = 50 * time.Millisecond

	// lingerTimeout is how long a connection discards its input before it closes. Closing with unread input would reset
	// the connection, and a proxy that misses a refusal takes the daemon for down, and may admit the request.
	lingerTimeout = time.Second
)

// A Handler adds the headers of the response to r to h, and returns its status and its text.
type Handler func(h http.Header, r *http.Request) (status int, text string)

// Serve serves HTTP/1 on up to maxConns connections until ctx is canceled, and then closes them and the listener.
func Serve(ctx context.Context, listener net.Listener, maxConns int, handle Handler) {
	advice := "make the proxies keep fewer"
	if maxConns < MaxConnections {
		advice += ", or " + conns.RaiseOpenFiles
	}
	l := conns.Limit(listener, conns.Config{Max: maxConns, Grace: idleGrace, Name: "--proxy-api", Advice: advice})
	context.AfterFunc(ctx, func() { l.Close() })
	var wg sync.WaitGroup
	defer wg.Wait()

	var warnings throttle.Log
	large := make(chan struct{}, maxLargeRequests)
	handle = recovering(handle)
	for ctx.Err() == nil {
		conn, err := l.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if warnings.IsDue() {
				slog.Warn("--proxy-api cannot accept connections", "err", err)
			}
			time.Sleep(acceptPause)
			continue
		}
		wg.Go(func() {
			stop := context.AfterFunc(ctx, func() { conn.Close() })
			serveConn(l, conn.(*conns.Conn), large, handle)
			stop()
			conn.Close()
		})
	}
}

// recovering returns a handler that logs a panic of handle, and responds with status 500. A panic would otherwise end the
// daemon, and closing the connection instead could make the proxy admit the request.
func recovering(handle Handler) Handler {
	var panics throttle.Log
	return func(h http.Header, r *http.Request) (status int, text string) {
		defer func() {
			cause := recover()
			if cause == nil {
				return
			}
			if panics.IsDue() {
				slog.Error("a request to --proxy-api caused a panic; report this as a bug", "err", cause, "stack", string(debug.Stack()))
			}
			status, text = http.StatusInternalServerError, "Internal Server Error\n"
		}()
		return handle(h, r)
	}
}

// A proxyConn is a connection from a proxy.
type proxyConn struct {
	*conns.Conn
	out      *bufio.Writer
	left     int       // the number of bytes that the current request may still read
	extended time.Time // when the deadline was last set
	date     []byte    // the time in extended, as the value of the header Date
	err      error     // of the connection, as opposed to a malformed request
}

// Read sends the pending responses before it waits for more input, so that pipelined requests share a system call.
func (c *proxyConn) Read(p []byte) (n int, err error) {
	if c.left <= 0 {
		return 0, io.EOF
	}
	c.err = c.out.Flush()
	if c.err == nil {
		n, c.err = c.Conn.Read(p)
	}
	c.left -= n
	return n, c.err
}

// extend renews the deadline and the date, at most once a second.
func (c *proxyConn) extend() {
	if time.Since(c.extended) >= time.Second {
		c.extended = time.Now()
		c.date = c.extended.UTC().AppendFormat(c.date[:0], http.TimeFormat)
		c.SetDeadline(c.extended.Add(idleTimeout)) // if this fails, so does the next read
	}
}

// readRequest reads the next request from in, which must read from c. It parses small headers only once they are complete,
// and large ones only while the connection has an element in the channel large.
func (c *proxyConn) readRequest(in *bufio.Reader, large chan struct{}) (*http.Request, error) {
	c.left = maxHeaders
	isLarge, err := awaitHeaders(in)
	if err != nil {
		return nil, err
	}
	if isLarge {
		c.SetDeadline(time.Now().Add(conns.HeaderTimeout)) // if this fails, so does the next read
		c.extended = time.Time{}
		c.err = c.TakeTurn(large)
		if c.err != nil {
			return nil, c.err
		}
		defer func() { <-large }()
	}
	return http.ReadRequest(in)
}

// awaitHeaders waits until in has buffered the empty line that ends the headers of a request, or until they turn out to be
// large: they exceed the buffer or maxSmallLines.
func awaitHeaders(in *bufio.Reader) (isLarge bool, err error) {
	for {
		text, _ := in.Peek(in.Buffered()) // cannot fail
		lines := 0
		for line := range bytes.Lines(text) {
			if string(line) == "\r\n" || string(line) == "\n" {
				return lines > maxSmallLines, nil
			}
			lines++
		}
		if len(text) == in.Size() {
			return true, nil
		}
		if _, err := in.Peek(len(text) + 1); err != nil {
			return false, err
		}
	}
}

// serveConn answers the requests on conn until it fails or a request ends it.
//
// It never reads a body. A request with one is the last of its connection, so that no part of a body, which the proxy's
// client may have written, can be taken for a request.
func serveConn(l *conns.Listener, conn *conns.Conn, large chan struct{}, handle Handler) {
	c := &proxyConn{Conn: conn, out: bufio.NewWriter(conn)}
	in, h := bufio.NewReader(c), make(http.Header)
	c.extend()
	for isLast := false; !isLast; {
		r, err := c.readRequest(in, large)
		c.extend()
		clear(h)

		switch {
		case c.err != nil:
			return
		case err != nil && c.left <= 0:
			isLast = true
			c.respond(h, http.StatusRequestHeaderFieldsTooLarge, "the headers exceed 64 KiB\n", true, isLast)
		case err != nil || r.ProtoMajor != 1 || hasSpaceInName(r.Header):
			isLast = true
			c.respond(h, http.StatusBadRequest, "malformed request\n", true, isLast)
		default:
			isLast = r.Close || r.ContentLength != 0 || r.ProtoMinor == 0 || l.IsCrowded()
			status, text := handle(h, r)
			c.respond(h, status, text, r.Method != http.MethodHead, isLast)
			c.MarkIdle()
		}
	}

	c.out.Flush() // fails only if the proxy disconnected
	if conn.CloseWrite() == nil {
		conn.SetDeadline(time.Now().Add(lingerTimeout))
		io.Copy(io.Discard, conn)
	}
}

// hasSpaceInName reports whether h has a name such as "Content-Length ". http.ReadRequest accepts that as an unknown header,
// whereas the proxy may have taken it for the length of a body.
func hasSpaceInName(h http.Header) bool {
	for name := range h {
		if strings.Contains(name, " ") {
			return true
		}
	}
	return false
}

// respond buffers a response. The values of h are written as they are, so they must not come from the request. An error
// is returned by the next Read.
func (c *proxyConn) respond(h http.Header, status int, text string, withBody, isLast bool) {
	b := append(c.out.AvailableBuffer(), "HTTP/1.1 "...)
	b = strconv.AppendInt(b, int64(status), 10)
	b = append(append(b, ' '), http.StatusText(status)...)
	b = strconv.AppendInt(append(b, "\r\nContent-Length: "...), int64(len(text)), 10)
	b = append(b, "\r\nCache-Control: no-store"...) // a cached decision would apply to all clients
	b = append(append(b, "\r\nDate: "...), c.date...)

	if text != "" {
		h.Set("Content-Type", "text/plain; charset=utf-8")
		h.Set("X-Content-Type-Options", "nosniff")
	}
	if isLast {
		h.Set("Connection", "close")
	}
	for name, values := range h {
		b = append(append(b, "\r\n"...), name...)
		b = append(append(b, ": "...), values[0]...)
	}

	b = append(b, "\r\n\r\n"...)
	if withBody {
		b = append(b, text...)
	}
	c.out.Write(b)
}
