package inspect_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// historyLines returns the events in state.json, the oldest first.
func historyLines(t *testing.T, g *gossip.Gossip, history *inspect.History) []string {
	t.Helper()
	var s struct {
		Events []struct {
			Kind  string
			Nodes []struct{ Name string }
			More  bool
		}
	}
	h := inspect.Handler(g, &inspect.Options{Private: true, History: history})
	if err := json.Unmarshal([]byte(read(t, h, "/state.json")), &s); err != nil {
		t.Fatal(err)
	}
	var all []string
	for _, e := range s.Events {
		text := e.Kind
		for _, n := range e.Nodes {
			text += " " + n.Name
		}
		if e.More {
			text += " …"
		}
		all = append(all, text)
	}
	slices.Reverse(all)
	return all
}

// TestHistory makes a node join, fail, recover and leave. An hour later, the events must be gone.
func TestHistory(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		history := new(inspect.History)
		g := nodetest.New(t, gossip.Config{ClusterID: "test", NodeID: 1, Name: "web-1", Transport: net.Listen("host-1"),
			Observer: &gossip.Observer{LinkDown: history.LinkDown}})
		view, err := members.New(g, nil)
		if err != nil {
			t.Fatal(err)
		}
		gossiptest.Start(t, view)
		go history.Follow(t.Context(), view)
		defer g.Start(t.Context())()
		pass(2 * time.Minute)
		_, stop := start(t, net, 2)
		pass(2 * time.Minute)
		if err := stop(); err != nil {
			t.Fatal(err)
		}
		pass(2 * time.Minute)
		second, _ := start(t, net, 2)
		pass(2 * time.Minute)
		if _, err := second.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		want := []string{"joined web-1", "joined web-2", "link_down web-2", "failed web-2", "recovered web-2", "link_down web-2", "left web-2"}
		got := historyLines(t, g, history)
		slices.Sort(got[len(got)-2:]) // the last two events happen at the same instant
		slices.Sort(want[len(want)-2:])
		if !slices.Equal(got, want) {
			t.Errorf("the events are %q, want %q", got, want)
		}
		page := read(t, inspect.Handler(g, &inspect.Options{Private: true, History: history}), "/")
		if !strings.Contains(page, ">recovered<td") || !strings.Contains(page, ">link closed<td") {
			t.Error("the page does not show the events")
		}
		pass(time.Hour)
		if got := historyLines(t, g, history); got != nil {
			t.Errorf("an hour later, the events are %q", got)
		}
	})
}

// TestEventsHaveTheirOwnTimes checks that only events within one second of each other are merged.
func TestEventsHaveTheirOwnTimes(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		history, begin := new(inspect.History), time.Now()
		for _, e := range []struct {
			at   time.Duration
			node string
		}{{0, "a"}, {500 * time.Millisecond, "b"}, {10 * time.Second, "a"}, {50 * time.Second, "b"}} {
			time.Sleep(time.Until(begin.Add(e.at)))
			history.LinkDown(gossip.Peer{Name: e.node})
		}
		var s struct{ Events []struct{ Time time.Time } }
		g := create(t, net, 1)
		if err := json.Unmarshal([]byte(read(t, inspect.Handler(g, &inspect.Options{Private: true, History: history}), "/state.json")), &s); err != nil {
			t.Fatal(err)
		}
		got := historyLines(t, g, history)
		for i := range got {
			got[i] = fmt.Sprint(s.Events[len(got)-1-i].Time.Sub(begin), " ", got[i])
		}
		if want := []string{"0s link_down a b", "10s link_down a", "50s link_down b"}; !slices.Equal(got, want) {
			t.Errorf("the events are %q, want %q", got, want)
		}
	})
}

// TestHistoryIsBounded closes a thousand links simultaneously, and then one per second for hours.
func TestHistoryIsBounded(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		history := new(inspect.History)
		for i := range 1000 {
			history.LinkDown(gossip.Peer{NodeID: gossip.NodeID(i + 1), Name: fmt.Sprint("web-", i)})
		}
		g := create(t, net, 1)
		want := "link_down web-0 web-1 web-2 web-3 web-4 web-5 web-6 web-7 …"
		if got := historyLines(t, g, history); len(got) != 1 || got[0] != want {
			t.Errorf("the events are %q, want %q", got, want)
		}
		for range 3 * 3600 {
			time.Sleep(time.Second)
			history.LinkDown(gossip.Peer{NodeID: 1, Name: "web-1"})
		}
		if got := historyLines(t, g, history); len(got) != 100 {
			t.Errorf("%d events, want the last 100", len(got))
		}
	})
}

