package gossip_test

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// TestUpdateThroughSkipGoneKeepsTheValue adds 1 to a stock of 100 whose writer is gone, or seems to be.
func TestUpdateThroughSkipGoneKeepsTheValue(t *testing.T) {
	stock := gossip.NewKey("stock", gossip.JSON[int](), nil)
	cutOff := func(s *gossiptest.Sim, _ patternSim) {
		s.Faults(fault.Fault{Kind: fault.Partition, At: s.Now(), For: 2 * time.Minute, Nodes: []int{0}})
	}
	for _, tt := range []struct {
		name                        string
		lose                        func(*gossiptest.Sim, patternSim)
		isAnnounced, keepWhenCutOff bool
	}{
		{name: "stopped", lose: func(_ *gossiptest.Sim, p patternSim) { p.must(p.Stop(1)) }},
		{name: "crashed", lose: func(_ *gossiptest.Sim, p patternSim) { p.Crash(1) }},
		{name: "restarted", lose: func(_ *gossiptest.Sim, p patternSim) { p.Crash(1); p.Start(1) }},
		{name: "cut off", lose: cutOff},
		{name: "announced and kept", lose: cutOff, isAnnounced: true, keepWhenCutOff: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				p := newPatternSim(s, 2, nil)
				view, err := stock.View(p.App(0), &gossip.ViewOptions[int]{SkipGone: true, KeepWhenCutOff: tt.keepWhenCutOff})
				p.must(err)
				if tt.isAnnounced {
					_, err = stock.For("tea").Announce(s.Context(), p.App(1), 100)
				} else {
					err = stock.For("tea").Put(s.Context(), p.App(1), 100, nil)
				}
				p.must(err)
				s.RunFor(time.Second)
				tt.lose(s, p)
				s.RunFor(time.Minute)
				if _, isShown := view.Get("tea"); isShown != tt.keepWhenCutOff {
					s.Fatalf("before the update, the view has the entry: %t, want %t", isShown, tt.keepWhenCutOff)
				}

				p.must(view.Update(s.Context(), "tea", func(n int, found bool) (int, error) {
					if !found {
						return 1, nil
					}
					return n + 1, nil
				}))
				if got, _ := view.Get("tea"); got != 101 {
					s.Errorf("the stock is %d, want 101", got)
				}
			})
		})
	}
}
