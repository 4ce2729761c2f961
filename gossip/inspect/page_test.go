package inspect_test

import (
	"context"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestApplicationKeysComeFirst runs a cluster with more descriptors than fit on one page of entries. The page must
// still show the only application key, even though it has the prefix "node:". System keys must be collapsed, but
// searchable.
func TestApplicationKeysComeFirst(t *testing.T) {
	if testing.Short() {
		t.Skip("needs more than 100 nodes to fill a page with descriptors")
	}
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes, _ := startAll(t, net, 120)
		add(t, nodes[0], "node:eu", "on")
		pass(time.Second)
		h := inspect.Handler(nodes[0], private)
		for _, test := range []struct {
			target, first, folded string // first and folded are the first key of each list, or "" if it is empty
			open                  bool
		}{
			{"/", "node:eu", "cluster-id", false},
			{"/?q=:eu", "node:eu", "", false},
			{"/?q=node:77", "", "node:77", true},
			{"/?q=E", "node:eu", "cluster-id", false},
			{"/?after=node:97", "", "node:98", true},
			{"/?after=a", "node:eu", "cluster-id", false},
		} {
			own, folded, _ := strings.Cut(read(t, h, test.target), `<details id="network-keys`)
			if got := firstInfo(own); got != test.first {
				t.Errorf("GET %s: the first application key is %q, want %q", test.target, got, test.first)
			}
			if got := firstInfo(folded); got != test.folded || strings.HasPrefix(folded, `-found" open>`) != test.open {
				t.Errorf("GET %s: the first system key is %q, want %q, unfolded: %t", test.target, got, test.folded, test.open)
			}
		}
		pages, next := 0, "/"
		for next != "" && pages < 10 {
			_, folded, _ := strings.Cut(read(t, h, next), `<details id="network-keys`)
			next = ""
			if m := regexp.MustCompile(`href="\.(/\?after=[^"#]*)#infos">Next`).FindStringSubmatch(folded); m != nil {
				next = m[1]
			}
			pages++
		}
		if pages != 2 {
			t.Errorf("the system keys are on %d pages, want 2", pages)
		}
	})
}

func firstInfo(page string) string {
	if m := regexp.MustCompile(`<tr data-key="([^"]*)"`).FindStringSubmatch(page); m != nil {
		key, _ := url.QueryUnescape(m[1])
		return key
	}
	return ""
}

// TestKeysLookDifferent checks that keys which differ only at one end, or in white space, are displayed differently.
func TestKeysLookDifferent(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		long := strings.Repeat("session:", 20)
		keys := []string{long + "1", long + "2", "1" + long, "a b", "a  b", " a b", "a\nb", "a\tb"}
		for _, key := range keys {
			add(t, g, key, "v")
		}
		pass(time.Second)
		seen := map[string]bool{}
		page, _, _ := strings.Cut(read(t, inspect.Handler(g, private), "/"), "System keys")
		for _, m := range regexp.MustCompile(`#info"><bdi class="exact">([^<]*)</bdi>`).FindAllStringSubmatch(page, -1) {
			seen[m[1]] = true
		}
		if len(seen) != len(keys) {
			t.Errorf("%d keys look like %v", len(keys), seen)
		}
	})
}

// TestLabelsAreDistinct checks that the long, similar names that orchestrators assign get distinct labels.
func TestLabelsAreDistinct(t *testing.T) {
	for _, names := range [][]string{
		{"web-1", "web-2", "db"},
		{"payments-api-0", "payments-api-1", "payments-api-2"},
		{"payments-eu-api-0", "payments-us-api-0"},
		{"payments-7d9f8b6c5d-x2x4k", "payments-7d9f8b6c5d-zz9pq"},
		{"db.eu-1.example", "db.us-1.example"},
	} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			var last *gossip.Gossip
			for _, name := range names {
				last = gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: net, Configure: func(c *gossip.Config) { c.Name = name }}).Gossip
			}
			pass(10 * time.Second)
			labels := map[string]bool{}
			for _, m := range regexp.MustCompile(`<text [^>]*>([^<]*)</text>`).FindAllStringSubmatch(read(t, inspect.Handler(last, private), "/"), -1) {
				labels[m[1]] = true
			}
			if len(labels) != len(names) {
				t.Errorf("%d nodes %q have the labels %v", len(names), names, labels)
			}
		})
	}
}

