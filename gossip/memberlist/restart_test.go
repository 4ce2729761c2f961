package memberlist_test

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// Create of memberlist never waits for other members, so a bridge with a store must not wait for those of its previous run.
func TestCreateDoesNotWaitForFormerMembers(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bb", func(m *member) {
			m.conf.SecretKey = []byte("0123456789abcdef") // a bridge with a store needs a key
			m.opts.Configure = func(cfg *grapevine.Config) { cfg.Store = m.host.Store() }
			began := s.Now()
			m.created = func() {
				if took := s.Now() - began; took > 100*time.Millisecond {
					s.Errorf("Create took %v in run %d, want at most 100ms", took, m.host.Run())
				}
			}
		})
		s.RunFor(10 * time.Second)
		c.PowerOff(0)
		c.PowerOff(1)
		c.Start(0)
		s.RunFor(30 * time.Second)
		c.settle(time.Second)
	})
}
