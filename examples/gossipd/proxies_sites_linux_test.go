package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// A site is a variation of the sample sites, with the requests that exercise it.
type site struct {
	name string

	// settings turns each sample site into this one. A proxy that is missing has no such feature. Nil means all samples as they are.
	settings map[string][]proxyEdit

	// advice is what the comments beside the limiter's lines tell the owner of this site to do.
	advice map[string][]proxyEdit

	balancers int  // the number of load balancers in front
	drains    bool // the proxy has received SIGTERM
	visits    []visit
	refusal   string // a regular expression that the exchange of a refusal matches
}

// A visit has the arguments of ask, and a regular expression that the exchange matches when the request is repeated. The
// expression shows that the site's settings have an effect. VISITOR in it stands for the client's address.
type visit struct{ request, rest, want string }

// nginxHTTP, nginxServer and nginxLocation add lines to that block of the sample site.
func nginxHTTP(lines string) proxyEdit     { return proxyEdit{`\nserver \{`, "\n" + lines + "$0"} }
func nginxServer(lines string) proxyEdit   { return proxyEdit{`listen .*`, "$0 " + lines} }
func nginxLocation(lines string) proxyEdit { return proxyEdit{`# your application`, "$0\n" + lines} }

// caddySite adds lines to the sample site.
func caddySite(lines string) proxyEdit { return proxyEdit{`:8080 \{`, "$0\n" + lines} }

// traefikMiddlewares gives the sample router middlewares of its own.
func traefikMiddlewares(definitions ...string) []proxyEdit {
	defined, used := "middlewares:\n", "middlewares:\n"
	for i, d := range definitions {
		defined += fmt.Sprintf("    site%d: {%s}\n", i, d)
		used += fmt.Sprintf("        - site%d\n", i)
	}
	return []proxyEdit{
		{`# BEGIN limiter\n  middlewares:`, defined + "# BEGIN limiter"},
		{`# BEGIN limiter.*\n +middlewares: \[limit\]`, used + "# BEGIN limiter\n        - limit"},
	}
}

