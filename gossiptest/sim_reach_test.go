package gossiptest

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
)

// warningsOf runs body with two idle hosts, and counts the warnings and those among them that Strict enforces.
func warningsOf(t *testing.T, body func(s *Sim, h *Host, powerOff func(int))) (all, binding int) {
	o := newRunner(t, readSettings(t, 1), func(s *Sim) {
		c := NewCluster(s, 2, newIdle)
		body(s, c.Host(0), c.PowerOff)
		s.RunFor(time.Minute)
	}).run(attempt{seed: 1})
	if o.failed() {
		t.Fatal(o.failures)
	}
	for _, w := range o.coverage.warnings() {
		all++
		if !w.advisory {
			binding++
		}
	}
	return all, binding
}

func TestUnreachedFaults(t *testing.T) {
	for kind, use := range map[fault.Kind]func(h *Host){
		fault.Pause:         func(h *Host) { h.Clock().AfterFunc(time.Second, func() {}) },
		fault.Clock:         func(h *Host) { h.Clock().Now() },
		fault.Drift:         func(h *Host) { h.Clock().Now() },
		fault.StoreSlow:     func(h *Host) { h.Store().Get(h.Sim().Context(), "k") },
		fault.ResolverError: func(h *Host) { h.Resolver().Resolve(h.Sim().Context()) },
		fault.Partition:     func(h *Host) { h.Transport().Dial(h.Sim().Context(), h.Transport().Addr()) },
	} {
		for _, tt := range []struct {
			used   bool
			target int
			warns  bool
		}{{false, 0, true}, {true, 0, false}, {true, 1, kind != fault.Partition}} {
			t.Run(fmt.Sprint(kind, tt), func(t *testing.T) {
				all, binding := warningsOf(t, func(s *Sim, h *Host, _ func(int)) {
					s.Faults(fault.Fault{Kind: kind, At: time.Second, For: time.Second, Nodes: []int{tt.target}})
					if tt.used {
						use(h)
					}
				})
				if (all > 0) != tt.warns || binding > 0 {
					t.Errorf("%d warnings, of which %d fail under Strict; want a warning: %t, and no failure", all, binding, tt.warns)
				}
			})
		}
	}
}

func TestUnreachedChaos(t *testing.T) {
	for want, c := range []fault.Chaos{{}, {Kinds: []fault.Kind{fault.StoreError, fault.Crash}}} {
		if all, binding := warningsOf(t, func(s *Sim, _ *Host, _ func(int)) { s.Chaos(c) }); all != want || binding > 0 {
			t.Errorf("kinds %v: %d warnings, of which %d fail under Strict; want %d and 0", c.Kinds, all, binding, want)
		}
	}
}

func TestUnreachedPowerLoss(t *testing.T) {
	for name, body := range map[string]func(*Sim, *Host, func(int)){
		"fault":    func(s *Sim, _ *Host, _ func(int)) { s.Faults(fault.Fault{Kind: fault.PowerLoss, Nodes: []int{0}}) },
		"PowerOff": func(_ *Sim, _ *Host, powerOff func(int)) { powerOff(0) },
	} {
		withFiles := func(s *Sim, h *Host, powerOff func(int)) {
			h.Dir()
			body(s, h, powerOff)
		}
		if _, binding := warningsOf(t, withFiles); (binding == 0) != seeded.Enabled() {
			t.Errorf("%s: %d warnings, want one only without the overlay", name, binding)
		}
	}
}
