package server

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/limiters"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/resolver"
)

// withLimiter declares the limiter "api", with 10 requests an hour, and a listener for proxies.
func withLimiter(s *Server) {
	s.RateLimits.Rates = map[string]api.Rate{"api": {Limit: 10, Period: time.Hour}}
	s.Proxies = &daemon{conns: make(chan net.Conn), closed: make(chan struct{})}
}

// askAsProxy sends text to the listener for proxies, and returns the responses until the connection closes or is idle.
func (d *daemon) askAsProxy(text string) (responses []*http.Response) {
	client, server := net.Pipe()
	defer client.Close()
	d.Proxies.(*daemon).conns <- server
	client.SetDeadline(time.Now().Add(time.Second))
	go io.WriteString(client, text)

	method, _, _ := strings.Cut(text, " ")
	for in := bufio.NewReader(client); ; {
		resp, err := http.ReadResponse(in, &http.Request{Method: method})
		if err != nil {
			return responses
		}
		io.Copy(io.Discard, resp.Body)
		responses = append(responses, resp)
	}
}

// read returns the body of the response to a request.
func (d *daemon) read(request string) string {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), 30*time.Second)
	defer cancel()
	resp, err := d.send(ctx, request, "")
	if err != nil {
		d.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // a watch ends with the timeout
	return string(text)
}

const allowAPI = "POST /v1/allow?limiter=api&tenant="

func TestAllow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) {
			withLimiter(s)
			s.RateLimits.Tenants = 2
		})
		d.want(allowAPI+"ann&cost=9", "", 200, `{"allowed":true,"limit":1,"remaining":0,"retry_after_seconds":0}`)
		d.want(allowAPI+"ann&cost=2", "", 429, `{"allowed":false,"limit":5,"remaining":0,"retry_after_seconds":360`)
		d.want(allowAPI+"ann&cost=0", "", 200, `"remaining":1,`)
		d.want(allowAPI+"ann&cost=11", "", 400, "exceeds the tenant's limit")
		d.want(allowAPI+"ann&cost=-1", "", 400, "invalid cost")
		d.want(allowAPI+"ann&cost=1.5", "", 400, "invalid cost")
		d.want(allowAPI+"ann&tenant=bob", "", 400, "repeated parameter tenant")
		d.want(allowAPI, "", 400, "empty tenant")
		d.want("POST /v1/allow?limiter=other&tenant=ann", "", 400, "--rate-limits")
		d.want(allowAPI+strings.Repeat("x", limiters.DefaultTenantName+1), "", 400, "--max-tenant-name")
		d.want(allowAPI+strings.Repeat("x", limiters.DefaultTenantName), "", 200, `"remaining":9,`)

		// The limiter is full, which affects only new tenants without their own limits.
		d.want(allowAPI+"bob", "", 503, "--max-tenants")
		d.want(allowAPI+"ann", "", 200, `"remaining":0,`)
		d.want("PUT /v1/info?key=limit:api:bob", "20/1h", 200, "")
		settle()
		d.want(allowAPI+"bob", "", 200, `"remaining":19,`)
		time.Sleep(2 * time.Hour)
		d.want(allowAPI+"cy", "", 200, `"remaining":9,`)
	})
}

// TestAllowances sends a burst to one of ten daemons. In a small cluster, an allowance of 0 would admit as much as the default.
func TestAllowances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		rate := api.Rate{Limit: 44, Period: time.Hour}
		var d *daemon
		for name := range strings.SplitSeq("abcdefghij", "") {
			d = startDaemon(t, network, name, func(s *Server) {
				s.RateLimits.Rates = map[string]api.Rate{"zero": rate, "default": rate, "half": rate, "whole": rate}
				s.RateLimits.Allowances = map[string]float64{"zero": 0, "half": 0.5, "whole": 1}
			})
		}
		time.Sleep(10 * time.Second)

		for name, want := range map[string]int{"zero": 7, "default": 11, "half": 22, "whole": 44} {
			admitted := 0
			for range 50 {
				if strings.Contains(d.read("POST /v1/allow?tenant=ann&limiter="+name), `"allowed":true`) {
					admitted++
				}
			}
			if admitted != want {
				t.Errorf("the limiter %q admitted %d of 50 requests, want %d", name, admitted, want)
			}
		}
	})
}

