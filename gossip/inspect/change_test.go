package inspect_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// post submits a form to h. The headers alternate between names and values.
func post(h http.Handler, target string, form url.Values, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodPost, target, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func allowAll(*http.Request) bool { return true }

func TestWriteAndDeleteInfo(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		pass(time.Second)
		h := inspect.Handler(g, &inspect.Options{Allow: allowAll})
		w := post(h, "/a/", url.Values{"key": {"flag:a b"}, "value": {"one\r\ntwo"}, "ttl": {"1 h"}})
		if at := w.Header().Get("Location"); w.Code != http.StatusSeeOther || at != "./?key=flag%3Aa+b#info" {
			t.Fatalf("write: got status %d and location %q: %s", w.Code, at, w.Body)
		}
		for key, i := range g.Infos("flag:") {
			if key != "flag:a b" || string(i.Value) != "one\ntwo" || i.TTL != time.Hour {
				t.Errorf("entry %q = %q with TTL %v", key, i.Value, i.TTL)
			}
		}
		if page := read(t, h, "/a/?key=flag:a+b"); !strings.Contains(page, `aria-label="Delete flag:a b"`) ||
			!strings.Contains(page, `value="1h"`) {
			t.Error("the page has no Delete button or no prefilled edit form for the entry")
		}
		if w := post(h, "/a/", url.Values{"delete": {"flag:a b"}}); w.Code != http.StatusSeeOther {
			t.Errorf("delete: status %d: %s", w.Code, w.Body)
		}
		if _, err := g.GetInfo("flag:a b"); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("after the deletion, GetInfo returns %v", err)
		}
	})
}

// TestFailedChangeIsExplained submits invalid forms. The page must report the error and preserve
// what the user typed.
func TestFailedChangeIsExplained(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		pass(time.Second)
		h := inspect.Handler(g, &inspect.Options{Allow: allowAll, Actions: []inspect.Action{
			{Name: "Stop", Each: true, Do: func(context.Context, gossip.NodeID) error { return errors.New("it is <b>busy</b>") }}}})
		for _, test := range []struct {
			form url.Values
			want []string
		}{
			{url.Values{"key": {"k<"}, "value": {"typed"}, "ttl": {"long"}}, []string{"not &#34;long&#34;", "typed</textarea>", `value="k&lt;"`}},
			{url.Values{"key": {""}, "value": {"typed"}}, []string{"empty"}},
			{url.Values{"key": {""}, "value": {"\ntyped"}}, []string{">\n\ntyped</textarea>"}}, // browsers drop the first line break
			{url.Values{"key": {"k"}, "value": {""}, "ttl": {"-1h"}}, []string{"failed: the TTL must be none, or a positive number"}},
			{url.Values{"key": {"barred:2"}, "value": {""}}, []string{"own use; choose another key</p>"}},
			{url.Values{"delete": {"node:1"}}, []string{"own use</p>"}},
			{url.Values{"act": {"1 Stop"}}, []string{"Stop: it is &lt;b&gt;busy"}},
			{url.Values{"act": {"0 Stop"}}, []string{"unknown action"}},
			{url.Values{"act": {""}}, []string{"unknown action"}},
			{url.Values{}, []string{"no value, delete or act field"}},
		} {
			w := post(h, "/", test.form)
			for _, want := range test.want {
				if w.Code != http.StatusUnprocessableEntity || !strings.Contains(w.Body.String(), want) {
					t.Errorf("POST %v: status %d, want 422 with %q in the body", test.form, w.Code, want)
				}
			}
		}
	})
}

// TestTTLInDays checks that the TTL field accepts days and weeks, as gossipd does.
func TestTTLInDays(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		pass(time.Second)
		h := inspect.Handler(g, &inspect.Options{Allow: allowAll})
		const day = 24 * time.Hour
		for text, want := range map[string]time.Duration{"1d": day, "1.5d": 36 * time.Hour, "2w 1d 90s": 15*day + 90*time.Second} {
			post(h, "/", url.Values{"key": {text}, "value": {"x"}, "ttl": {text}})
			if e, err := g.Explain(text); err != nil || e.Info.TTL != want {
				t.Errorf("ttl=%s: got TTL %v and error %v, want %v", text, e.Info.TTL, err, want)
			}
		}
		for _, text := range []string{"d", "1d2", "x1d", "NaNd"} {
			if w := post(h, "/", url.Values{"key": {"k"}, "value": {"x"}, "ttl": {text}}); w.Code != http.StatusUnprocessableEntity {
				t.Errorf("ttl=%s: status %d, want %d", text, w.Code, http.StatusUnprocessableEntity)
			}
		}
	})
}

