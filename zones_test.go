package grapevine_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
)

func TestZoneSurvivesSetMeta(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := gossiptest.NewNetwork(nil, nil)
		n := start(t, grapevine.Config{Zone: "west", Transport: net.Listen("a")})
		for _, meta := range []string{"one", "two"} {
			if err := n.SetMeta([]byte(meta)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			m := n.Members()[0]
			if tiers := m.Descriptor().GetLocality().GetTiers(); m.Zone != "west" || string(m.Meta()) != meta || len(tiers) != 1 {
				t.Errorf("after SetMeta(%q): zone %q, metadata %q, tiers %v", meta, m.Zone, m.Meta(), tiers)
			}
		}
	})
}

// TestDialOnlyNeedsNoAddress starts a node with the Listen and Advertise of its hub. The first is in use, and the
// second cannot be advertised, so the node can only start if it ignores both.
func TestDialOnlyNeedsNoAddress(t *testing.T) {
	hub := start(t, grapevine.Config{Name: "hub", Listen: anyPort})
	edge := start(t, grapevine.Config{
		Name: "edge", DialOnly: true, Listen: hub.Addr(), Advertise: "0.0.0.0", Seeds: []string{hub.Addr()},
	})
	if n := len(edge.Members()); n != 2 {
		t.Errorf("the node lists %d members, want 2", n)
	}
	for _, m := range edge.Members() {
		if got, want := m.DialOnly, m.Name == "edge"; got != want {
			t.Errorf("%v: DialOnly = %v, want %v", m, got, want)
		}
	}
}
