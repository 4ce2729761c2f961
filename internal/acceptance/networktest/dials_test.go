package networktest

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// With a low MaxPeers, some node usually remains short of links while all others are full. It stops dialing, and the
// cluster still repairs itself after a failure.
func TestIdleClusterStopsDialing(t *testing.T) {
	type shape struct{ maxPeers, zones, nodes int }
	shapes := []shape{{2, 0, 6}, {2, 2, 7}, {3, 0, 9}}
	for _, tc := range shapes {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			play(t, func(t *gossiptest.Sim, s *site) {
				s.configure = func(id int, c *gossip.Config) {
					c.MaxPeers = tc.maxPeers
					if tc.zones > 0 {
						c.Zone = fmt.Sprint("zone-", id%tc.zones)
					}
				}
				all := s.grow(1, tc.nodes)
				t.RunFor(30 * time.Second)
				before := s.dials()
				t.RunFor(time.Minute)
				// A node that has no link to its ring successor checks on it about twice a minute.
				if dials := s.dials() - before; dials > 6 {
					t.Errorf("the idle cluster made %d dials in a minute, want at most 6", dials)
				}
				s.kill(all[len(all)-1])
				within(t, 30*time.Second, "the failure is detected", func() error { return living(s.running()...) })
				all[0].put(t, "key", "value")
				within(t, 30*time.Second, "a write spreads", func() error { return have("key", "value", s.running()...) })
			})
		})
	}
}
