package server

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"sync"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/proxyapi"
)

// allow serves the route of the control API, whose caller names the tenant.
func (s *Server) allow(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	query := clientOf(r).query
	cost, err := parseCost(query)
	if err != nil {
		respondError(w, r, err)
		return
	}
	result, err := s.limiters.Decide(w.Header(), query.Get("limiter"), query.Get("tenant"), cost)
	if err != nil {
		respondError(w, r, err)
		return
	}

	w.Header().Set("Content-Type", "application/json")
	d := api.Decision{Allowed: true, Limit: result.Limit, Remaining: result.Remaining}
	if !result.Allowed {
		d = api.Decision{Limit: result.Limit, RetryAfter: result.RetryAfter.Seconds(), Error: "too many requests"}
		w.WriteHeader(http.StatusTooManyRequests)
	}
	writeJSON(w, d, "\n") // fails only if the client disconnected
}

// parseCost returns the cost of a request to [api.AllowPath].
func parseCost(query url.Values) (int, error) {
	if !query.Has("cost") {
		return 1, nil
	}
	cost, err := strconv.Atoi(query.Get("cost"))
	if err != nil || cost < 0 {
		return 0, fmt.Errorf("invalid cost %.40q: specify a number of requests, such as 5", query.Get("cost"))
	}
	return cost, nil
}

// serveProxies serves s.Proxies, if it is set, in the background until stop is called.
func (s *Server) serveProxies() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	if s.Proxies != nil {
		limit := cmp.Or(s.Limits.ProxyConnections, DefaultProxyConnections)
		serving.Go(func() { proxyapi.Serve(ctx, s.Proxies, limit, s.limiters.DecideForProxy) })
	}
	return func() {
		cancel()
		serving.Wait()
	}
}
