package resolver_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// serve starts an HTTP server and returns its "host:port".
func serve(t *testing.T, handler http.HandlerFunc) string {
	t.Helper()
	s := httptest.NewServer(handler)
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func says(body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) }
}

func TestHTTP(t *testing.T) {
	dnstest.Start(t).Set("db.test", "10.0.0.9")
	want := append(named("db.test", "10.0.0.9:7946"), transport.MakeAddr("tcp", "10.0.0.1:7946"))
	for _, c := range []struct {
		name    string
		handler http.HandlerFunc
		want    []transport.Addr
	}{
		{name: "lines", handler: says("10.0.0.1:7946\r\n\r\ndb.test:7946"), want: want},
		{name: "JSON", handler: says(`["10.0.0.1:7946", "db.test:7946"]`), want: want},
		{name: "no addresses", handler: says("")},
		{name: "no addresses in JSON", handler: says("[]")},
		{name: "query", handler: func(w http.ResponseWriter, r *http.Request) { says(r.FormValue("peer"))(w, r) },
			want: want[1:]},
		{name: "redirect", handler: func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/there" {
				http.Redirect(w, r, "/there", http.StatusFound)
				return
			}
			says("10.0.0.1:7946")(w, r)
		}, want: want[1:]},
	} {
		t.Run(c.name, func(t *testing.T) {
			server := serve(t, c.handler)
			wantSet(t, parse(t, "http-lb="+server+"/peers?peer=10.0.0.1:7946"), c.want...)
			wantSet(t, parse(t, "http-lb=http://"+server+"?peer=10.0.0.1:7946"), c.want...)
		})
	}
}

func TestHTTPErrors(t *testing.T) {
	dnstest.Start(t)
	elsewhere := strings.Replace("http://"+serve(t, says("10.0.0.1:7946")), "127.0.0.1", "localhost", 1)
	for _, c := range []struct {
		name    string
		handler http.HandlerFunc
		want    string
	}{
		{name: "status", handler: http.NotFound, want: "/peers: status 404 Not Found"},
		{name: "page", handler: says("<html>"), want: `/peers: line 1: "<html>": missing port`},
		{name: "large", handler: says(strings.Repeat("#\n", 1<<20)), want: "/peers: more than 1048576 bytes"},
		{name: "redirect", handler: func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, elsewhere, http.StatusFound)
		}, want: "/peers: redirect to " + elsewhere + " refused"},
		{name: "cut", handler: func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Length", "100")
			says("10.0.0.1:7946\n")(w, r)
		}, want: "/peers: unexpected EOF"},
	} {
		t.Run(c.name, func(t *testing.T) {
			server := serve(t, c.handler)
			err := wantError(t, parse(t, "http-lb=user:secret@"+server+"/peers"), server, c.want)
			if strings.Contains(err.Error(), "secret") {
				t.Errorf("%v: the error shows the password", err)
			}
		})
	}
}

// TestHTTPConnections checks that each call uses a new connection, so that it can reach a different node behind a
// load balancer, and that the application's own connection to the server stays open.
func TestHTTPConnections(t *testing.T) {
	var from []string // the client address of each request
	server := serve(t, func(_ http.ResponseWriter, r *http.Request) { from = append(from, r.RemoteAddr) })
	program := func() {
		t.Helper()
		response, err := (&http.Client{Timeout: time.Minute}).Get("http://" + server)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if _, err := io.Copy(io.Discard, response.Body); err != nil {
			t.Fatal(err)
		}
	}
	program()
	r := parse(t, "http-lb="+server)
	for range 3 {
		wantSet(t, r)
	}
	program()
	distinct := make(map[string]bool)
	for _, conn := range from {
		distinct[conn] = true
	}
	if from[0] != from[4] || len(distinct) != 4 {
		t.Errorf("requests of the program, of 3 calls and of the program came over %q, want 4 connections, the first one twice", from)
	}
}

// TestHTTPProxy checks that errors name the proxy, because an unintended or misconfigured proxy is easy to
// overlook.
func TestHTTPProxy(t *testing.T) {
	dnstest.Start(t)
	before := http.DefaultTransport
	t.Cleanup(func() { http.DefaultTransport = before })
	proxy := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/peers" {
			says("10.0.0.1:1")(w, r)
			return
		}
		http.Error(w, "", http.StatusServiceUnavailable)
	})
	http.DefaultTransport = &http.Transport{
		Proxy: http.ProxyURL(&url.URL{Scheme: "http", Host: proxy, User: url.UserPassword("user", "secret")})}
	wantSet(t, parse(t, "http-lb=lb.test/peers"), transport.MakeAddr("tcp", "10.0.0.1:1"))
	err := wantError(t, parse(t, "http-lb=lb.test/"), "get http://lb.test/: through the proxy http://xxxxx@"+proxy+": status 503")
	if strings.Contains(err.Error(), "secret") {
		t.Errorf("%v: the error shows the password", err)
	}
}

