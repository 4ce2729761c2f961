package inspect_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
)

// These helpers have short names because nearly every test uses them.
var (
	bubble = nodetest.Bubble
	pass   = nodetest.Pass
	add    = nodetest.MustAdd
)

// create returns a node that has not been started. Node 1 has no resolver.
func create(t testing.TB, net *gossiptest.Network, id gossip.NodeID) *gossip.Gossip {
	t.Helper()
	cfg := gossip.Config{ClusterID: "test", NodeID: id, Name: fmt.Sprint("web-", id), Seed: uint64(id),
		Transport: net.Listen(fmt.Sprint("host-", id))}
	if id != 1 {
		cfg.Resolvers = []resolver.Resolver{net.Resolver()}
	}
	return nodetest.New(t, cfg)
}

// start runs a node until the end of the test, or until stop is called.
func start(t *testing.T, net *gossiptest.Network, id gossip.NodeID) (g *gossip.Gossip, stop func() error) {
	t.Helper()
	g = create(t, net, id)
	stop = g.Start(t.Context())
	t.Cleanup(func() { stop() })
	return g, stop
}

// localRequest returns a GET request from the node's own machine.
func localRequest(target string) *http.Request {
	r := httptest.NewRequest(http.MethodGet, target, nil)
	r.RemoteAddr, r.Host = "127.0.0.1:5000", "localhost"
	return r
}

// get returns the response to a local GET request.
func get(t *testing.T, h http.Handler, target string) *httptest.ResponseRecorder {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, localRequest(target))
	return w
}

// read returns the body of a page. It fails the test unless the status is 200.
func read(t *testing.T, h http.Handler, target string) string {
	t.Helper()
	w := get(t, h, target)
	if w.Code != http.StatusOK {
		t.Fatalf("GET %s: status %d: %s", target, w.Code, w.Body)
	}
	return w.Body.String()
}

// state holds the fields of state.json that the tests check.
type state struct {
	Verdict struct {
		Level, Text string
		Details     []string
	}
	Links []struct {
		ID        gossip.NodeID
		RoundTrip float64 `json:"round_trip_seconds"`
		Received  uint64  `json:"bytes_received"`
	}
	Members struct {
		Alive, Suspect, Failed int
		List                   []struct {
			ID          gossip.NodeID
			Name, State string
		}
	}
}

func readState(t *testing.T, g *gossip.Gossip) (s state) {
	t.Helper()
	if err := json.Unmarshal([]byte(read(t, inspect.Handler(g, private), "/state.json")), &s); err != nil {
		t.Fatal(err)
	}
	return s
}

// TestMembersAgreeWithView stops a node without calling Leave. As the node goes from alive to suspect
// to failed, the page must report the same member states as a members.View.
func TestMembersAgreeWithView(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		view, err := members.New(g, nil)
		if err != nil {
			t.Fatal(err)
		}
		gossiptest.Start(t, view)
		start(t, net, 2)
		_, stop := start(t, net, 3)
		pass(10 * time.Second)
		seen := map[string]bool{}
		compare := func(d time.Duration) {
			for range int(d / (100 * time.Millisecond)) {
				pass(100 * time.Millisecond)
				shown := readState(t, g).Members
				for _, m := range shown.List {
					want, _ := view.Member(m.ID)
					if m.State != want.State.String() || m.Name != want.Name {
						t.Fatalf("node %d %q is %s, want %v", m.ID, m.Name, m.State, want)
					}
					seen[m.State] = true
				}
				if got, want := len(shown.List), len(view.Members()); got != want {
					t.Fatalf("%d members, want %d", got, want)
				}
			}
		}
		if err := stop(); err != nil {
			t.Fatal(err)
		}
		compare(15 * time.Second)
		if !seen["alive"] || !seen["suspect"] || !seen["failed"] {
			t.Errorf("states were %v, want alive, suspect and failed", seen)
		}
		wantVerdict(t, g, "warning", "1 member is not responding: web-3 (node 3).")
	})
}

