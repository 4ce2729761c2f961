package inspect_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
)

// startAll starts n nodes and waits for them to form a cluster.
func startAll(t *testing.T, net *gossiptest.Network, n int) (nodes []*gossip.Gossip, stops []func() error) {
	t.Helper()
	for id := range gossip.NodeID(n) {
		g, stop := start(t, net, id+1)
		nodes, stops = append(nodes, g), append(stops, stop)
	}
	pass(10 * time.Second)
	return nodes, stops
}

// dots returns the CSS class and position of each node's dot in the diagram, by node ID.
func dots(page string) (classes, places map[string]string) {
	classes, places = map[string]string{}, map[string]string{}
	for part := range strings.SplitSeq(page, `<a id="dot-`) {
		id, rest, ok := strings.Cut(part, `" class="`)
		if class, rest, ok2 := strings.Cut(rest, `" href="`); ok && ok2 {
			_, place, _ := strings.Cut(rest, `transform="`)
			place, _, _ = strings.Cut(place, `"`)
			classes[id], places[id] = class, place
		}
	}
	return classes, places
}

// TestCrashedNodeKeepsItsPosition checks that a crashed node's dot changes state within three seconds and
// that no dot moves, both with and without Options.Nodes.
func TestCrashedNodeKeepsItsPosition(t *testing.T) {
	for _, all := range []bool{true, false} {
		t.Run(fmt.Sprintf("all=%t", all), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				nodes, _ := startAll(t, net, 8)
				opts := &inspect.Options{Private: true}
				if all {
					opts.Nodes = func() []*gossip.Gossip { return nodes }
				}
				h := inspect.Handler(nodes[0], opts)
				before, places := dots(read(t, h, "/"))
				net.Crash(transport.MakeAddr("mem", "host-5"))
				pass(3 * time.Second)
				after, now := dots(read(t, h, "/"))
				if before["5"] != "dot alive" || after["5"] != "dot suspect" && after["5"] != "dot failed" {
					t.Errorf("the dot of the node was %q, and is %q", before["5"], after["5"])
				}
				for id, place := range places {
					if now[id] != place {
						t.Errorf("node %s was at %q, and is at %q", id, place, now[id])
					}
				}
			})
		})
	}
}

// TestDiagramNotesMissingLinks checks that the caption warns of missing links unless Options.Nodes is set.
func TestDiagramNotesMissingLinks(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes, _ := startAll(t, net, 3)
		const says = "Some links between other nodes are not shown."
		if page := read(t, inspect.Handler(nodes[0], private), "/"); !strings.Contains(page, says) {
			t.Errorf("the page does not say %q", says)
		}
		all := &inspect.Options{Private: true, Nodes: func() []*gossip.Gossip { return nodes }}
		if page := read(t, inspect.Handler(nodes[0], all), "/"); strings.Contains(page, says) {
			t.Errorf("the page has all links, and says %q", says)
		}
	})
}

// TestPartitionsAreDrawnSeparately partitions a cluster and heals it. The diagram must draw the two sides
// separately, and agree with the member table on which nodes have failed.
func TestPartitionsAreDrawnSeparately(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes, _ := startAll(t, net, 8)
		h := inspect.Handler(nodes[0], &inspect.Options{Private: true, Nodes: func() []*gossip.Gossip { return nodes }})
		_, whole := dots(read(t, h, "/"))
		var parts [2][]transport.Addr
		for i := range nodes {
			parts[i%2] = append(parts[i%2], transport.MakeAddr("mem", fmt.Sprint("host-", i+1)))
		}
		net.Partition(parts[0], parts[1])
		pass(20 * time.Second)
		page := read(t, h, "/")
		classes, places := dots(page)
		for id, class := range classes {
			var x, y, n int
			if _, err := fmt.Sscanf(places[id]+" "+id, "translate(%d %d) %d", &x, &y, &n); err != nil {
				t.Fatal(err)
			}
			want := "alive"
			if n%2 == 0 {
				want = "failed"
			}
			if (x < 250) != (n%2 == 1) || !strings.HasPrefix(class, "dot "+want) ||
				!strings.Contains(page, fmt.Sprintf(`<tr id="member-%s" class="%s">`, id, want)) {
				t.Errorf("node %s is %q at %d, %d, want it %s there and in the table", id, class, x, y, want)
			}
		}
		if !strings.Contains(page, "The cluster is split into 2 partitions.") {
			t.Error("the page does not say that there are two partitions")
		}
		net.Heal()
		pass(20 * time.Second)
		if _, healed := dots(read(t, h, "/")); fmt.Sprint(healed) != fmt.Sprint(whole) {
			t.Errorf("the places were %v, and are %v after the network has healed", whole, healed)
		}
	})
}

