package server

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/conns"
)

const (
	// idleGrace is how long a connection must have been idle before it is closed for a new one.
	idleGrace = 250 * time.Millisecond

	// refusalTimeout is how long a connection that is being refused may delay the next one.
	refusalTimeout = 100 * time.Millisecond
)

// connKey is the context key of the [net.Conn] that a request arrived on.
type connKey struct{}

func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conns.Socket(conn))
}

// limitControl applies --max-connections to the listener of the control API.
func (s *Server) limitControl(l net.Listener) *conns.Listener {
	limit := cmp.Or(s.Limits.Connections, DefaultConnections)
	return conns.Limit(l, conns.Config{
		Max: limit, Grace: idleGrace, Refuse: func(conn net.Conn) { refuse(conn, limit) },
		Warning: "the control API has too many connections, so it closes idle ones; look for a leak, or raise --max-connections",
	})
}

// limitMetrics keeps the clients of --metrics from using up the daemon's memory and file descriptors.
func (s *Server) limitMetrics(l net.Listener) *conns.Listener {
	return conns.Limit(l, conns.Config{
		Max: cmp.Or(s.Limits.MetricsConnections, DefaultMetricsConnections), Grace: idleGrace,
		Warning: "--metrics has too many connections, so it closes idle ones; make its clients keep fewer",
	})
}

// withoutBodies wraps a handler that reads no body. net/http would wait forever for one in order to discard it, and such
// connections would keep the health probes out, because they are not idle.
func withoutBodies(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 {
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(idleGrace)) // fails only on a closed connection
		}
		h.ServeHTTP(w, r)
	})
}

// refuse answers a connection beyond the limit with status 503. It ignores errors, because the connection closes in any case.
func refuse(conn net.Conn, limit int) {
	body, _ := json.Marshal(api.Failure{Error: fmt.Sprintf("too many connections: all %d are in use: "+
		"end some requests, or start this node with a larger --max-connections", limit)})
	conn.SetReadDeadline(time.Now().Add(refusalTimeout))
	conn.SetWriteDeadline(time.Now().Add(2 * refusalTimeout))
	conn.Read(make([]byte, smallBody)) // some clients discard a response that precedes their request
	fmt.Fprintf(conn, "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\nContent-Length: %d\r\n"+
		"Cache-Control: no-store\r\nConnection: close\r\n\r\n%s\n", len(body)+1, body)
	io.Copy(io.Discard, conn) // closing with unread input would reset the connection
}
