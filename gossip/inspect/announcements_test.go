package inspect_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func announce(t *testing.T, g *gossip.Gossip, key string) (withdraw func()) {
	t.Helper()
	withdraw, err := g.Announce(t.Context(), key, []byte("here"))
	if err != nil {
		t.Fatal(err)
	}
	return withdraw
}

// wantCounts checks how often each text occurs in the response for target. It ignores white space, which may indent JSON.
func wantCounts(t *testing.T, h http.Handler, target string, want map[string]int) {
	t.Helper()
	squeeze := func(s string) string { return strings.Join(strings.Fields(s), "") }
	body := squeeze(read(t, h, target))
	for text, want := range want {
		if got := strings.Count(body, squeeze(text)); got != want {
			t.Errorf("%s has %q %d times, want %d", target, text, got, want)
		}
	}
}

func TestAnnouncedEntriesAreMarked(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		announce(t, g, "online:ann")
		add(t, g, "plain", "v")
		pass(time.Second)
		h := inspect.Handler(g, &inspect.Options{Allow: allowAll})
		wantCounts(t, h, "/", map[string]int{">announced<": 1})
		wantCounts(t, h, "/infos.json", map[string]int{`"announced":true`: 1})
		wantCounts(t, h, "/info.json?key=online:ann", map[string]int{`"announced":true`: 1})
		wantCounts(t, h, "/?key=online:ann", map[string]int{"Announced by": 1, "when it is withdrawn": 1, ">Edit<": 0})
		wantCounts(t, h, "/?key=plain", map[string]int{"Announced by": 0, "when it is withdrawn": 0, ">Edit<": 1})
	})
}

// TestHiddenEntries fills a node with the announcements of a member that then fails, and follows the page's advice.
func TestHiddenEntries(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := nodetest.Config(net, 1)
		cfg.Limits.Infos = 100
		g := nodetest.Start(t, cfg)
		other := nodetest.Config(net, 2)
		other.Name = "web-2"
		failing := nodetest.Start(t, other)
		pass(10 * time.Second)
		for i := range 85 {
			announce(t, failing, fmt.Sprint("online:", i))
		}
		pass(time.Second)
		h := inspect.Handler(g, &inspect.Options{Allow: allowAll})
		const owner, column = "85 of web-2 (node 2).", ">Hidden<"
		wantVerdict(t, g, "warning", "This node is nearly full.")
		wantCounts(t, h, "/", map[string]int{"hidden entries": 0, column: 0})

		net.Silence(other.Transport.Addr())
		pass(time.Minute)
		wantDetail(t, g, owner)
		wantCounts(t, h, "/", map[string]int{"85 hidden entries": 2, owner: 2, column: 1, "online:1": 0})
		wantCounts(t, h, "/state.json", map[string]int{`"hidden_infos":85`: 2}) // the total and the writer

		r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader("delete=node:2")) // the button Forget
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		h.ServeHTTP(httptest.NewRecorder(), r)
		pass(time.Minute)
		wantCounts(t, h, "/", map[string]int{"hidden entries": 0, column: 0, "nearly full": 0})
	})
}

func TestVerdictOfEvictedWithdrawals(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.New(t, gossip.Config{NodeID: 1, Transport: net.Listen("host"), Limits: gossip.Limits{Tombstones: 100}})
		defer g.Start(t.Context())()
		const summary = "remembers every withdrawn announcement"
		h := inspect.Handler(g, private)
		pass(time.Minute)
		wantCounts(t, h, "/", map[string]int{summary: 0})
		for i := range 1000 {
			announce(t, g, fmt.Sprint("online:", i))()
		}
		pass(2 * time.Minute)
		wantVerdict(t, g, "ok", "This node is healthy and has no peers.")
		wantDetail(t, g, summary+" of the last 2 min.")
		wantCounts(t, h, "/", map[string]int{"Problems since this node was created:": 0})
		pass(time.Hour)
		wantCounts(t, h, "/", map[string]int{summary: 0})
	})
}
