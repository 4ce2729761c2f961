package networktest

import (
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// Members suspect each other for a moment and recover. Later, most machines are switched off. The refuted suspicions
// must not keep the survivors from finding the dead. Consul had this fault (consul#5567, consul#21633).
func TestMachinesEndAfterAnEarlierHiccup(t *testing.T) {
	for _, c := range []struct {
		name string
		cut  func(from, to *machine) bool
		time time.Duration
	}{
		{"the switch is down for 8 s", func(_, _ *machine) bool { return true }, 8 * time.Second},
		{"one server reaches only one other for 30 s", func(from, to *machine) bool { return from.id == 24 && to.id > 1 }, 30 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			if testing.Short() && c.time != 8*time.Second {
				t.Skip("one case is enough for a short run")
			}
			play(t, func(t *testing.T, s *site) {
				all := s.grow(1, 24)
				s.change(func() { s.cut = c.cut })
				time.Sleep(c.time)
				s.change(func() { s.cut = nil })
				if !within(t, time.Minute, "all servers are listed as alive", func() error { return living(all...) }) {
					return
				}
				time.Sleep(10 * time.Second)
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
	if testing.Short() {
		t.Skip("too slow for a short run")
	}
	for _, c := range []struct {
		name    string
		noDials func(from, to *machine) bool
	}{
		{"most are behind NAT", func(_, to *machine) bool { return to.id > 5 }},
		{"one can dial only the seeds", func(from, to *machine) bool { return from.id == 16 && to.id > 3 }},
	} {
		t.Run(c.name, func(t *testing.T) {
			play(t, func(t *testing.T, s *site) {
				s.noDials = c.noDials
				all := s.grow(1, 16)
				s.kill(all[4:7]...)
				rest := s.running()
				within(t, 30*time.Second, "the dead are listed as failed", func() error { return living(rest...) })
				time.Sleep(90 * time.Second)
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

// A path drops the large packets of one server, so each link comes up, blocks on the first large frame and times out.
// The servers must dial less and less often, and must recover once the path is repaired.
func TestLinksWithoutProgressBackOff(t *testing.T) {
	play(t, func(t *testing.T, s *site) {
		s.configure = func(_ int, cfg *gossip.Config) { cfg.Resolvers = seeds(1, 2) }
		all := s.grow(1, 2)
		s.change(func() {
			s.mtu = func(from, _ *machine) int {
				if from.id == 1 {
					return 1000
				}
				return 0
			}
		})
		value := strings.Repeat("x", 5000)
		all[0].put(t, "big", value)
		time.Sleep(time.Minute)
		before := s.dials()
		time.Sleep(10 * time.Minute)
		// A round takes at least 15 s instead of 3 s, and each server dials at most twice in it.
		n := s.dials() - before
		t.Logf("%d dials in ten minutes", n)
		if n > 160 {
			t.Errorf("%d dials in ten minutes, want at most 160", n)
		}
		s.change(func() { s.mtu = nil })
		within(t, 30*time.Second, "the value arrives", func() error { return have("big", value, all...) })
	})
}