// TestRoute traces an entry from its origin to all nodes. The reported time must count from the write, not
// from the hour-old version of the write.
func TestRoute(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes, _ := startAll(t, net, 8)
		if err := nodes[6].Put(t.Context(), "k", []byte("v"), &gossip.WriteOptions{Version: time.Now().Add(-time.Hour), NoWait: true}); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		last := 0 // hops to the farthest node; each hop takes 1 ms
		for _, g := range nodes {
			e, err := g.Explain("k")
			if err != nil {
				t.Fatal(err)
			}
			last = max(last, e.Info.Hops)
		}
		every := func() []*gossip.Gossip { return nodes }
		page := read(t, inspect.Handler(nodes[0], &inspect.Options{Private: true, Nodes: every}), "/?key=k")
		says := fmt.Sprintf("all 8 nodes have it, within %d.0 ms", last)
		if n := strings.Count(page, `class="route hop`); n != 7 || !strings.Contains(page, says) {
			t.Errorf("the route to 8 nodes has %d lines, want 7, or the page does not say %q", n, says)
		}
		e, err := nodes[0].Explain("k")
		if err != nil {
			t.Fatal(err)
		}
		page = read(t, inspect.Handler(nodes[0], private), "/?key=k")
		want := fmt.Sprintf("it arrived in %d hop", e.Info.Hops)
		if n := strings.Count(page, `class="route hop`); n != min(2, e.Info.Hops) || !strings.Contains(page, want) {
			t.Errorf("the route of an entry that crossed %d links has %d lines", e.Info.Hops, n)
		}
	})
}

// TestLoneNodeIsAPartition cuts off a single node, which is then running without any link.
func TestLoneNodeIsAPartition(t *testing.T) {
	for _, size := range []int{2, 3} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			nodes, stops := startAll(t, net, size)
			opts := &inspect.Options{Allow: allowAll, Nodes: func() []*gossip.Gossip { return nodes }}
			first, last := inspect.Handler(nodes[0], opts), inspect.Handler(nodes[size-1], opts)
			net.Partition(hosts(1, size-1), hosts(size, size))
			pass(20 * time.Second)
			const split = "The cluster is split into 2 partitions."
			want := map[string]int{split: 1, fmt.Sprintf("Cut off from this node: web-%d (node %[1]d).", size): 1}
			wantCounts(t, first, "/", want)
			wantCounts(t, last, "/", map[string]int{split: 1, "Cut off from this node: web-1 (node 1)": 1})

			if w := post(first, "/", url.Values{"delete": {fmt.Sprint("node:", size)}}); w.Code != http.StatusSeeOther {
				t.Errorf("Forget: %d %s", w.Code, errorText(w))
			}
			pass(time.Second)
			wantCounts(t, first, "/", want)

			stops[size-1]()
			wantCounts(t, first, "/", map[string]int{split: 0})
		})
	}
}

// TestJoiningAndLeavingAreNoPartition runs nodes that have no link for a good reason.
func TestJoiningAndLeavingAreNoPartition(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes, _ := startAll(t, net, 3)
		h := inspect.Handler(nodes[0], &inspect.Options{Nodes: func() []*gossip.Gossip { return nodes }})
		if _, err := nodes[2].Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, create(t, net, 4))
		net.Partition(hosts(1, 2), hosts(3, 4))
		pass(20 * time.Second)
		wantCounts(t, h, "/", map[string]int{"is split": 0})
		defer nodes[3].Start(t.Context())()
		pass(time.Second)
		wantCounts(t, h, "/", map[string]int{"is split": 0})
		pass(2 * time.Second)
		wantCounts(t, h, "/", map[string]int{"is split into 2": 1})
	})
}

// hosts returns the addresses of the nodes from first to last.
func hosts(first, last int) (all []transport.Addr) {
	for id := first; id <= last; id++ {
		all = append(all, transport.MakeAddr("mem", fmt.Sprint("host-", id)))
	}
	return all
}

// TestRouteNotesItsGaps closes all links over which an entry has traveled.
func TestRouteNotesItsGaps(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes, _ := startAll(t, net, 12)
		add(t, nodes[0], "k", "v")
		pass(time.Second)
		const note = "Parts of the route are unknown"
		h := inspect.Handler(nodes[0], &inspect.Options{Private: true, Nodes: func() []*gossip.Gossip { return nodes }})
		wantCounts(t, h, "/?key=k", map[string]int{note: 0, `class="route hop`: 11})
		firstHops := strings.Count(read(t, h, "/?key=k"), `class="route hop1"`)

		for id := 1; id < 12; id++ {
			net.Partition(hosts(id, id), hosts(id+1, 12))
			pass(20 * time.Second)
		}
		wantCounts(t, h, "/?key=k", map[string]int{note: 2, `class="route hop`: firstHops})
		for _, g := range nodes {
			e, err := g.Explain("k")
			if err != nil {
				t.Fatal(err)
			}
			if got := strings.Contains(read(t, inspect.Handler(g, private), "/?key=k"), note); got != (e.Info.Hops > 1) {
				t.Errorf("an entry that crossed %d links, now closed, has the note: %t", e.Info.Hops, got)
			}
		}
	})
}

func TestRouteOfFewNodes(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes, stops := startAll(t, net, 2)
		h := inspect.Handler(nodes[0], &inspect.Options{Private: true, Nodes: func() []*gossip.Gossip { return nodes }})
		add(t, nodes[0], "shared", "v")
		pass(time.Second)
		wantCounts(t, h, "/?key=shared", map[string]int{": both nodes have it, within 1.0 ms, in at most 1 hop.": 2})
		net.Partition(hosts(1, 1), hosts(2, 2))
		add(t, nodes[0], "k", "v")
		pass(time.Second)
		wantCounts(t, h, "/?key=k", map[string]int{": 1 of 2 nodes has it.": 2})
		stops[1]()
		wantCounts(t, h, "/?key=k", map[string]int{": the only running node has it.": 2})
	})
}