// TestObedientClientWithCost sends requests for as long as the headers promise any, and otherwise waits for the reset.
func TestObedientClientWithCost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) {
			s.RateLimits.Rates = map[string]api.Rate{"api": {Limit: 100, Period: time.Minute}}
		})
		for _, cost := range []int{7, 10, 60} {
			for i := range 20 {
				resp, err := d.send(t.Context(), fmt.Sprintf("%s%d&cost=%[2]d", allowAPI, cost), "")
				if err != nil {
					t.Fatal(err)
				}
				resp.Body.Close()
				if resp.StatusCode != 200 || resp.Header.Get("X-RateLimit-Limit") != strconv.Itoa(100/cost) {
					t.Fatalf("cost %d: reply %d is %d, %v, want 200 and a limit of %d", cost, i, resp.StatusCode, resp.Header, 100/cost)
				}
				if resp.Header.Get("X-RateLimit-Remaining") == "0" {
					reset, _ := strconv.ParseInt(resp.Header.Get("X-RateLimit-Reset"), 10, 64)
					time.Sleep(time.Until(time.Unix(reset, 0)))
				}
			}
		}
	})
}

// followLimits is the recipe of docs/ratelimits.md.
func followLimits(ctx context.Context, g *gossip.Gossip, limiter *ratelimit.Limiter) error {
	changes, err := g.Watch(ctx, "limit:api:", &gossip.WatchOptions{Prefix: true})
	if err != nil {
		return err
	}
	go func() {
		for e := range changes {
			count, per, _ := strings.Cut(strings.TrimSpace(string(e.Info.Value)), "/")
			limit, _ := strconv.Atoi(count)
			period, _ := time.ParseDuration(per)
			tenant := strings.TrimPrefix(e.Key, "limit:api:")
			if limiter.SetTenantLimit(tenant, limit, period) != nil {
				_ = limiter.SetTenantLimit(tenant, 0, 0) // a malformed value means the default
			}
		}
	}()
	return nil
}

