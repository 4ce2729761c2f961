package memberlist_test

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/memberlist"
	"github.com/grapevine-go/grapevine/gossiptest"
)

func key(b byte) []byte { return bytes.Repeat([]byte{b}, 32) }

// isVisible reports whether a broadcast of the first member crosses the network in plaintext.
func (c *cluster) isVisible(msg string) bool {
	var isSeen atomic.Bool
	defer c.s.Rule(func(p *gossiptest.Packet) (v gossiptest.Verdict) {
		if bytes.Contains(p.Frame, []byte(msg)) {
			isSeen.Store(true)
		}
		return v
	})()
	c.wantDelivered(5*time.Second, c.App(0).broadcast(msg))
	return isSeen.Load()
}

// memberlist turns on encryption in three rolling restarts. The bridges must stay linked throughout.
func TestStagedEncryption(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bbb", func(m *member) {
			if run := m.host.Run(); run > 1 {
				m.conf.SecretKey, m.conf.GossipVerifyOutgoing, m.conf.GossipVerifyIncoming = key(1), run > 2, run > 3
			}
		})
		if !c.isVisible("no secret") {
			s.Fatal("the test cannot see plaintext")
		}
		for i := range 3 * c.Len() {
			c.Crash(i % c.Len())
			c.Start(i % c.Len())
			s.RunFor(10 * time.Second)
			c.settle(time.Minute)
		}
		if c.isVisible("top secret") {
			s.Error("a broadcast was sent in plaintext")
		}
	})
}

func TestRemovedKeyShutsMemberOut(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bbb", func(m *member) { m.conf.SecretKey = key(1) })
		for i := range 2 {
			ring := c.App(i).conf.Keyring
			if err := errors.Join(ring.AddKey(key(2)), ring.UseKey(key(2)), ring.RemoveKey(key(1))); err != nil {
				s.Fatal(err)
			}
		}
		s.RunFor(time.Second)
		msg := c.App(0).broadcast("top secret")
		s.RunFor(30 * time.Second)
		if c.App(1).copies(msg) == 0 || c.App(2).copies(msg) != 0 {
			s.Errorf("the members with the new and the old key got %d and %d copies", c.App(1).copies(msg), c.App(2).copies(msg))
		}
		c.Crash(2)
		c.settle(time.Minute)
	})
}

func TestFirstKeyAfterStart(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bb", func(m *member) { m.conf.Keyring = new(memberlist.Keyring) })
		for _, m := range c.running() {
			if err := m.conf.Keyring.AddKey(key(1)); err != nil {
				s.Fatal(err)
			}
		}
		if c.isVisible("top secret") {
			s.Error("a broadcast was sent in plaintext")
		}
		s.RunFor(10 * time.Second)
		c.App(1).wantLogged("runs only memberlist")
		c.App(1).wantLogged("has received its first key")
		c.settle(time.Minute)
		if c.isVisible("another secret") {
			s.Error("the next node has sent a broadcast in plaintext")
		}
	})
}
