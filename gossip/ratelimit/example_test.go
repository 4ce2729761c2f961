package ratelimit_test

import (
	"context"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
)

// limitByAddress answers 429 to clients that exceed their limit. A unit test can pass any function as allow.
func limitByAddress(allow func(tenant string) bool, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, _ := net.SplitHostPort(r.RemoteAddr) // behind a proxy, use the authenticated user instead
		if !allow(host) {
			http.Error(w, "too many requests", http.StatusTooManyRequests)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func Example() {
	g, err := gossip.New(gossip.Config{ClusterID: "demo", NodeID: 1, Transport: memnet.New(nil, nil).Listen("a")})
	if err != nil {
		log.Fatal(err)
	}
	defer g.Start(context.Background())()
	api := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, "hello") })

	limiter, err := ratelimit.New(g, "api", 3, time.Minute) // for each tenant, on all nodes together
	if err != nil {
		log.Fatal(err)
	}
	defer limiter.Close()
	handler := limitByAddress(limiter.Allow, api)

	for range 4 {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
		fmt.Print(w.Code, " ", w.Body)
	}
	// Output:
	// 200 hello
	// 200 hello
	// 200 hello
	// 429 too many requests
}