// TestGoProgramSharesLimits alternates between a Go program's middleware, a daemon's listener for proxies and another
// daemon's control API.
func TestGoProgramSharesLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a, b := startDaemon(t, network, "a", withLimiter), startDaemon(t, network, "b", withLimiter)
		g, err := gossip.New(gossip.Config{ClusterID: "demo", Name: "go", Transport: network.Listen("go"), Seed: 1,
			Resolvers: []resolver.Resolver{network.Resolver()}, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		limiter, err := ratelimit.New(g, "api", 10, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		if err := followLimits(t.Context(), g, limiter); err != nil {
			t.Fatal(err)
		}
		defer g.Start(t.Context())()
		handler := ratelimit.Handler(limiter, ratelimit.ByAddress, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		a.want("PUT /v1/info?key=limit:api:2001:db8::/64", "4/1h", 200, "")
		a.putDirectly("limit:api:192.0.2.2", "4/1ms")
		time.Sleep(5 * time.Second)

		for address, want := range map[string]int{"192.0.2.1": 10, "192.0.2.2": 10, "2001:db8::7": 4} {
			r := &http.Request{RemoteAddr: address}
			ways := []func() *http.Response{
				func() *http.Response {
					w := httptest.NewRecorder()
					handler.ServeHTTP(w, r)
					return w.Result()
				},
				func() *http.Response {
					return a.askAsProxy("GET /v1/allow/api/X-Forwarded-For HTTP/1.1\r\nX-Forwarded-For: " + address + "\r\n\r\n")[0]
				},
				func() *http.Response {
					resp, err := b.send(t.Context(), allowAPI+ratelimit.ByAddress(r), "")
					if err != nil {
						t.Fatal(err)
					}
					resp.Body.Close()
					return resp
				},
			}
			for i := range want + 3 {
				resp := ways[i%3]()
				h, isRefused := resp.Header, i >= want
				if (resp.StatusCode == 429) != isRefused || (h.Get("Retry-After") != "") != isRefused || h.Get("X-RateLimit-Reset") == "" ||
					h.Get("X-RateLimit-Limit") != strconv.Itoa(want) || h.Get("X-RateLimit-Remaining") != strconv.Itoa(max(want-i-1, 0)) {
					t.Errorf("request %d of %s: status %d, %v, want a shared limit of %d", i, address, resp.StatusCode, h, want)
				}
				time.Sleep(time.Second)
			}
		}
	})
}

func TestProxyListener(t *testing.T) {
	const route, ann = "/v1/allow/api/User", " HTTP/1.1\r\nUser: ann\r\n"
	const second = "GET " + route + " HTTP/1.1\r\nUser: bob\r\n\r\n" // admitted, if it is taken for a request
	const forwarded = "GET /v1/allow/api/x-forwarded-for HTTP/1.1\r\nX-Forwarded-For: "
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", withLimiter)
		d.want(allowAPI+"ann&cost=10", "", 200, "")
		d.want(allowAPI+"192.0.2.1&cost=10", "", 200, "")
		for _, c := range []struct {
			text string
			want []int
		}{
			{"GET " + route + ann + "\r\n" + second, []int{429, 200}},
			{"HEAD " + route + ann + "\r\nHEAD " + route + ann + "\r\n", []int{429, 429}},
			{"DELETE " + route + "/../Other?tenant=bob&cost=0&%zz" + ann + "Other: bob\r\nHost: shop.example\r\n\r\n", []int{429}},
			{"GET " + route + ann + "User: bob\r\n\r\n", []int{400}},
			{"GET " + route + " HTTP/1.1\r\n\r\n", []int{400}},
			{"GET " + route + " HTTP/1.1\r\nUser: " + strings.Repeat("x", 10*limiters.DefaultTenantName) + "\r\n\r\n", []int{400}},
			{"GET /v1/allow/a%0d%0aX:y/User" + ann + "\r\n", []int{400}},
			{forwarded + "192.0.2.9\r\nX-Forwarded-For: 192.0.2.8, ::ffff:192.0.2.1\r\n\r\n", []int{429}},
			{forwarded + "192.0.2.1, 192.0.2.9\r\n\r\n", []int{200}},

			{"GET /" + ann + "\r\nGET /v1/infos" + ann + "\r\nGET /metrics" + ann + "\r\n", []int{404, 404, 404}},
			{"GET http://host/v1/allow/api/Other" + ann + "Other: bob\r\n\r\n", []int{400}},
			{"GET x:/v1/allow/api/Other" + ann + "Other: bob\r\n\r\n", []int{400}},
			{allowAPI + "bob" + ann + "\r\n", []int{404}},

			{"POST " + route + ann + fmt.Sprintf("Content-Length: %d\r\n\r\n", len(second)) + second, []int{429}},
			{"POST " + route + ann + "Transfer-Encoding: chunked\r\n\r\n" + second, []int{429}},
			{"POST " + route + ann + "Content-Length : 50\r\n\r\n" + second, []int{400}},
			{"GET " + route + ann + "Connection: close\r\n\r\n" + second, []int{429}},
			{"GET " + route + " HTTP/1.0\r\nUser: ann\r\nConnection: keep-alive\r\n\r\n" + second, []int{429}},
			{"GET " + route + ann + "Large: " + strings.Repeat("x", 10*maxRequest) + "\r\n\r\n", []int{431}},
			{"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", []int{400}},
			{"nonsense\r\n\r\n" + second, []int{400}},
		} {
			var got []int
			for _, resp := range d.askAsProxy(c.text) {
				got = append(got, resp.StatusCode)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%.150q: statuses %v, want %v", c.text, got, c.want)
			}
		}
	})
}

func TestMalformedLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", withLimiter)
		tenant := url.QueryEscape("<b>a:\nb")
		set := func(value string, limit, malformed int) {
			d.putDirectly("limit:api:<b>a:\nb", value)
			settle()
			d.want(allowAPI+tenant+"&cost=0", "", 200, fmt.Sprintf(`"limit":%d,`, limit))
			d.want("GET /metrics", "", 200, fmt.Sprintf("\ngossipd_ratelimit_malformed_limits{limiter=\"api\"} %d\n", malformed))
		}
		for _, value := range []string{"", "20", "0/1h", "-1/1h", "2000000000/1h", "5/1ms", "5/-1h", "5/1h" + strings.Repeat(" ", 100)} {
			set("20/1d\n", 20, 0)
			set(value, 10, 1)
		}
		d.want(allowAPI+tenant, "", 200, "")
		d.want("GET /metrics", "", 200, `grapevine_ratelimit_requests_total{limiter="api",result="admitted"} 1`)
		d.want("GET /", "", 200, `api<td>10 in 1h0m0s<td class="number">1<td class="number">0<td class="number">1</tr>`)
		d.want("GET /", "", 200, `without a valid rate: 1, such as <bdi>&#34;limit:api:&lt;b&gt;a:\nb&#34;</bdi>`)

		set("20/1h", 20, 0)
		d.want("DELETE /v1/info?key=limit:api:"+tenant, "", 200, "")
		settle()
		d.want(allowAPI+tenant+"&cost=0", "", 200, `"limit":10,`)
	})
}