func TestKeysAndValuesAreEscaped(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		pass(time.Second)
		const evil = `"><script>alert(1)</script><img src=x onerror='alert(2)'>`
		const hidden = "a\u202eb\x1b[31m"
		for _, key := range []string{evil, "javascript:alert(1)", hidden, "</title>{{.}}`${x}`"} {
			add(t, g, key, key+evil)
		}
		pass(time.Second)
		h := inspect.Handler(g, private)
		for _, target := range []string{"/", "/?q=" + url.QueryEscape(evil), "/?key=" + url.QueryEscape(evil),
			"/?key=" + url.QueryEscape(hidden)} {
			page := read(t, h, target)
			for _, bad := range []string{"<script>alert", "<img", `href="javascript:`, "\u202e", "\x1b"} {
				// The search box and URLs contain the raw text, which is harmless in an attribute value.
				if strings.Contains(page, bad) && !onlyInAttributes(page, bad) {
					t.Errorf("GET %s: the page has %q", target, bad)
				}
			}
			if !strings.Contains(page, "&lt;script&gt;alert(1)") {
				t.Errorf("GET %s: the page does not show the entry's escaped text", target)
			}
		}
	})
}

// onlyInAttributes reports whether text occurs in page only inside attribute values.
func onlyInAttributes(page, text string) bool {
	for part := range strings.SplitSeq(page, "<") {
		if _, content, ok := strings.Cut(part, ">"); ok && strings.Contains(content, text) {
			return false
		}
	}
	return !strings.HasPrefix(text, "<") && !strings.HasPrefix(text, "href")
}

func TestHideValues(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		pass(time.Second)
		add(t, g, "secret:a", `{"password": "hunter2"}`)
		add(t, g, "open", "shown")
		pass(time.Second)
		h := inspect.Handler(g, &inspect.Options{Private: true, HideValues: []string{"secret:"}})
		for _, target := range []string{"/", "/?key=secret:a", "/infos.json", "/info.json?key=secret:a", "/state.json",
			"/?q=hunter2", "/infos.json?q=hunter2"} {
			text := read(t, h, target)
			if strings.Contains(text, "password") || strings.Contains(text, "aHVudGVyMg") || strings.Contains(text, `size": 23`) {
				t.Errorf("GET %s shows a hidden value: %s", target, text)
			}
		}
		for _, target := range []string{"/", "/?key=open", "/infos.json", "/info.json?key=open"} {
			if text := read(t, h, target); !strings.Contains(text, "shown") {
				t.Errorf("GET %s does not show an open value: %s", target, text)
			}
		}
	})
}

func TestDecodedValue(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		pass(time.Second)
		type load struct{ CPU float64 }
		codec := gossip.Codec[load]{
			Encode: func(l load) ([]byte, error) { return []byte{byte(l.CPU * 100)}, nil },
			Decode: func(b []byte) (load, error) { return load{float64(b[0]) / 100}, nil },
		}
		loads := gossip.NewKey("load", codec, nil)
		if err := errors.Join(loads.ShowAsJSON(g), loads.For("1").Put(t.Context(), g, load{0.25}, &gossip.WriteOptions{NoWait: true})); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		h := inspect.Handler(g, private)
		if text := read(t, h, "/info.json?key=load:1"); !strings.Contains(text, `"CPU": 0.25`) {
			t.Errorf("a typed value is shown as %s", text)
		}
		if text := read(t, h, "/?key=load:1"); !strings.Contains(text, "&#34;CPU&#34;: 0.25") {
			t.Error("the page does not show a typed value decoded")
		}
		if text := read(t, h, "/info.json?key=node:1"); !strings.Contains(text, `"address": "host-1"`) {
			t.Errorf("a descriptor is shown as %s", text)
		}
		add(t, g, "load:10", strings.Repeat("x", 1<<20))
		pass(time.Second)
		if text := read(t, h, "/info.json?key=load:1"); !strings.Contains(text, `"CPU": 0.25`) {
			t.Errorf("when a large entry's key has it as a prefix, a typed value is shown as %s", text)
		}
		add(t, g, "json", `{"a":"<b>&","c":"\\u003c"}`)
		pass(time.Second)
		text := html.UnescapeString(read(t, h, "/?key=json"))
		if !strings.Contains(text, `"a": "<b>&",`) || !strings.Contains(text, `"c": "\\u003c"`) {
			t.Error("the page does not show JSON as it was written")
		}
	})
}