// TestHTTPNames checks that the server is reached when DNS ignores AAAA queries, and when only the application's
// custom DialContext knows its name.
func TestHTTPNames(t *testing.T) {
	if testing.Short() {
		t.Skip("waits over a second of real time for a DNS retry")
	}
	names := dnstest.Start(t)
	names.Set("lb.test", "127.0.0.1")
	names.Change(func(_ string, reply *dnsmessage.Message) bool { return reply.Questions[0].Type != dnsmessage.TypeAAAA })
	server := serve(t, says("10.0.0.1:1"))
	_, port, err := net.SplitHostPort(server)
	if err != nil {
		t.Fatal(err)
	}
	want := transport.MakeAddr("tcp", "10.0.0.1:1")
	wantSet(t, parse(t, "http-lb=lb.test:"+port), want)

	names.Change(nil)
	before := http.DefaultTransport
	t.Cleanup(func() { http.DefaultTransport = before })
	http.DefaultTransport = &http.Transport{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		if address == "own.test:80" {
			address = server
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}}
	wantSet(t, parse(t, "http-lb=own.test"), want)
}

// TestHTTPRedirects checks which redirects are followed, with and without a custom CheckRedirect.
func TestHTTPRedirects(t *testing.T) {
	follow := func(*http.Request, []*http.Request) error { return nil }
	for _, c := range []struct {
		to     string
		policy func(*http.Request, []*http.Request) error
		err    string // the expected error, or "" if the redirect is followed
	}{
		{to: "https://LB.test:8443/there"},
		{to: "https://other.test/there", policy: follow},
		{to: "https://other.test/there", err: "redirect to https://other.test/there refused"},
		{to: "http://lb.test/there", err: "redirect to http://lb.test/there refused"},
		{to: "https://lb.test/", err: "stopped after 10 redirects"},
	} {
		client := &http.Client{CheckRedirect: c.policy, Transport: roundTrip(func(r *http.Request) (*http.Response, error) {
			if r.URL.Path == "/there" {
				return &http.Response{StatusCode: 200, Body: io.NopCloser(strings.NewReader("10.0.0.1:1"))}, nil
			}
			return &http.Response{StatusCode: 302, Header: http.Header{"Location": {c.to}}, Body: http.NoBody}, nil
		})}
		r, err := resolver.HTTP("https://lb.test/", &resolver.Options{Client: client})
		if err != nil {
			t.Fatal(err)
		}
		if c.err != "" {
			wantError(t, r, c.err)
		} else {
			wantSet(t, r, transport.MakeAddr("tcp", "10.0.0.1:1"))
		}
	}
}

type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestHandler(t *testing.T) {
	var addrs []transport.Addr
	var failure error
	server := httptest.NewServer(resolver.Handler(resolver.Func(func(context.Context) ([]transport.Addr, error) {
		return addrs, failure
	})))
	t.Cleanup(server.Close)
	r := parse(t, "http-lb="+server.URL)
	wantSet(t, r)

	addrs = []transport.Addr{
		transport.MakeAddr("tcp", "10.0.0.1:7946"),
		transport.MakeAddr("tcp", "[fe80::1%eth0]:7946").WithServerName("db.test"),
		transport.MakeAddr("tcp", "db.test:7946"), // served unresolved
		transport.MakeAddr("unix", "/run/a.sock"),
	}
	others := []transport.Addr{
		transport.MakeAddr("mem", "a"), transport.MakeAddr("tcp", "a:1\nb:1"), transport.MakeAddr("tcp", "a"), {},
		transport.MakeAddr("unix", "/run/a #b"),
	}
	want := []transport.Addr{addrs[0], addrs[1].WithServerName(""), addrs[2], addrs[3]}
	addrs = append(addrs, others...)
	wantSet(t, r, want...)

	failure = errors.New("secret")
	err := wantError(t, r, "status 503")
	if strings.Contains(err.Error(), "secret") {
		t.Errorf("%v: the handler reveals the resolver's error to clients", err)
	}
	response, err := http.Post(server.URL, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	if response.StatusCode != http.StatusMethodNotAllowed {
		t.Errorf("POST: status %s, want 405", response.Status)
	}
}
