package cli

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

// serve serves h on loopback until the test ends, and returns its address.
func serve(t *testing.T, h http.HandlerFunc) string {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// respond returns a handler that sends a fixed response.
func respond(status int, kind, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", kind)
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

// outages holds the kinds of response that proxies send while they cannot reach the daemon.
var outages = map[string]http.HandlerFunc{
	"HTML":       respond(503, "text/html", "<html>Service Unavailable</html>"),
	"plain text": respond(503, "text/plain", "no healthy upstream"),
	"no body":    respond(503, "", ""),
	"JSON":       respond(503, "application/json", `{"message":"failure to get a peer"}`),
	"proxy in Go": func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "no available server", http.StatusServiceUnavailable)
	},
	"rate limit":   respond(429, "text/plain", "local_rate_limited"),
	"other status": respond(521, "text/plain", "error code: 521"),
}

func TestWaitBehindProxy(t *testing.T) {
	for name, outage := range outages {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var checks, watches atomic.Int32
			address := serve(t, func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.URL.Path == "/v1/status" && checks.Add(1) == 1:
					outage(w, r)
				case r.URL.Path == "/v1/status":
					io.WriteString(w, `{"ready":true,"safe":true}`)
				case watches.Add(1) == 1: // the proxy's timeout cuts the response off
					http.NewResponseController(w).Flush()
					panic(http.ErrAbortHandler)
				case watches.Load() == 2:
					outage(w, r)
				default:
					respond(400, "application/json", `{"error":"third watch"}`)(w, r)
				}
			})
			if _, err := gossipd(t, address, "", "check", "--wait=1m"); err != nil {
				t.Errorf("check --wait = %v, want nil", err)
			}
			if _, err := gossipd(t, address, "", "watch", "--reconnect"); errorText(err) != "third watch" {
				t.Errorf("watch --reconnect = %v, want it to connect a third time", err)
			}
		})
	}
}

func TestCheckWithoutFreeConnection(t *testing.T) {
	const want = "too many connections: all 9 are in use"
	var checks atomic.Int32
	address := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if checks.Add(1) <= 2 {
			respond(503, "application/json", `{"error":"`+want+`"}`)(w, r)
			return
		}
		io.WriteString(w, `{"ready":true,"safe":true}`)
	})
	if _, err := gossipd(t, address, "", "check"); errorText(err) != want {
		t.Errorf("check = %v, want %s", err, want)
	}
	if _, err := gossipd(t, address, "", "check", "--wait=1m"); err != nil {
		t.Errorf("check --wait = %v, want nil", err)
	}
}

func TestRefusals(t *testing.T) {
	for _, c := range []struct {
		handler    http.HandlerFunc
		args, want string
	}{
		{respond(404, "text/html", "<html>Not Found</html>"), "get k", "status 404 Not Found: check --api"},
		{respond(413, "text/html", "<html>\n</html>"), "put k v", "client_max_body_size"},
		{respond(403, "text/plain", "denied\x1b[2J"), "put k v", `("denied\x1b[2J")`},
		{respond(503, "application/json", `{"error":"limit reached"}`), "put k v", "limit reached"},
	} {
		_, err := gossipd(t, serve(t, c.handler), "", strings.Fields(c.args)...)
		if text := errorText(err); !strings.Contains(text, c.want) || strings.Contains(text, "<html>") ||
			errors.Is(err, errNoResponse) || errors.Is(err, api.ErrNotFound) {
			t.Errorf("gossipd %s = %v, want a refusal with %q", c.args, err, c.want)
		}
	}
}