func TestPaths(t *testing.T) {
	g := create(t, gossiptest.NewNetwork(nil, nil), 1)
	h := inspect.Handler(g, private)
	mux := http.NewServeMux()
	mux.Handle("/debug/gossip/", h)
	mux.Handle("/a/b", http.StripPrefix("/a/b", h))
	mux.Handle("/a/b/", http.StripPrefix("/a/b", h))
	tests := []struct {
		target string
		code   int
		kind   string // content type or, for a redirect, location
	}{
		{"/debug/gossip/", 200, "text/html; charset=utf-8"},
		{"/debug/gossip/page.js", 200, "text/javascript; charset=utf-8"},
		{"/debug/gossip/page.css", 200, "text/css; charset=utf-8"},
		{"/debug/gossip/icon.svg", 200, "image/svg+xml"},
		{"/debug/gossip/state.json", 200, "application/json"},
		{"/debug/gossip/infos.json?q=x", 200, "application/json"},
		{"/debug/gossip/info.json?key=x", 404, "text/plain; charset=utf-8"},
		{"/debug/gossip/page.html", 404, "text/plain; charset=utf-8"},
		{"/a/b", 307, "b/"},
		{"/a/b/", 200, "text/html; charset=utf-8"},
		{"/a/b/state.json", 200, "application/json"},
	}
	for _, test := range tests {
		w := get(t, mux, test.target)
		kind := w.Header().Get("Content-Type")
		if test.code == 307 {
			kind = w.Header().Get("Location")
		}
		if w.Code != test.code || kind != test.kind {
			t.Errorf("GET %s = %d %s, want %d %s", test.target, w.Code, kind, test.code, test.kind)
		}
		if csp := w.Header().Get("Content-Security-Policy"); !strings.HasPrefix(csp, "default-src 'none'") ||
			strings.Contains(csp, "unsafe") {
			t.Errorf("GET %s has the policy %q", test.target, csp)
		}
	}
	for _, part := range []string{`href="/`, `src="/`, `action="/`, "http:", "https:", " style=", "onclick"} {
		if strings.Contains(read(t, h, "/"), part) {
			t.Errorf("the page has %s: it would not work below a prefix, or break the policy", part)
		}
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/", nil))
	if w.Code != http.StatusMethodNotAllowed {
		t.Errorf("POST: status %d, want %d", w.Code, http.StatusMethodNotAllowed)
	}
}

// TestCompression checks that responses are compressed only for clients that accept gzip.
func TestCompression(t *testing.T) {
	h := inspect.Handler(create(t, gossiptest.NewNetwork(nil, nil), 1), private)
	for accepted, want := range map[string]string{
		"": "", "br": "", "identity, gzip;q=0": "", "gzip; q=0.0, *": "", "gzipped": "",
		"gzip": "gzip", "gzip, deflate, br": "gzip", "br;q=1.0, GZIP;q=0.8": "gzip", "gzip;q=x": "gzip",
	} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.Header.Set("Accept-Encoding", accepted)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if got := w.Header().Get("Content-Encoding"); got != want {
			t.Errorf("Accept-Encoding %q: Content-Encoding is %q, want %q", accepted, got, want)
		}
	}
}

// TestPageWithoutInfos requests the page without entries, as page.js does between searches.
func TestPageWithoutInfos(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		pass(time.Second)
		h := inspect.Handler(g, private)
		for target, want := range map[string]bool{"/": true, "/?infos=no": false} {
			page := read(t, h, target)
			if got := strings.Contains(page, `data-key="node%3A1"`); got != want {
				t.Errorf("GET %s lists entries: %t, want %t", target, got, want)
			}
			if !strings.Contains(page, `id="member-1"`) {
				t.Errorf("GET %s does not have the members", target)
			}
		}
	})
}

func TestPageHasEveryCounter(t *testing.T) {
	page := read(t, inspect.Handler(create(t, gossiptest.NewNetwork(nil, nil), 1), private), "/")
	for _, field := range reflect.VisibleFields(reflect.TypeFor[gossip.Stats]()) {
		if field.Type.Kind() == reflect.Uint64 && !strings.Contains(page, ">"+field.Name+"<") {
			t.Errorf("the page does not show Stats.%s", field.Name)
		}
	}
}