func TestActions(t *testing.T) {
	var did []gossip.NodeID
	do := func(_ context.Context, id gossip.NodeID) error { did = append(did, id); return nil }
	g := create(t, gossiptest.NewNetwork(nil, nil), 1)
	h := inspect.Handler(g, &inspect.Options{Allow: allowAll,
		Actions: []inspect.Action{{Name: "Stop it", Each: true, Do: do}, {Name: "Stop it", Do: do}}})
	if !strings.Contains(read(t, h, "/"), `name="act" value="0 Stop it"`) {
		t.Error("the page does not have the button")
	}
	for _, button := range []string{"0 Stop it", "18446744073709551615 Stop it"} {
		if w := post(h, "/?q=x", url.Values{"act": {button}}); w.Header().Get("Location") != "./?q=x" {
			t.Errorf("POST %q: %d %s", button, w.Code, w.Body)
		}
	}
	if len(did) != 2 || did[0] != 0 || did[1] != 1<<64-1 {
		t.Errorf("actions got %v", did)
	}
}

// TestRefusedChanges sends requests that must not change anything.
func TestRefusedChanges(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		pass(time.Second)
		write := url.Values{"key": {"k"}, "value": {"v"}}
		denyAll := func(*http.Request) bool { return false }
		for _, test := range []struct {
			about   string
			allow   func(*http.Request) bool
			target  string
			form    url.Values
			headers []string
			code    int
		}{
			{"no Allow", nil, "/", write, nil, http.StatusMethodNotAllowed},
			{"refused by Allow", denyAll, "/", write, nil, http.StatusForbidden},
			{"cross-site", allowAll, "/", write, []string{"Sec-Fetch-Site", "cross-site"}, http.StatusForbidden},
			{"cross-origin", allowAll, "/", write, []string{"Origin", "http://evil.example"}, http.StatusForbidden},
			{"too large", allowAll, "/", url.Values{"key": {"k"}, "value": {strings.Repeat("v", 1<<20)}}, nil, http.StatusRequestEntityTooLarge},
			{"to another path", allowAll, "/state.json", write, nil, http.StatusMethodNotAllowed},
		} {
			h := inspect.Handler(g, &inspect.Options{Allow: test.allow,
				Actions: []inspect.Action{{Name: "Stop", Do: func(context.Context, gossip.NodeID) error { return nil }}}})
			w := post(h, test.target, test.form, test.headers...)
			if w.Code != test.code {
				t.Errorf("%s: status %d, want %d", test.about, w.Code, test.code)
			}
			if strings.Contains(w.Body.String(), `value="k"`) {
				t.Errorf("%s: the page prefills the form with the rejected write", test.about)
			}
			if _, err := g.GetInfo("k"); err == nil {
				t.Fatalf("%s: the entry was written", test.about)
			}
			if page := read(t, h, "/"); strings.Contains(page, "<button name=") != (test.allow != nil && test.allow(nil)) {
				t.Errorf("%s: the page must have buttons if and only if Allow accepts the client", test.about)
			}
		}
	})
}

// A browser submits the page's forms with the headers that a real browser would send.
type browser struct {
	h      http.Handler
	origin string // the page's origin, as shown in the address bar
	host   string // the Host header that the handler sees, possibly rewritten by a proxy
	script bool   // whether page.js submits the forms
}

// post loads the page and submits one of its forms.
func (b browser) post(t *testing.T, form url.Values) *httptest.ResponseRecorder {
	t.Helper()
	page := get(t, b.h, "/gossip/")
	r := httptest.NewRequest(http.MethodPost, "/gossip/", strings.NewReader(form.Encode()))
	r.Host = b.host
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	// Under the Fetch standard, a plain form on a no-referrer page is sent with an opaque origin. A request
	// made by a script always includes the origin.
	r.Header.Set("Origin", b.origin)
	if page.Header().Get("Referrer-Policy") == "no-referrer" && !b.script {
		r.Header.Set("Origin", "null")
	}
	// Browsers send Fetch Metadata headers only to trustworthy origins: HTTPS and loopback.
	if strings.HasPrefix(b.origin, "https:") || strings.HasPrefix(b.origin, "http://127.") {
		r.Header.Set("Sec-Fetch-Site", "same-origin")
	}
	w := httptest.NewRecorder()
	b.h.ServeHTTP(w, r)
	return w
}

// TestBrowserForms submits forms directly and through proxies, with and without JavaScript.
func TestBrowserForms(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		pass(time.Second)
		const proxy, backend = "http://ops.example", "10.0.0.5:8000"
		for _, test := range []struct {
			about        string
			origin, host string
			trusted      []string
			want         string // expected error text, or "" if the write must succeed
		}{
			{about: "this machine", origin: "http://127.0.0.1:8000", host: "127.0.0.1:8000"},
			{about: "plain HTTP", origin: "http://10.0.0.5:8000", host: backend},
			{about: "HTTPS at a proxy", origin: "https://ops.example", host: backend},
			{about: "a proxy that keeps the host", origin: proxy, host: "ops.example"},
			{about: "a proxy that replaces the host", origin: proxy, host: backend,
				want: "origin http://ops.example does not match host 10.0.0.5:8000."},
			{about: "trusted origin", origin: proxy, host: backend, trusted: []string{"http://a.example", proxy}},
			{about: "trusted origin with a slash", origin: proxy, host: backend, trusted: []string{proxy + "/"}},
			{about: "trusted origin with a path", origin: proxy, host: backend, trusted: []string{proxy + "/debug/gossip/"}},
			{about: "untrusted origin", origin: proxy, host: backend, trusted: []string{"http://a.example"}, want: "trusted origins"},
			{about: "invalid trusted origins", origin: proxy, host: backend, trusted: []string{"ops.example", "*", "null"}, want: "trusted origins"},
		} {
			for _, script := range []bool{true, false} {
				h := inspect.Handler(g, &inspect.Options{Allow: allowAll, TrustedOrigins: test.trusted})
				w := browser{h, test.origin, test.host, script}.post(t, url.Values{"key": {"k"}, "value": {"v"}})
				if test.want == "" && w.Code != http.StatusSeeOther ||
					test.want != "" && (w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), test.want)) {
					t.Errorf("%s, script %t: status %d, %s; want %q in it", test.about, script, w.Code, errorText(w), test.want)
				}
			}
		}
	})
}

