package inspect_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// private is the options of a page that shows the entries.
var private = &inspect.Options{Private: true}

// secrets lists the texts that startWithSecrets puts in each place where the page could show a key or a value.
var secrets = []string{"s3cr3t-key", "s3cr3t-value", "s3cr3t-json", "s3cr3t-prefix", "s3cr3t-meta", "s3cr3t-topic",
	"s3cr3t-callback", "s3cr3t-refused", "s3cr3t-error"}

func startWithSecrets(t *testing.T, net *gossiptest.Network) *grapevine.Node {
	n := gossiptest.StartNode(t, net, grapevine.Config{Name: "web-1"})
	add(t, n.Gossip, "session:s3cr3t-key", "s3cr3t-value")
	add(t, n.Gossip, "cart", `{"card": "s3cr3t-json"}`)
	add(t, n.Gossip, "s3cr3t-prefix", "")
	nodetest.Must(t, n.SetMeta([]byte("s3cr3t-meta")))
	nodetest.Must(t, events.NewTopic("s3cr3t-topic", gossip.JSON[int](), nil).Publish(t.Context(), n, 1))
	n.RegisterCallback("^s3cr3t-callback", func(string, []byte) {})
	if n.Put(t.Context(), "s3cr3t-refused", make([]byte, 2<<20), nil) == nil {
		t.Fatal("the node has accepted an oversized value")
	}
	method := calls.NewMethod("login", gossip.JSON[int](), gossip.JSON[int](), nil)
	err := method.Handle(n, func(context.Context, calls.Caller, int) (int, error) { return 0, errors.New("s3cr3t-error") })
	nodetest.Must(t, err)
	if _, err := method.Call(t.Context(), n, n.GetNodeID(), 0); err == nil {
		t.Fatal("the call has succeeded")
	}
	pass(time.Second)
	return n
}

func TestOnlyPrivateAndAllowedClientsSeeEntries(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		n := startWithSecrets(t, net)
		descriptor := gossip.MakeNodeIDKey(n.GetNodeID())
		cutOff, _ := start(t, net, 2)
		add(t, cutOff, "session:s3cr3t-key", "s3cr3t-value")
		pass(5 * time.Second)
		isAdmin := func(r *http.Request) bool { return r.Header.Get("User") == "admin" }
		remote := func(r *http.Request) { r.RemoteAddr = "192.0.2.1:5000" }
		local := func(*http.Request) {}
		rebound := func(r *http.Request) { r.Host = "other.example" }
		otherSite := func(r *http.Request) { r.Header.Set("Origin", "https://other.example") }
		const turnOn, goDirect = "inspect.Options{Private: true}", "open the page at localhost"
		for _, c := range []struct {
			name   string
			opts   *inspect.Options
			change func(*http.Request)
			remedy string // what the client is told instead of the entries, or "" if it sees them
		}{
			{name: "private", opts: private, change: local},
			{name: "private, through a published port", opts: private, change: remote},
			{name: "private, and may not write", opts: &inspect.Options{Private: true, Allow: isAdmin}, change: local},
			{name: "private, by a trusted name", change: rebound,
				opts: &inspect.Options{Private: true, TrustedOrigins: []string{"http://other.example"}}},
			{name: "allowed", opts: &inspect.Options{Allow: allowAll}, change: remote},
			{name: "default, from this machine or its proxy", change: local, remedy: turnOn},
			{name: "default, from another machine", change: remote, remedy: turnOn},
			{name: "not allowed, with all views", change: local, remedy: turnOn, opts: &inspect.Options{
				Allow: isAdmin, History: new(inspect.History), Nodes: func() []*gossip.Gossip { return []*gossip.Gossip{n.Gossip, cutOff} },
				Actions: []inspect.Action{{Name: "s3cr3t-key", Each: true}, {Name: "s3cr3t-value"}},
			}},
			{name: "not allowed", opts: &inspect.Options{Allow: isAdmin}, change: local, remedy: turnOn},
			{name: "DNS rebinding", opts: private, change: rebound, remedy: goDirect},
			{name: "DNS rebinding with Allow", opts: &inspect.Options{Private: true, Allow: allowAll}, change: rebound, remedy: goDirect},
			{name: "another site", opts: private, change: otherSite, remedy: goDirect},
		} {
			h, sees := inspect.Handler(n.Gossip, c.opts), c.remedy == ""
			send := func(method, target string) *httptest.ResponseRecorder {
				r, w := localRequest(target), httptest.NewRecorder()
				r.Method = method
				c.change(r)
				h.ServeHTTP(w, r)
				return w
			}
			all := send("POST", "/?key=cart").Body.String() // the response to a failed form is a page too
			for _, target := range []string{"/", "/?q=session", "/?key=cart", "/?key=" + descriptor, "/?infos=no", "/state.json",
				"/infos.json", "/infos.json?q=session", "/info.json?key=cart", "/info.json?key=" + descriptor} {
				w, want := send("GET", target), http.StatusOK
				if !sees && strings.HasPrefix(target, "/info") {
					want = http.StatusForbidden
				}
				if w.Code != want {
					t.Errorf("%s: GET %s: status %d, want %d", c.name, target, w.Code, want)
				}
				says := strings.Contains(w.Body.String(), cmp.Or(c.remedy, "text of errors are hidden"))
				if says == sees && target != "/?infos=no" {
					t.Errorf("%s: GET %s says how to see the entries: %t", c.name, target, says)
				}
				all += w.Body.String()
			}
			for _, secret := range secrets {
				if got := strings.Contains(all, secret); got != sees {
					t.Errorf("%s: the responses contain %q: %t, want %t", c.name, secret, got, sees)
				}
			}

			// A client must not be able to confirm a guess either.
			for _, guess := range [][3]string{{"/?key=", "cart", "curt"}, {"/?q=", "sessio", "sassio"}, {"/info.json?key=", "cart", "curt"},
				{"/?member=", "s3cr3t-m", "s3cr3t-x"}} {
				right, wrong := send("GET", guess[0]+guess[1]).Body.String(), send("GET", guess[0]+guess[2]).Body.String()
				if differs := right != strings.ReplaceAll(wrong, guess[2], guess[1]); differs != sees {
					t.Errorf("%s: GET %s tells a right guess from a wrong one: %t, want %t", c.name, guess[0], differs, sees)
				}
			}
		}
	})
}