// TestFindMembers filters the member table of a large cluster.
func TestFindMembers(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes, _ := startAll(t, net, 22)
		h := inspect.Handler(nodes[0], private)
		for filter, want := range map[string]int{"": 22, "WEB-1": 11, "host-22": 1, "failed": 0, "alive": 22} {
			page := read(t, h, "/?member="+filter)
			if got := strings.Count(page, `<tr id="member-`); got != want || strings.Count(page, `<a id="dot-`) != 22 {
				t.Errorf("%q finds %d members, want %d, and 22 in the diagram", filter, got, want)
			}
			if !strings.Contains(page, `href="./?key=node%3A1&amp;member=`+filter) && filter != "" {
				t.Errorf("the page's links drop the filter %q", filter)
			}
		}
	})
}

// TestAccessibleNames checks that each member's buttons and links have a distinct aria-label.
func TestAccessibleNames(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes, _ := startAll(t, net, 2)
		if err := nodes[0].SetNodeDescriptor(&gossip.NodeDescriptor{Build: "shop v1.4"}); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		kill := inspect.Action{Name: "Kill", Each: true, Do: func(context.Context, gossip.NodeID) error { return nil }}
		page := read(t, inspect.Handler(nodes[0], &inspect.Options{
			Allow: allowAll, Actions: []inspect.Action{kill},
			PageOf: func(id gossip.NodeID) string { return fmt.Sprintf("../%d/", id) },
		}), "/")
		for _, want := range []string{`aria-label="Kill web-1 (node 1)"`, `aria-label="Kill web-2 (node 2)"`,
			`<a href="../2/" aria-label="Page of web-2 (node 2)">`, " · <bdi>shop v1.4</bdi> · started 11 s ago"} {
			if !strings.Contains(page, want) {
				t.Errorf("the page does not have %s", want)
			}
		}
		if strings.Contains(page, `aria-label="Page of web-1`) {
			t.Error("the page has a link to itself")
		}
	})
}

// TestEventsAreSystemKeys checks that the keys of a busy topic do not crowd out the application's entries.
func TestEventsAreSystemKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := gossiptest.NewNode(t, nil).Gossip
		if err := events.For(g).Publish(t.Context(), "deploy", nil, nil); err != nil {
			t.Fatal(err)
		}
		application, system, _ := strings.Cut(read(t, inspect.Handler(g, private), "/"), "System keys")
		const key = ">" + events.KeyPrefix + "deploy:"
		if a, s := strings.Count(application, key), strings.Count(system, key); a != 0 || s != 2 {
			t.Errorf("%d application keys and %d system keys belong to the topic, want 0 and 2", a, s)
		}
	})
}

// TestUserTextIsNoID checks that no key or search ends up in an ID, where it could collide with another.
func TestUserTextIsNoID(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		add(t, g, "web", "v")
		pass(time.Second)
		page := read(t, inspect.Handler(g, &inspect.Options{Allow: allowAll}), "/?key=web&q=web&member=web&after=weak")
		if ids := regexp.MustCompile(` id="[^"]*we[ab][^"]*"`).FindAllString(page, -1); ids != nil || firstInfo(page) != "web" {
			t.Errorf("the page has the IDs %q and lists %q, want no such IDs and the key web", ids, firstInfo(page))
		}
	})
}

func TestNavigationMatchesHeadings(t *testing.T) {
	page := read(t, inspect.Handler(create(t, gossiptest.NewNetwork(nil, nil), 1), nil), "/")
	for _, m := range regexp.MustCompile(`<h2 id="(\w+)-title">([^<]*)`).FindAllStringSubmatch(page, -1) {
		if link := `<a href="#` + m[1] + `">` + strings.TrimSpace(m[2]) + "</a>"; !strings.Contains(page, link) {
			t.Errorf("the page does not have %s", link)
		}
	}
	if links, headings := strings.Count(page, `<a href="#`), strings.Count(page, "<h2"); links != headings {
		t.Errorf("the page has %d links to its %d sections", links, headings)
	}
}

func TestPageOfStoppedNode(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes, stops := startAll(t, net, 2)
		add(t, nodes[0], "k", "v")
		pass(time.Second)
		if err := stops[0](); err != nil {
			t.Fatal(err)
		}
		h := inspect.Handler(nodes[0], &inspect.Options{Allow: allowAll})
		wantCounts(t, h, "/?key=k", map[string]int{
			`<tr id="member-1" class="stopped">`: 1, `class="dot stopped self"`: 1, `<main id="main" class="stopped">`: 1,
			">Stopped</p>": 1, "2, as of when this node stopped": 1, "<textarea": 0, `name="delete"`: 0,
		})
		wantCounts(t, h, "/state.json", map[string]int{`"state": "stopped"`: 1})
	})
}