func sites() []site {
	const errorPage = `location = /error-page { internal; proxy_pass http://127.0.0.1:9000; }`
	cdn := []proxyEdit{{`# (.*) # CDN`, "$1"}, {`192\.0\.2\.0/24`, "127.0.7.0/24"}}
	behindCDN := map[string][]proxyEdit{nginxFile: cdn, caddyFile: cdn, traefikFile: cdn}
	overHTTPS := []visit{{"GET /", "", `X-Forwarded-For: [^\n]*VISITOR.*X-Forwarded-Proto: https.*status 200`}}
	repeatErrorPage := nginxLocation("error_page 403 = @refused;")
	followConflicts := []proxyEdit{ // inserts the six lines from the comment at the end of nginx.conf
		{`\n    (error_page 403 = @refused|recursive_error_pages on);`, ""},
		{`(?s)(auth_request_set \$gossipd_retry \S+)(.*FOR A LOCATION[^\n]*\n)#([^#]*)#([^#]*)#([^\n]*\n)#([^#]*)#([^#]*)#([^#]*)`, "$1 $3 $4 $5 $6 $7 $8 $2"},
	}
	ordinary := []visit{
		{"GET /a%2Fb//c?q=%20", "Cookie: " + strings.Repeat("x", 7000) + "\r\n", `Cookie: x.*status 200`},
		{"POST /login", "Content-Length: 5\r\n\r\nhello", `status 200`},
		{"GET /forbidden", "", `status 403.*application forbids`},
		{"GET /busy", "", `status 429.*Retry-After: 7`},
	}

	return []site{{
		name: "sample",
		visits: append(ordinary,
			visit{"GET /", "X-Forwarded-Proto: https\r\n", `Host: shop.example:8443.*X-Forwarded-For: VISITOR\r.*X-Forwarded-Proto: http\r`}),
	}, {
		name: "inherited settings",
		settings: map[string][]proxyEdit{nginxFile: {
			{`(?s)(# your application\n).*?\}`, "$1 }"},
			nginxHTTP(`proxy_set_header X-Site shop; proxy_bind 127.0.0.3; satisfy any; allow all;`),
		}},
		visits: append(ordinary, visit{"GET /", "", `X-Site: shop`}),
	}, {
		name: "server variables", // as in the usual rules for bypassing a cache
		settings: map[string][]proxyEdit{nginxFile: {
			{`set \$site_scheme \$scheme;`, `$0 set $$skip 0; if ($$args) { set $$skip 1; } rewrite ^ /app$$uri;`},
			nginxLocation(`proxy_set_header X-Skip $$skip;`),
		}},
		visits: []visit{{"GET /?preview", "", `GET /app/.*X-Skip: 1`}},
	}, {
		name: "one balancer", settings: behindCDN, balancers: 1, visits: overHTTPS,
	}, {
		name: "two balancers", settings: behindCDN, balancers: 2, visits: overHTTPS,
	}, {
		name: "past the balancers", settings: behindCDN,
		visits: []visit{{"GET /", "X-Forwarded-Proto: https\r\n", `X-Forwarded-For: VISITOR\r.*X-Forwarded-Proto: http\r`}},
	}, {
		name: "headers",
		settings: map[string][]proxyEdit{
			nginxFile:   {nginxHTTP(`add_header X-Frame-Options DENY always;`)},
			caddyFile:   {caddySite(`header X-Frame-Options DENY`)},
			traefikFile: traefikMiddlewares(`headers: {frameDeny: true}`),
		},
		visits:  []visit{{"GET /", "", `X-Frame-Options: DENY`}},
		refusal: `X-Frame-Options: DENY`,
	}, {
		name: "CORS",
		settings: map[string][]proxyEdit{
			nginxFile:   {nginxServer(`add_header Access-Control-Allow-Origin * always;`)},
			caddyFile:   {caddySite(`header Access-Control-Allow-Origin *`)},
			traefikFile: traefikMiddlewares(`headers: {customResponseHeaders: {Access-Control-Allow-Origin: "*"}}`),
		},
		advice: map[string][]proxyEdit{nginxFile: {{`(?s)(add_header X-RateLimit-Limit[^#]*).*\nserver \{`, "$0 $1"}}},
		visits: []visit{
			{"OPTIONS /", "Origin: http://app.example\r\nAccess-Control-Request-Method: POST\r\n", `Allow-Origin: \*`},
			{"GET /", "Origin: http://app.example\r\n", `Allow-Origin: \*`},
		},
		refusal: `Allow-Origin: \*`,
	}, {
		name: "error pages",
		settings: map[string][]proxyEdit{
			nginxFile: {nginxServer(`error_page 404 429 /error-page; proxy_intercept_errors on;` + errorPage)},
			caddyFile: {
				{`# your application`, "\n@missing status 404\nhandle_response @missing {\nerror 404\n}"},
				caddySite("handle_errors {\nrespond \"the site's error page\" {err.status_code}\n}"),
			},
			traefikFile: traefikMiddlewares(`errors: {status: ["404"], service: app, query: /error-page}`),
		},
		visits: []visit{{"GET /missing", "", `status 404.*site's error page`}},
	}, {
		name: "page for refusals",
		settings: map[string][]proxyEdit{nginxFile: {
			nginxServer(`error_page 429 /error-page; location /static/ { error_page 404 = /; }`),
		}},
		visits:  []visit{{"GET /", "", `status 200`}, {"GET /static/gone", "", `status 200`}},
		refusal: `site's error page`,
	}, {
		name: "own authorization",
		settings: map[string][]proxyEdit{nginxFile: {
			nginxHTTP(`error_page 403 /error-page; proxy_intercept_errors on;`),
			nginxServer(`satisfy any; deny all; auth_request /auth;
				location = /auth { if ($$http_cookie) { return 204; } return 403; }
				location = /error-page { allow all; proxy_pass http://127.0.0.1:9000; }`),
		}},
		advice: map[string][]proxyEdit{nginxFile: followConflicts},
		visits: []visit{
			{"GET /", "", `status 403.*site's error page`},
			{"GET /a%2Fb//c?q=%20", "Cookie: session\r\n", `status 200`},
			{"GET /forbidden", "Cookie: session\r\n", `status 403.*site's error page`},
		},
	}, {
		name: "internal redirects",
		settings: map[string][]proxyEdit{
			nginxFile: {
				{`(?s)\n    location / \{(.*?# END limiter\n)`, `
					location /moved { try_files $$uri /; $1 } $0`},
				nginxLocation(`proxy_intercept_errors on; error_page 404 = /;`),
			},
			caddyFile: {
				caddySite(`rewrite /moved /`),
				{`# your application`, "\n@elsewhere status 202 404\nhandle_response @elsewhere {\nrewrite * /\nreverse_proxy 127.0.0.1:9000\n}"},
			},
			traefikFile: traefikMiddlewares(`replacePathRegex: {regex: ^/moved, replacement: /}`,
				`errors: {status: ["202", "404"], statusRewrites: {"202": 200, "404": 200}, service: app, query: /}`),
		},
		advice: map[string][]proxyEdit{nginxFile: {repeatErrorPage}},
		visits: []visit{{"GET /moved", "", `GET / .*status 200`}, {"GET /missing", "", `GET / .*status 200`}, {"GET /handed-over", "", `GET / .*status 200`}},
	}, {
		name: "several routes",
		settings: map[string][]proxyEdit{
			caddyFile: {caddySite("handle_path /v1/* {\nreverse_proxy 127.0.0.1:9000\n}")},
			traefikFile: append(traefikMiddlewares(`stripPrefix: {prefixes: [/v1]}`),
				proxyEdit{"app:\n +rule: .*", "$0 || PathPrefix(`/v1/`)\n      priority: 1000"}),
		},
		advice: map[string][]proxyEdit{caddyFile: {{`handle_path /v1.*`, "$0\nimport limit"}}},
		visits: []visit{{"GET /v1/orders", "", `GET /orders .*status 200`}, {"GET /", "", `status 200`}},
	}, {
		name:     "route block",
		settings: map[string][]proxyEdit{caddyFile: {{`(?s)reverse_proxy 127.0.0.1:9000 .*?\}`, "route {\n$0\n}"}}},
		advice:   map[string][]proxyEdit{caddyFile: {{`(?s)(import limit\n)(.*route \{\n)(.*)\}`, "$2 $1 $3 $1 }"}}},
		visits:   []visit{{"GET /", "", `status 200`}},
	}, {
		name: "cache", // it stores every response, whatever its headers say
		settings: map[string][]proxyEdit{nginxFile: {nginxHTTP(`proxy_cache_path cache keys_zone=site:1m; proxy_cache site;
			proxy_cache_valid any 10m; proxy_ignore_headers Cache-Control; add_header X-Cache $$upstream_cache_status;`)}},
		visits: []visit{{"GET /page", "", `X-Cache: HIT`}},
	}, {
		name:     "uploads",
		settings: map[string][]proxyEdit{nginxFile: {nginxLocation(`client_max_body_size 100m;`)}, caddyFile: nil, traefikFile: nil},
		visits:   []visit{{"POST /", "Content-Length: 5000000\r\n\r\n" + strings.Repeat("x", 5e6), `status 200`}},
	}, {
		name:     "large headers",
		settings: map[string][]proxyEdit{nginxFile: {nginxHTTP(`large_client_header_buffers 4 64k;`)}, caddyFile: nil, traefikFile: nil},
		visits:   []visit{{"GET /" + strings.Repeat("x", 3e4), "Cookie: " + strings.Repeat("x", 3e4) + "\r\n", `status 200`}},
	}, {
		name:   "WebSockets",
		visits: []visit{{"GET /chat", "Connection: Upgrade\r\nUpgrade: websocket\r\n", `status 101`}},
	}, {
		name: "draining", // nginx accepts no connection once it is stopping
		settings: map[string][]proxyEdit{
			caddyFile: {{`\n\{\n`, "$0 shutdown_delay 1h\n"}, caddySite("@stopping {\npath /ping\nvars {http.shutting_down} true\n}\nhandle @stopping {\nrespond 503\n}")},
			traefikFile: {
				{`\n  web:`, "$0\n    transport: {lifeCycle: {requestAcceptGraceTimeout: 1h}}"},
				{`\nproviders:`, "\nping: {entryPoint: web}$0"},
			},
		},
		advice: map[string][]proxyEdit{traefikFile: {{`# (transport: .*)11s`, "${1}2h"}}},
		drains: true,
		visits: ordinary,
	}}
}

