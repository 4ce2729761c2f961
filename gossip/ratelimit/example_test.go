package ratelimit_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
)

// A limiter is a *ratelimit.Limiter or, in a unit test, a *gossipmock.MockLimiter.
type limiter interface {
	Allow(tenant string) bool
	Delay(tenant string, n int) time.Duration
}

// limitByAddress answers 429 to clients that exceed their limit, and tells them when to retry.
func limitByAddress(l limiter, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		client := clientOf(r.RemoteAddr) // behind a proxy, use the authenticated user instead
		if !l.Allow(client) {
			w.Header().Set("Retry-After", strconv.Itoa(int(l.Delay(client, 1)/time.Second)+1))
			http.Error(w, "too many requests", http.StatusTooManyRequests)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// clientOf returns the IPv4 address of a client, or its IPv6 /64, within which a host can choose any address.
func clientOf(remoteAddr string) string {
	addr, err := netip.ParseAddr(remoteAddr) // middleware for X-Forwarded-For stores no port
	if err != nil {
		addrPort, _ := netip.ParseAddrPort(remoteAddr) // clients without an IP address share one limit
		addr = addrPort.Addr()
	}
	if addr = addr.Unmap(); addr.Is6() {
		return netip.PrefixFrom(addr, 64).Masked().String()
	}
	return addr.String()
}

func Example() {
	node, err := grapevine.Start(context.Background(), grapevine.Config{Cluster: "demo", Transport: memnet.New(nil, nil).Listen("a")})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	api := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, "hello") })

	limiter, err := ratelimit.New(node.Gossip, "api", 3, time.Hour) // for each tenant, on all nodes together
	if err != nil {
		log.Fatal(err)
	}
	handler := limitByAddress(limiter, api)

	for _, from := range []string{"[2001:db8::1]:80", "[2001:db8::2]:80", "[2001:db8::3]:80", "[2001:db8::4]:80", "192.0.2.1:80"} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
		r.RemoteAddr = from
		handler.ServeHTTP(w, r)
		if seconds, err := strconv.ParseFloat(w.Header().Get("Retry-After"), 64); err == nil {
			fmt.Printf("retry in %.0f minutes: ", seconds/60)
		}
		fmt.Print(w.Code, " ", w.Body)
	}
	// Output:
	// 200 hello
	// 200 hello
	// 200 hello
	// retry in 20 minutes: 429 too many requests
	// 200 hello
}
