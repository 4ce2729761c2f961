package gossip_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestLimitOfInfosIsNear has a node hold more and more infos. At four fifths of its limit it says once who
// has written the most, and again only after there was room.
func TestLimitOfInfosIsNear(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		const limit = 100
		cfg := config(net, 1)
		cfg.Limits.Infos = limit
		var log logBuffer
		cfg.Logger = log.logger()
		g, h := start(t, cfg), start(t, config(net, 2))
		pass(time.Second)
		written := 0
		fill := func(infos int) {
			t.Helper()
			for range infos - g.Status().Infos {
				mustAdd(t, h, fmt.Sprint("k", written), "v")
				written++
			}
			pass(time.Second)
		}
		const text = "entry count is approaching Limits.Infos"
		for _, tt := range []struct{ infos, want int }{{79, 0}, {80, 1}, {95, 1}} {
			fill(tt.infos)
			if n := strings.Count(log.String(), text); n != tt.want {
				t.Errorf("at %d of %d infos, the log says %d times that there is little room, want %d",
					tt.infos, limit, n, tt.want)
			}
		}
		if want := `writers="node 2: `; !strings.Contains(log.String(), want) {
			t.Errorf("the log does not say %s:\n%s", want, &log)
		}
		if s := g.Status(); s.InfosLimit != limit || s.Deletions != 0 {
			t.Errorf("Status() has a limit of %d and %d deletions, want %d and 0",
				s.InfosLimit, s.Deletions, limit)
		}
		for i := range 60 {
			mustDelete(t, h, fmt.Sprint("k", i))
		}
		pass(time.Second)
		if n := g.Status().Deletions; n < 50 {
			t.Errorf("Status().Deletions = %d, want nearly 60", n)
		}
		fill(80)
		if n := strings.Count(log.String(), text); n != 2 {
			t.Errorf("after there was room, the log has %d such lines, want 2", n)
		}
	})
}

// TestEndedKeysTakeNoRoom writes one key after another, without a lifetime, and ends each. However many there
// were, the next one finds room.
func TestEndedKeysTakeNoRoom(t *testing.T) {
	for _, ends := range []struct {
		name string
		end  func(g *gossip.Gossip, key string) error
	}{
		{"deleted", (*gossip.Gossip).DeleteInfo},
		{"replaced by one with a lifetime", func(g *gossip.Gossip, key string) error {
			return g.AddInfo(key, []byte("ended"), time.Second)
		}},
	} {
		t.Run(ends.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				cfg := config(net, 1)
				cfg.Limits.Infos = 10
				g := start(t, cfg)
				for i := range 100 {
					key := fmt.Sprint("instance:", i)
					mustAdd(t, g, key, "v")
					if err := ends.end(g, key); err != nil {
						t.Fatal(err)
					}
					pass(2 * time.Second)
				}
				if s := g.Stats(); s.InfosRefused != 0 || s.LimitHits != 0 {
					t.Errorf("%d writes were refused, and %d hits of a limit counted, want none", s.InfosRefused, s.LimitHits)
				}
			})
		})
	}
}
