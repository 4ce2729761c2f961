package networktest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// Members suspect each other for a moment and recover. Later, most machines are switched off. The refuted suspicions
// must not keep the survivors from finding the dead. Consul had this fault (consul#5567, consul#21633).
func TestMachinesEndAfterAnEarlierHiccup(t *testing.T) {
	for _, c := range []struct {
		name string
		cut  func(s *site) (heal func())
		time time.Duration
	}{
		{"the switch is down for 8 s", func(s *site) func() { return s.partition(slices.Collect(slices.Chunk(between(1, 24), 1))...) }, 8 * time.Second},
		{"one server reaches only one other for 30 s", func(s *site) func() {
			return s.t.Impose(fault.Fault{Kind: fault.OneWay, Nodes: []int{24}, To: between(2, 23)})
		}, 30 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			play(t, func(t *gossiptest.Sim, s *site) {
				all := s.grow(1, 24)
				heal := c.cut(s)
				t.RunFor(c.time)
				heal()
				if !within(t, time.Minute, "all servers are listed as alive", func() error { return living(all...) }) {
					return
				}
				t.RunFor(10 * time.Second)
				s.kill(all[3:]...)
				within(t, 30*time.Second, "the dead are listed as failed", func() error { return living(all[:3]...) })
			})
		})
	}
}

// suspicions returns the number of suspicions that p has stored.
func (p *server) suspicions() (n int) {
	for range p.Infos("suspect:") {
		n++
	}
	return n
}

// Some servers are alive but cannot be dialed. They may be suspected when they start, and again when a server that
// watched them dies, but they must refute that in time, and the suspicions must stop.
func TestUnreachableServersAreNotReportedAsFailed(t *testing.T) {
	for _, c := range []struct {
		name    string
		noDials func(from, to int) bool
	}{
		{"most are behind NAT", func(_, to int) bool { return to > 5 }},
		{"one can dial only the seeds", func(from, to int) bool { return from == 16 && to > 3 }},
	} {
		t.Run(c.name, func(t *testing.T) {
			play(t, func(t *gossiptest.Sim, s *site) {
				s.dropDials(c.noDials)
				all := s.grow(1, 16)
				s.kill(all[4:7]...)
				rest := s.running()
				within(t, 30*time.Second, "the dead are listed as failed", func() error { return living(rest...) })
				t.RunFor(90 * time.Second)
				// Three failures justify at most three suspicions of each server, besides its first.
				n := all[0].suspicions()
				t.Logf("%d suspicions", n)
				if n > 4*len(rest) {
					t.Errorf("%d suspicions, want at most 4 for each of the %d servers", n, len(rest))
				}
				s.noAlarms()
			})
		})
	}
}

// A path drops large packets, so each link comes up, blocks on the first large frame and times out.
// The servers must dial less and less often, and must recover once the path is repaired.
func TestLinksWithoutProgressBackOff(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.configure = func(_ int, cfg *gossip.Config) { cfg.Resolvers = seeds(1, 2) }
		all := s.grow(1, 2)
		repair := t.Impose(fault.Fault{Kind: fault.MTU, Nodes: []int{1}, Amount: 1000})
		value := strings.Repeat("x", 5000)
		all[0].put(t, "big", value)
		t.RunFor(time.Minute)
		before := s.dials()
		t.RunFor(10 * time.Minute)
		// A round takes at least 15 s instead of 3 s, and each server dials at most twice in it.
		n := s.dials() - before
		t.Logf("%d dials in ten minutes", n)
		if n > 160 {
			t.Errorf("%d dials in ten minutes, want at most 160", n)
		}
		repair()
		within(t, 30*time.Second, "the value arrives", func() error { return have("big", value, all...) })
	})
}