// TestMemberMissingAfterOutage stops both nodes and restarts only one. The page must list the other as
// failed until a user clicks Forget.
func TestMemberMissingAfterOutage(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var disk storage.Memory
		begin := func() (*gossip.Gossip, func() error) {
			g := nodetest.New(t, gossip.Config{ClusterID: "test", NodeID: 1, Transport: net.Listen("host-1"), Store: &disk, KeepInfos: []string{"k"}})
			return g, g.Start(t.Context())
		}
		_, stop := begin()
		_, stopOther := start(t, net, 2)
		pass(10 * time.Second)
		if err := errors.Join(stopOther(), stop()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(60 * time.Hour)
		g, stop := begin()
		defer stop()
		view, err := members.New(g, nil)
		if err != nil {
			t.Fatal(err)
		}
		gossiptest.Start(t, view)
		history := new(inspect.History)
		go history.Follow(t.Context(), view)
		pass(time.Minute)
		h := inspect.Handler(g, &inspect.Options{History: history, Allow: allowAll})
		page := read(t, h, "/?key=node:2")
		for _, want := range []string{"1 member is not responding: web-2", `<tr id="member-2" class="failed">`, `<a id="dot-2" class="dot failed"`,
			`aria-label="Forget web-2 (node 2)"`} {
			if !strings.Contains(page, want) {
				t.Errorf("the page does not have %s", want)
			}
		}
		forget(t, h)
	})
}

// TestExpiredMembers stops one member and bans another. After their descriptors expire, the page must list
// the first as failed until a user clicks Forget, and the second as banned.
func TestExpiredMembers(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		view, err := members.New(g, nil)
		if err != nil {
			t.Fatal(err)
		}
		gossiptest.Start(t, view)
		history := new(inspect.History)
		go history.Follow(t.Context(), view)
		_, stop := start(t, net, 2)
		start(t, net, 3)
		pass(10 * time.Second)
		if err := errors.Join(stop(), g.Bar(3, "sold")); err != nil {
			t.Fatal(err)
		}
		pass(2*time.Hour + time.Minute)
		h := inspect.Handler(g, &inspect.Options{History: history, Allow: allowAll})
		page := read(t, h, "/")
		for _, want := range []string{`<tr id="member-2" class="failed">`, `<tr id="member-3" class="barred">`} {
			if !strings.Contains(page, want) {
				t.Errorf("the page does not have %s", want)
			}
		}
		forget(t, h)
	})
}

// TestDeletingLiveDescriptor checks that a request to delete a descriptor does not forget a member that has not failed.
func TestDeletingLiveDescriptor(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		view, err := members.New(g, nil)
		if err != nil {
			t.Fatal(err)
		}
		gossiptest.Start(t, view)
		history := new(inspect.History)
		go history.Follow(t.Context(), view)
		start(t, net, 2)
		pass(time.Second)
		before, _ := view.Member(2)
		h := inspect.Handler(g, &inspect.Options{History: history, Allow: allowAll})
		if w := post(h, "/", url.Values{"delete": {"node:2"}}); w.Code != http.StatusUnprocessableEntity {
			t.Errorf("delete: %d %s, want a refusal", w.Code, errorText(w))
		}
		pass(2 * time.Second)
		if after, ok := view.Member(2); !ok || !after.Since.Equal(before.Since) {
			t.Errorf("the member is %v since %v, want alive since %v", after, after.Since, before.Since)
		}
	})
}

// forget clicks Forget for node 2 and checks that the page no longer lists it.
func forget(t *testing.T, h http.Handler) {
	t.Helper()
	if w := post(h, "/", url.Values{"delete": {"node:2"}}); w.Code != http.StatusSeeOther {
		t.Errorf("Forget: %d %s", w.Code, errorText(w))
	}
	pass(time.Second)
	if strings.Contains(read(t, h, "/"), `id="member-2"`) {
		t.Error("the page lists a member that was forgotten")
	}
}
