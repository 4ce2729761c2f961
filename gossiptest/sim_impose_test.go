package gossiptest_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// An idleProgram does nothing, so that a test can use its host.
type idleProgram struct{}

func (idleProgram) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func newIdlePrograms(s *gossiptest.Sim, n int) *gossiptest.Cluster[idleProgram] {
	return gossiptest.NewCluster(s, n, func(*gossiptest.Host) idleProgram { return idleProgram{} })
}

func TestImposedFaultLastsUntilItsEnd(t *testing.T) {
	const year = 365 * 24 * time.Hour
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newIdlePrograms(s, 1)
		end := s.Impose(fault.Fault{Kind: fault.StoreError, Nodes: []int{1}})
		s.Impose(fault.Fault{Kind: fault.Clock, Nodes: []int{1}, Amount: year.Seconds()})
		c.Add()
		c.Crash(1)
		c.Start(1)
		s.RunFor(time.Hour)
		s.Quiet() // does not wait for imposed faults
		put := func(i int) error { return c.Host(i).Store().Put(s.Context(), "k", nil) }
		if healthy, broken := put(0), put(1); healthy != nil || broken == nil {
			s.Errorf("during the fault, the stores return %v and %v, want an error from the second only", healthy, broken)
		}
		if got := c.Host(1).Clock().Now().Sub(c.Host(0).Clock().Now()); got != year {
			s.Errorf("the clock is ahead by %v, want %v", got, year)
		}
		end()
		end()
		if err := put(1); err != nil {
			s.Errorf("after the fault, Put = %v", err)
		}
	})
}

func TestImposeRefusesOtherFaults(t *testing.T) {
	for want, f := range map[string]fault.Fault{
		"call Cluster.Crash":                     {Kind: fault.Crash, Nodes: []int{0}},
		"call Sim.Faults":                        {Kind: fault.Firewall, Nodes: []int{0}, For: time.Second},
		fault.Flap.String() + " repeats":         {Kind: fault.Flap, Nodes: []int{0}, Every: time.Second},
		fault.ResolverFlap.String() + " repeats": {Kind: fault.ResolverFlap},
		"never created a host":                   {Kind: fault.Firewall, Nodes: []int{2}},
		"no nodes":                               {Kind: fault.Firewall},
	} {
		report := gossiptest.Failure(t, 1, func(s *gossiptest.Sim) {
			newIdlePrograms(s, 2)
			s.Impose(f)
		})
		if !strings.Contains(report, want) {
			t.Errorf("the report of Impose(%v) is %q, want %q in it", f, report, want)
		}
	}
}