// TestSitesBehindProxies runs each site with and without the limiter's lines. For an admitted request, the application and the
// client must see the same, apart from the limiter's headers. Each request is charged once, to its own visitor.
func TestSitesBehindProxies(t *testing.T) {
	forEachProxy(t, func(t *testing.T, file string) {
		for _, s := range sites() {
			if _, applies := s.settings[file]; applies || s.settings == nil {
				t.Run(s.name, func(t *testing.T) { s.test(t, file) })
			}
		}
	})
}

func (s site) test(t *testing.T, file string) {
	d := startDaemonsFor(t, file, 1, "--rate-limits=api=2/1h")[0]
	app := startApplication(t)
	without := readProxyFile(t, file, slices.Concat(s.settings[file], []proxyEdit{{`(?s)# BEGIN limiter.*?# END limiter`, ""}}))
	if line := regexp.MustCompile(`(?m)^[^#\n]*(gossipd|limit).*`).FindString(without); line != "" {
		t.Fatalf("a line of the limiter is outside its parts: %s", line)
	}
	plain := s.start(t, file, without, d, app)
	limited := s.start(t, file, readProxyFile(t, file, slices.Concat(s.settings[file], s.advice[file], []proxyEdit{longTimeouts})), d, app)

	// Each visit is made by two visitors, who claim another address in each request.
	for i, v := range slices.Concat(s.visits, s.visits) {
		visitor := fmt.Sprint("127.0.5.", i+1)
		send := func(proxy string, claim int) exchange {
			claims := fmt.Sprintf("X-Forwarded-For: 203.0.113.%d\r\nCF-Connecting-IP: 203.0.113.%[1]d\r\n", claim)
			return app.exchange(ask(t, visitor, proxy, v.request, claims+v.rest))
		}
		var want exchange
		for n := range 2 {
			want = send(plain, n)
			got := send(limited, n)
			if got.text != want.text {
				t.Errorf("with the limiter:\n%.1500s\nwithout it:\n%.1500s", got.text, want.text)
			}
			if !got.hasLimit && file != traefikFile {
				t.Errorf("%.80s lacks the limiter's headers", v.request)
			}
		}
		want.mustMatch(t, strings.ReplaceAll(v.want, "VISITOR", visitor))

		if len(v.rest) > 1e6 {
			v = visit{request: "GET /"} // a proxy may reset the connection of an upload that it refuses
		}
		refusal := send(limited, 2)
		refusal.mustMatch(t, `status 429.*Cache-Control: no-store.*Retry-After: \d{3}`)
		refusal.mustMatch(t, s.refusal)
		if !refusal.hasLimit {
			t.Errorf("the refusal of %.80s lacks the limiter's headers", v.request)
		}
	}

	d.stop(syscall.SIGKILL)
	v := s.visits[0]
	want := app.exchange(ask(t, "127.0.5.1", plain, v.request, v.rest))
	if got := app.exchange(ask(t, "127.0.5.1", limited, v.request, v.rest)); got != want {
		t.Errorf("while gossipd is down:\n%.1500s\nwithout the limiter:\n%.1500s", got.text, want.text)
	}
}