// A permissive CORS policy would let the other site read the page that explains the refusal.
func TestRejectedFormOfAnotherSiteShowsNoEntries(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		h := inspect.Handler(startWithSecrets(t, net).Gossip, &inspect.Options{Allow: allowAll})
		r, w := localRequest("/?key=cart"), httptest.NewRecorder()
		r.Method = http.MethodPost
		r.Header.Set("Origin", "https://other.example")
		h.ServeHTTP(w, r)
		if shows := strings.Contains(w.Body.String(), "s3cr3t"); w.Code != http.StatusForbidden || shows {
			t.Errorf("status %d, and shows entries: %t, want 403 and false", w.Code, shows)
		}
	})
}

func TestPrivatePageRefusesChangesAtAForeignHost(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		server := httptest.NewTestServer(t, inspect.Handler(g, &inspect.Options{Private: true, Allow: allowAll}))
		client := server.Client() // sets server.URL
		for target, want := range map[string]bool{server.URL: true, "http://other.example": false} {
			resp, err := client.PostForm(target, url.Values{"key": {target}, "value": {"on"}})
			nodetest.Must(t, err)
			nodetest.Must(t, resp.Body.Close())
			if _, err := g.GetInfo(target); (err == nil) != want {
				t.Errorf("after a POST to %s with status %d, GetInfo = %v, want an entry: %t", target, resp.StatusCode, err, want)
			}
		}
	})
}

func TestRefusedWriteIsReported(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		n := gossiptest.StartNode(t, net, grapevine.Config{Configure: func(c *gossip.Config) { c.Limits.Infos = 20 }})
		for i := 0; n.Put(t.Context(), fmt.Sprint("k:", i), nil, nil) == nil; i++ {
		}
		h := inspect.Handler(n.Gossip, &inspect.Options{Allow: allowAll})
		expect := func(form url.Values, want string) {
			t.Helper()
			if w := post(h, "/", form); w.Code != http.StatusUnprocessableEntity || !strings.Contains(errorText(w), want) {
				t.Errorf("POST %v: status %d with %q, want 422 with %q", form, w.Code, errorText(w), want)
			}
		}
		write := url.Values{"key": {"flag:pay"}, "value": {"off"}}
		expect(write, "Limits.Infos")
		expect(url.Values{"delete": {gossip.MakeNodeIDKey(n.GetNodeID())}}, "node:")

		h = inspect.Handler(create(t, net, 9), &inspect.Options{Allow: allowAll}) // this node never runs
		expect(write, "has not accepted the change")
		expect(url.Values{"delete": {"flag:pay"}}, "has not accepted the change")
	})
}