// TestResponsesAreBounded stores more entries and more bytes than one request scans.
func TestResponsesAreBounded(t *testing.T) {
	shortrun.Skip(t, "simulates a large workload")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		pass(time.Second)
		large := strings.Repeat("é", 1<<19)
		for i := range 40 {
			add(t, g, fmt.Sprintf("large:%02d", i), large)
			add(t, g, fmt.Sprintf("ä%02d", i), large)
			synctest.Wait()
		}
		for i := range 2000 {
			add(t, g, fmt.Sprintf("small:%04d", i), strings.Repeat("<", 1000))
		}
		pass(time.Second)
		h := inspect.Handler(g, private)
		for _, target := range []string{"/", "/?key=large:00", "/infos.json", "/info.json?key=large:00"} {
			if text := read(t, h, target); len(text) > 1<<18 {
				t.Errorf("GET %s has %d bytes", target, len(text))
			} else if strings.Contains(text, "\ufffd") {
				t.Errorf("GET %s has half a character", target)
			}
		}
		halfAnUmlaut := "%C3"
		if text := read(t, h, "/?q="+halfAnUmlaut); !strings.Contains(text, "No key contains this text") {
			t.Error("the page finds half a character")
		}
		var found struct {
			Infos         []struct{ Key string }
			More, Partial bool
		}
		if err := json.Unmarshal([]byte(read(t, h, "/infos.json?q=small:1")), &found); err != nil {
			t.Fatal(err)
		}
		if len(found.Infos) != 100 || found.Infos[0].Key != "small:1000" || !found.More || !found.Partial {
			t.Errorf("a search found %d infos, more %t, partial %t, want 100, true, true", len(found.Infos), found.More,
				found.Partial)
		}
		pages, next := 0, "/infos.json?q=small:1"
		for found.More {
			found.More = false
			if err := json.Unmarshal([]byte(read(t, h, next)), &found); err != nil {
				t.Fatal(err)
			}
			pages++
			next = "/infos.json?q=small:1&after=" + found.Infos[len(found.Infos)-1].Key
		}
		if pages != 10 || found.Infos[99].Key != "small:1999" {
			t.Errorf("there are %d pages up to %s, want 10 up to small:1999", pages, found.Infos[99].Key)
		}
		text := read(t, h, "/?q=small:1&after=small:1099")
		if !strings.Contains(text, "small:1100") || strings.Contains(text, "small:1099\"") ||
			!strings.Contains(text, `href="./?after=small%3A1199&amp;q=small%3A1#infos"`) {
			t.Error("the page does not show the second hundred, or has no link to the third")
		}
	})
}

// TestSearchPagination pages through the results of a search.
func TestSearchPagination(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		for i := range 250 {
			add(t, g, fmt.Sprintf("k:%03d", i), "v")
		}
		pass(time.Second)
		h := inspect.Handler(g, private)
		var sizes []int
		for after, more := "", true; more && len(sizes) < 10; {
			var page struct {
				Infos []struct{ Key string }
				More  bool
			}
			if err := json.Unmarshal([]byte(read(t, h, "/infos.json?q=K:&after="+after)), &page); err != nil {
				t.Fatal(err)
			}
			sizes, more = append(sizes, len(page.Infos)), page.More
			after = page.Infos[len(page.Infos)-1].Key
		}
		if fmt.Sprint(sizes) != "[100 100 50]" {
			t.Errorf("pages of %d infos, want [100 100 50]", sizes)
		}
	})
}

// TestSlowCallback checks that the page reports a blocked callback until it resumes.
func TestSlowCallback(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		pass(time.Second)
		gate := make(chan bool)
		stop, err := g.RegisterCallback("^slow", func(string, []byte) { <-gate })
		if err != nil {
			t.Fatal(err)
		}
		defer stop()
		add(t, g, "slow", "v")
		pass(time.Minute)
		wantVerdict(t, g, "warning", "1 callback is lagging: callback \"^slow\".")
		if d := readState(t, g).Verdict.Details; !strings.Contains(d[0], "1 min behind") {
			t.Errorf("details are %q, want how long it is behind", d)
		}
		close(gate)
		pass(time.Second)
		wantVerdict(t, g, "ok", "This node is healthy and has no peers.")
	})
}

// TestLinksHaveTraffic checks the byte counts and round-trip time reported for a link.
func TestLinksHaveTraffic(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes, _ := startAll(t, net, 2)
		add(t, nodes[0], "large", strings.Repeat("x", 50_000))
		pass(time.Second)
		links := readState(t, nodes[1]).Links
		if len(links) != 1 || links[0].Received < 50_000 || links[0].Received > 60_000 || links[0].RoundTrip != 0.002 {
			t.Errorf("the links are %+v, want one with more than 50,000 bytes received, and 2 ms", links)
		}
		page := read(t, inspect.Handler(nodes[1], private), "/")
		for _, want := range []string{"2.0 ms", "kB", "of all entries arrived within "} {
			if !strings.Contains(page, want) {
				t.Errorf("the page does not have %q", want)
			}
		}
	})
}
