package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/conns"
)

const (
	// idleGrace is how long a connection must have been idle before it is closed for a new one.
	idleGrace = 250 * time.Millisecond

	// spareConnections is the number of connections that streams leave to other requests, such as writes and health checks.
	spareConnections = 16
)

var errTooManyConnections = errors.New(api.TooManyConnections)

// connKey is the context key of the [*conns.Conn] that a request arrived on.
type connKey struct{}

func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conns.Of(conn))
}

// socketOf returns the socket that r arrived on, or nil if it is unknown.
func socketOf(r *http.Request) net.Conn {
	if conn, ok := r.Context().Value(connKey{}).(*conns.Conn); ok {
		return conn.Conn
	}
	return nil
}

// Streams returns the maximum number of watches, holds, sessions and waiting reads together.
func (l ClientLimits) Streams() int {
	n := cmp.Or(l.Connections, DefaultConnections)
	return n - (min(n, 8*spareConnections)+6)/8 // at least one of two is spare
}

// remedy says how to get more connections to the control API.
func (l ClientLimits) remedy() string {
	if l.OpenFiles > 0 {
		return fmt.Sprintf("%s, which is %d", conns.RaiseOpenFiles, l.OpenFiles)
	}
	return "start this node with a larger --max-connections"
}

// beginStream counts r toward [ClientLimits.Streams] until it ends. It fails if that limit has been reached.
func beginStream(r *http.Request) error {
	if conn, ok := r.Context().Value(connKey{}).(*conns.Conn); !ok || conn.BeginStream() {
		return nil
	}
	c := clientOf(r)
	c.Header().Set("Connection", "close") // a client that stays connected must not occupy a spare connection
	return fmt.Errorf("%w: all %d for watches, holds, sessions and waiting reads are in use: end some, or %s",
		errTooManyConnections, c.all.limits.Streams(), c.all.limits.remedy())
}

// limitControl applies --max-connections to the listener of the control API.
func (s *Server) limitControl(l net.Listener) *conns.Listener {
	limit := cmp.Or(s.Limits.Connections, DefaultConnections)
	return conns.Limit(l, conns.Config{
		Max: limit, Streams: s.Limits.Streams(), Grace: idleGrace, Refusal: refusalResponse(limit, s.Limits.remedy()),
		Name: "the control API", Advice: "look for a leak, or " + s.Limits.remedy(),
	})
}

// limitMetrics keeps the clients of --metrics from using up the daemon's memory and file descriptors.
func (s *Server) limitMetrics(l net.Listener) *conns.Listener {
	limit := cmp.Or(s.Limits.MetricsConnections, DefaultMetricsConnections)
	advice := "make its clients keep fewer"
	if limit < DefaultMetricsConnections {
		advice += ", or " + conns.RaiseOpenFiles
	}
	return conns.Limit(l, conns.Config{Max: limit, Grace: idleGrace, Name: "--metrics", Advice: advice})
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

// refusalResponse returns the HTTP response to a connection beyond the limit.
func refusalResponse(limit int, remedy string) string {
	text := fmt.Sprintf("%s: all %d are in use: end some requests, or %s", api.TooManyConnections, limit, remedy)
	body, _ := api.Marshal(api.Failure{Error: text}) // cannot fail for strings
	return fmt.Sprintf("HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\nContent-Length: %d\r\n"+
		"Cache-Control: no-store\r\nConnection: close\r\n\r\n%s\n", len(body)+1, body)
}
