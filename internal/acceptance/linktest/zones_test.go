package linktest

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// located returns a descriptor whose locality has the given tiers, each written as "key=value".
func located(tiers ...string) *gossip.NodeDescriptor {
	l := new(gossippb.Locality)
	for _, tier := range tiers {
		key, value, _ := strings.Cut(tier, "=")
		l.Tiers = append(l.Tiers, &gossippb.Tier{Key: key, Value: value})
	}
	return &gossip.NodeDescriptor{Locality: l}
}

func startInZone(t *testing.T, net *gossiptest.Network, id gossip.NodeID, zone string) *gossip.Gossip {
	t.Helper()
	cfg := config(net, id)
	cfg.Zone = zone
	return start(t, cfg)
}

func TestInvalidZone(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		for _, cfg.Zone = range []string{"a\n", " a", "\xff", strings.Repeat("a", gossip.MaxName+1)} {
			if _, err := gossip.New(cfg); !errors.Is(err, gossip.ErrConfig) || !strings.Contains(err.Error(), "Zone") {
				t.Errorf("New with Zone %q: %v, want ErrConfig about Zone", cfg.Zone, err)
			}
		}
	})
}

func TestZoneInDescriptor(t *testing.T) {
	for _, tc := range []struct {
		name      string
		config    string
		set       *gossip.NodeDescriptor // nil for the default descriptor
		conflicts bool
		tiers     string
		zone      string
	}{
		{name: "no zone"},
		{name: "default descriptor", config: "a", tiers: "zone=a", zone: "a"},
		{name: "no locality", config: "a", set: &gossip.NodeDescriptor{Meta: []byte("m")}, tiers: "zone=a", zone: "a"},
		{name: "other tiers", config: "a", set: located("rack=7"), tiers: "zone=a rack=7", zone: "a"},
		{name: "same zone", config: "a", set: located("zone=a", "rack=7"), tiers: "zone=a rack=7", zone: "a"},
		{name: "same path", config: "eu/a", set: located("region=eu", "zone=a"), tiers: "region=eu zone=a", zone: "eu/a"},
		{name: "locality only", set: located("region=eu", "zone=a"), tiers: "region=eu zone=a", zone: "eu/a"},
		{name: "unprintable", set: located("zone=a\x1b"), tiers: "zone=a\x1b"},
		{name: "other zone", config: "a", set: located("zone=b"), conflicts: true, tiers: "zone=a", zone: "a"},
		{name: "other path", config: "a", set: located("region=eu", "zone=a"), conflicts: true, tiers: "zone=a", zone: "a"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				g, peer := startInZone(t, net, 1, tc.config), start(t, config(net, 2))
				pass(time.Second)
				if tc.set != nil {
					before := len(tc.set.GetLocality().GetTiers())
					if err := g.SetNodeDescriptor(tc.set); errors.Is(err, gossip.ErrConfig) != tc.conflicts {
						t.Errorf("SetNodeDescriptor: %v, want ErrConfig: %v", err, tc.conflicts)
					}
					if len(tc.set.GetLocality().GetTiers()) != before {
						t.Error("SetNodeDescriptor modified its argument")
					}
					pass(time.Second)
				}
				desc, err := peer.GetNodeDescriptor(1)
				if err != nil {
					t.Fatal(err)
				}
				var tiers []string
				for _, tier := range desc.GetLocality().GetTiers() {
					tiers = append(tiers, tier.Key+"="+tier.Value)
				}
				if got := strings.Join(tiers, " "); got != tc.tiers {
					t.Errorf("the published tiers are %q, want %q", got, tc.tiers)
				}
				if own, seen := g.Status().Zone, peer.Status().Links[0].Zone; own != tc.zone || seen != tc.zone {
					t.Errorf("Status.Zone = %q and the peer's LinkStatus.Zone = %q, want %q", own, seen, tc.zone)
				}
			})
		})
	}
}

// TestBytesSentByZone follows one link while its ends get and change their zones. In each phase, all bytes that the
// link carries must be added to one counter.
func TestBytesSentByZone(t *testing.T) {
	const same, other, unknown = 0, 1, 2
	bubble(t, func(t *testing.T, _ *gossiptest.Network) {
		net := gossiptest.NewNetwork(nil, nil) // without latency, no frame is in flight when the counters are read
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		counters := func() [3]uint64 {
			s := a.Stats()
			if sum := s.BytesSentSameZone + s.BytesSentOtherZone + s.BytesSentUnknownZone; sum != b.Stats().BytesReceived {
				t.Errorf("the counters add up to %d, but the peer received %d bytes", sum, b.Stats().BytesReceived)
			}
			return [3]uint64{s.BytesSentSameZone, s.BytesSentOtherZone, s.BytesSentUnknownZone}
		}
		for i, phase := range []struct {
			g    *gossip.Gossip
			zone string
			want int
		}{{b, "x", unknown}, {a, "x", same}, {b, "y", other}, {a, "y", same}, {b, "", unknown}} {
			if err := phase.g.SetNodeDescriptor(located("zone=" + phase.zone)); err != nil {
				t.Fatal(err)
			}
			pass(1250 * time.Millisecond)
			want, received := counters(), b.Stats().BytesReceived
			mustAdd(t, a, "k", strings.Repeat("v", 1000+i))
			pass(250 * time.Millisecond)
			received = b.Stats().BytesReceived - received
			want[phase.want] += received
			if got := counters(); got != want || received < 1000 {
				t.Errorf("phase %d: after %d bytes, the counters are %v, want %v", i, received, got, want)
			}
		}
	})
}

// TestLinkToKnownMemberHasZone checks the links that open after the peer's descriptor has arrived through another
// node, as well as those that open before.
func TestLinkToKnownMemberHasZone(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		zones := []string{"a", "b", "a", "", "b"}
		var nodes []*gossip.Gossip
		for i, zone := range zones {
			nodes = append(nodes, startInZone(t, net, gossip.NodeID(i+1), zone))
		}
		pass(30 * time.Second)
		links := 0
		for _, g := range nodes {
			for _, k := range slices.DeleteFunc(g.Status().Links, func(k gossip.LinkStatus) bool { return !k.Admitted }) {
				links++
				if want := zones[k.Peer.NodeID-1]; k.Zone != want {
					t.Errorf("node %d: the link to %v has zone %q, want %q", g.GetNodeID(), k.Peer, k.Zone, want)
				}
			}
		}
		if tree := 2 * (len(zones) - 1); links <= tree {
			t.Errorf("the nodes list %d links, want more than the %d through which they joined", links, tree)
		}
	})
}