// start runs the site with the given text of its configuration, and returns the address that visitors use.
func (s site) start(t *testing.T, file, text string, d *process, app *application) string {
	front, proxy := runProxy(t, file, text, d, app.Server)
	if s.drains {
		proxy.Signal(syscall.SIGTERM)
		awaitDraining(t, front)
	}
	for i := 1; i <= s.balancers; i++ {
		from := fmt.Sprint("127.0.7.", i)
		wantStatuses(t, "a balancer's health check", func() *http.Response { return ask(t, from, front, "GET /", "") }, 200)
		front = startBalancer(t, from, front, i == s.balancers)
	}
	app.takeRequests()
	return front
}

// awaitDraining waits until the health check of a proxy fails.
func awaitDraining(t *testing.T, proxy string) {
	client := http.Client{Timeout: time.Minute}
	for range 600 {
		resp, err := client.Get("http://" + proxy + "/ping")
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode == http.StatusServiceUnavailable {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
	t.Fatal("the proxy does not begin to drain")
}

// startBalancer returns the address of a load balancer that connects from the given IP address to target. It appends to
// X-Forwarded-For. The outermost one also acts like a CDN that has ended TLS.
func startBalancer(t *testing.T, from, target string, isOutermost bool) string {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	balancer := httptest.NewServer(&httputil.ReverseProxy{
		Transport: &http.Transport{DialContext: dialer.DialContext},
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", target
			r.Out.Header["X-Forwarded-For"] = r.In.Header["X-Forwarded-For"]
			r.SetXForwarded()
			r.Out.Header.Set("X-Forwarded-Proto", "https")
			if isOutermost {
				client, _, _ := net.SplitHostPort(r.In.RemoteAddr)
				r.Out.Header.Set("CF-Connecting-IP", client)
			}
		},
	})
	t.Cleanup(balancer.Close)
	return balancer.Listener.Addr().String()
}

// An application runs serveSite, and records the headers of its requests.
type application struct {
	*httptest.Server

	mu       sync.Mutex
	requests string
}

func startApplication(t *testing.T) *application {
	a := new(application)
	a.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		head, _ := httputil.DumpRequest(r, false) // fails only when it reads the body
		a.mu.Lock()
		a.requests += string(head)
		a.mu.Unlock()
		serveSite(w, r)
	}))
	t.Cleanup(a.Close)
	return a
}

