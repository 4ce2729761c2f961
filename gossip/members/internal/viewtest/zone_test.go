package viewtest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
)

func TestZone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := gossiptest.NewNode(t, &gossiptest.NodeOptions{Configure: func(c *gossip.Config) { c.Zone = "west" }})
		b := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: a.Network})
		view, err := members.New(a.Gossip, nil)
		if err != nil {
			t.Fatal(err)
		}
		gossiptest.Start(t, view)
		for _, tc := range []struct{ tier, want string }{{"a", "eu/a"}, {"a\nb", ""}, {"b", "eu/b"}, {"", ""}} {
			tiers := []*gossippb.Tier{{Key: "region", Value: "eu"}, {Key: "zone", Value: tc.tier}}
			if err := b.SetNodeDescriptor(&gossip.NodeDescriptor{Locality: &gossippb.Locality{Tiers: tiers}}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			if m := view.Members(); len(m) != 2 || m[0].Zone != "west" || m[1].Zone != tc.want {
				t.Errorf("with the tier %q, the members are %#v, want the zones west and %q", tc.tier, m, tc.want)
			}
		}
	})
}