// TestReportsAreNotData looks at the reports of two daemons, one of which has stopped, through a third without limiters.
func TestReportsAreNotData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a, b := startDaemon(t, network, "a", withLimiter), startDaemon(t, network, "b", withLimiter)
		c := startDaemon(t, network, "c", nil)
		c.want("PUT /v1/info?key=ratelimit:api:7&ttl=1h", "a client's own", 200, "")
		a.want(allowAPI+"ann", "", 200, "")
		b.want(allowAPI+"ann", "", 200, "")
		b.stop()
		time.Sleep(time.Second)

		c.want("GET /v1/keys?prefix=ratelimit:", "", 200, ":stopping")
		for _, request := range []string{"GET /v1/keys", "GET /v1/infos?prefix=rate", "GET /v1/backup", "GET /v1/watch"} {
			a.want(allowAPI+"ann", "", 200, "")
			time.Sleep(time.Second)
			if got := c.read(request); strings.Count(got, "ratelimit:") != 1 || !strings.Contains(got, `"ratelimit:api:7"`) {
				t.Errorf("%s = %s, want only the client's key", request, got)
			}
		}
		a.want(allowAPI+"ann", "", 200, "")
		time.Sleep(time.Second)
		c.want("DELETE /v1/infos?all=true", "", 200, `"deleted":1}`)
	})
}

// TestKeysLikeReportsAreData gives a client's keys the form of the daemon's own reports.
func TestKeysLikeReportsAreData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", withLimiter)
		watched := make(chan string)
		go func() { watched <- d.read("GET /v1/watch?prefix=rate") }()
		settle()

		id := uint64(d.Node.GetNodeID())
		d.want(allowAPI+"ann", "", 200, "") // its report expires during the watch
		d.want(fmt.Sprintf("PUT /v1/info?key=ratelimit:own-count:%d&ttl=1h", id), "17", 200, "")
		d.want(fmt.Sprintf("PUT /v1/info?key=ratelimit:own-quota:%d", id), "100", 200, "")
		d.want(fmt.Sprintf("PUT /v1/info?key=ratelimit:own-flag:%d:stopping", id), "", 200, "")
		settle()
		for _, request := range []string{"GET /v1/keys", "GET /v1/backup"} {
			if got := d.read(request); strings.Count(got, "ratelimit:own") != 3 {
				t.Errorf("%s = %s, want the client's three keys", request, got)
			}
		}

		d.want("DELETE /v1/infos?all=true", "", 200, `"deleted":3}`)
		if got := <-watched; strings.Count(got, "ratelimit:own") != 6 || strings.Contains(got, "ratelimit:api") {
			t.Errorf("the watch has %s, want three additions and three deletions", got)
		}
	})
}

// TestLimitsThroughRestarts replaces a daemon, and then drains its successor.
func TestLimitsThroughRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const request = "GET /v1/allow/api/User HTTP/1.1\r\nUser: ann\r\n\r\n"
		network := gossiptest.NewNetwork(nil, nil)
		a := startDaemon(t, network, "a", withLimiter)
		a.want("PUT /v1/info?key=limit:api:ann", "3/1h", 200, "")
		settle()
		a.want(allowAPI+"ann&cost=3", "", 200, "")
		b := startDaemon(t, network, "b", withLimiter)
		time.Sleep(time.Second)
		a.stop()
		b.want(allowAPI+"ann", "", 429, `"limit":3,`)

		if err := b.Node.SetDraining(true); err != nil {
			t.Fatal(err)
		}
		if got := b.askAsProxy(request); len(got) != 1 || got[0].StatusCode != 429 {
			t.Errorf("a draining daemon responds with %v, want status 429", got)
		}
	})
}

// putDirectly writes a key as a Go program in the cluster would, without the checks of the API.
func (d *daemon) putDirectly(key, value string) {
	d.t.Helper()
	if err := d.Node.Put(d.t.Context(), key, []byte(value), nil); err != nil {
		d.t.Fatal(err)
	}
}