// takeRequests returns the requests since the last call.
func (a *application) takeRequests() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	requests := a.requests
	a.requests = ""
	return requests
}

// An exchange is what the application and the client have seen of one request.
type exchange struct {
	text     string // the application's requests, and then the response without its date and the limiter's headers
	hasLimit bool   // the response has the limiter's headers
}

// exchange returns the exchange that has ended with resp.
func (a *application) exchange(resp *http.Response) exchange {
	h := resp.Header
	var text strings.Builder
	fmt.Fprintf(&text, "%sstatus %d\n", a.takeRequests(), resp.StatusCode)
	h.WriteSubset(&text, map[string]bool{"Date": true, "X-Ratelimit-Limit": true, "X-Ratelimit-Remaining": true, "X-Ratelimit-Reset": true})
	io.Copy(&text, resp.Body)
	return exchange{text.String(), h.Get("X-RateLimit-Limit") == "2" && h.Get("X-RateLimit-Remaining") != "" && h.Get("X-RateLimit-Reset") != ""}
}

func (e exchange) mustMatch(t *testing.T, pattern string) {
	t.Helper()
	if !regexp.MustCompile("(?s)" + pattern).MatchString(e.text) {
		t.Errorf("no match for %q in:\n%.1500s", pattern, e.text)
	}
}
