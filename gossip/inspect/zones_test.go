package inspect_test

import (
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
)

func TestZones(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes, _ := startAll(t, net, 7)
		h := inspect.Handler(nodes[0], &inspect.Options{Private: true, Nodes: func() []*gossip.Gossip { return nodes }})
		if page := read(t, h, "/"); strings.Contains(page, "crossing") || strings.Contains(page, `"col">Zone`) {
			t.Error("the page shows zones although no node has one")
		}
		zones := map[int]string{1: "east", 2: "<west>", 3: "east", 4: "<west>", 5: "east", 6: "<west>"}
		for id, zone := range zones {
			l := &gossippb.Locality{Tiers: []*gossippb.Tier{{Key: "zone", Value: zone}}}
			if err := nodes[id-1].SetNodeDescriptor(&gossip.NodeDescriptor{Locality: l}); err != nil {
				t.Fatal(err)
			}
		}
		pass(time.Second)

		type zoned struct {
			ID   int
			Zone string
		}
		var s struct {
			Node    zoned
			Links   []zoned
			Members struct{ List []zoned }
		}
		if err := json.Unmarshal([]byte(read(t, h, "/state.json")), &s); err != nil || len(s.Members.List) != 7 {
			t.Fatalf("state.json: %+v, %v, want 7 members", s, err)
		}
		for _, n := range slices.Concat(s.Links, s.Members.List, []zoned{s.Node}) {
			if n.Zone != zones[n.ID] {
				t.Errorf("state.json has node %d in zone %q, want %q", n.ID, n.Zone, zones[n.ID])
			}
		}

		page := read(t, h, "/")
		if n := strings.Count(page, `class="band"`); n != 2 || strings.Contains(page, "<west>") {
			t.Errorf("the page has %d bands, want 2, and must escape the names of zones", n)
		}
		crossings := 0
		for _, m := range regexp.MustCompile(`id="link-(\d)-(\d)" class="([^"]*)"`).FindAllStringSubmatch(page, -1) {
			a, b := zones[int(m[1][0]-'0')], zones[int(m[2][0]-'0')]
			want := a+b == "east<west>" || a+b == "<west>east"
			if want {
				crossings++
			}
			if strings.Contains(m[3], "crossing") != want {
				t.Errorf("the link between zones %q and %q has the class %q", a, b, m[3])
			}
		}
		if crossings == 0 {
			t.Error("the page has no link between the zones")
		}

		_, places := dots(page)
		angle := func(id int) float64 {
			var x, y float64
			if _, err := fmt.Sscanf(places[fmt.Sprint(id)], "translate(%f %f)", &x, &y); err != nil {
				t.Fatal(err)
			}
			return math.Mod(math.Atan2(x-250, 200-y)+2*math.Pi, 2*math.Pi)
		}
		if want := []int{7, 2, 4, 6, 1, 3, 5}; !slices.IsSortedFunc(want, func(a, b int) int { return int(100 * (angle(a) - angle(b))) }) {
			t.Errorf("the nodes are at %v, want them clockwise in the order %v", places, want)
		}
		if n := strings.Count(read(t, h, "/?member=EAST"), `<tr id="member-`); n != 3 {
			t.Errorf("filtering by zone lists %d members, want 3", n)
		}
	})
}

func TestDialOnlyMember(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		hub := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: net})
		gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: net, Configure: func(c *gossip.Config) {
			c.DialOnly, c.Name = true, "device"
		}})
		pass(5 * time.Second)
		h := inspect.Handler(hub.Gossip, private)
		if strings.Contains(read(t, h, "/"), "device at ") {
			t.Error("the descriptor of the dial-only member is shown with an empty address")
		}
		if n := strings.Count(read(t, h, "/state.json"), `"dial_only"`); n != 1 {
			t.Errorf("state.json has %d dial-only members, want 1", n)
		}
		if n := strings.Count(read(t, h, "/"), ">dial-only<"); n != 1 {
			t.Errorf("the member table has %d dial-only members, want 1", n)
		}
	})
}