// errorText returns the error message on a page.
func errorText(w *httptest.ResponseRecorder) string {
	_, line, _ := strings.Cut(w.Body.String(), `<p id="trouble" role="alert">`)
	line, _, _ = strings.Cut(line, "\n")
	return line
}

// TestCrossOriginPostsAreRejected checks that trusting one origin does not admit any other.
func TestCrossOriginPostsAreRejected(t *testing.T) {
	h := inspect.Handler(create(t, gossiptest.NewNetwork(nil, nil), 1),
		&inspect.Options{Allow: allowAll, TrustedOrigins: []string{"http://ops.example", "null", ""}})
	for _, headers := range [][]string{
		{"Origin", "null"},
		{"Origin", "http://evil.example"},
		{"Origin", "https://ops.example"},
		{"Origin", "http://ops.example:81"},
		{"Origin", "http://evil.example", "Sec-Fetch-Site", "same-site"},
		{"Sec-Fetch-Site", "cross-site"},
	} {
		if w := post(h, "/", url.Values{"key": {"k"}, "value": {"v"}}, headers...); w.Code != http.StatusForbidden {
			t.Errorf("POST with %q: status %d, want %d", headers, w.Code, http.StatusForbidden)
		}
	}
}

// TestFormsOfTheSelectedEntry edits and deletes a key that no form field could hold.
func TestFormsOfTheSelectedEntry(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		const key = "a\r\n\x00b"
		add(t, g, key, "old")
		pass(time.Second)
		h, target := inspect.Handler(g, &inspect.Options{Allow: allowAll}), "/?key="+url.QueryEscape(key)
		if w := post(h, target, url.Values{"value": {"typed"}, "ttl": {"long"}}); !strings.Contains(w.Body.String(), " open><summary>Edit") ||
			!strings.Contains(w.Body.String(), "typed</textarea>") {
			t.Error("after an error, the page does not show the edit form with what was typed")
		}
		post(h, target, url.Values{"value": {"new"}, "ttl": {"None"}})
		if e, err := g.Explain(key); err != nil || string(e.Info.Value) != "new" || e.Info.TTL != 0 {
			t.Errorf("after the edit, the entry is %q with the TTL %v, %v, want new and none", e.Info.Value, e.Info.TTL, err)
		}
		post(h, target, url.Values{"delete": {""}})
		if _, err := g.GetInfo(key); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("after the deletion, GetInfo returns %v", err)
		}
	})
}

// TestReservedEntriesHaveNoButtons checks that the page offers only the changes that the node accepts.
func TestReservedEntriesHaveNoButtons(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes, _ := startAll(t, net, 2)
		g := nodes[0]
		add(t, g, "node:eu", "v")
		if err := g.Bar(9, "stolen"); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		h := inspect.Handler(g, &inspect.Options{Allow: allowAll})
		for key, n := range map[string]int{"node:eu": 1, "node:1": 0, "node:2": 0, "sentinel": 0, "cluster-id": 0, "barred:9": 0} {
			wantCounts(t, h, "/?key="+key, map[string]int{">Delete<": n, ">Edit<": n, "Entry not found": 0})
		}
		if got := errorText(post(h, "/", url.Values{"delete": {"node:2"}})); !strings.Contains(got, "web-2 (node 2) has not failed") {
			t.Errorf("the deletion of a live member's descriptor says %q, want that it has not failed", got)
		}
	})
}

// TestForgetJustAfterBan forgets a member that has not had the time to fail.
func TestForgetJustAfterBan(t *testing.T) {
	for _, hasView := range []bool{true, false} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			nodes, _ := startAll(t, net, 2)
			opts := &inspect.Options{Allow: allowAll, History: new(inspect.History)}
			if hasView {
				view, err := members.New(nodes[0], nil)
				if err != nil {
					t.Fatal(err)
				}
				gossiptest.Start(t, view)
				go opts.History.Follow(t.Context(), view)
			}
			if err := nodes[0].Bar(2, "stolen"); err != nil {
				t.Fatal(err)
			}
			pass(10 * time.Millisecond)
			h := inspect.Handler(nodes[0], opts)
			wantCounts(t, h, "/", map[string]int{">Forget<": 1})
			forget(t, h)
		})
	}
}
