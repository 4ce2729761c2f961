package search_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/measure"
	"github.com/grapevine-go/grapevine/internal/sim/search"
	"github.com/grapevine-go/grapevine/internal/sim/tracetest"
)

// recordedRuns returns the simulations whose traces are recorded.
func recordedRuns() (runs []tracetest.Run) {
	add := func(name string, seed uint64, run func() error) {
		runs = append(runs, tracetest.Run{Name: fmt.Sprintf("%s-seed-%d", name, seed), Do: func(t *testing.T) {
			if err := run(); err != nil {
				t.Error(err)
			}
		}})
	}
	const n = 24
	for i, o := range []measure.Options{
		{Nodes: 2}, {Nodes: 5}, {Nodes: n}, {Nodes: 2 * n},
		{Nodes: n, Placed: true}, {Nodes: 2 * n, Placed: true, MaxPeers: 6},
		{Nodes: n, Cold: true}, {Nodes: 2 * n, Cold: true, Kill: 2}, {Nodes: n, Cold: true, Dial: 2},
		{Nodes: n, Kill: 5}, {Nodes: n, Kill: 2, Silent: true}, {Nodes: n, Kill: 2, Restart: true},
		{Nodes: n, Join: 2}, {Nodes: n, Sponsor: "known", Updates: 4}, {Nodes: n, Sponsor: "dead", Updates: 4},
		{Nodes: n, Loss: 0.05}, {Nodes: n, Loss: 0.05, Datagram: true}, {Nodes: n, Loss: 0.05, Eager: 2},
		{Nodes: n, Churn: 0.05, Virtual: 5 * time.Second}, {Nodes: n, Rate: 1, Virtual: 3 * time.Second},
		{Nodes: n, Partition: 10 * time.Second}, {Nodes: 10, Partition: time.Hour},
		{Nodes: n, Zones: 3}, {Nodes: 8, Skew: time.Hour}, {Nodes: n, Jitter: 0.5, MaxPeers: 4},
	} {
		o.Seed = 1 + uint64(i%2)
		add(fmt.Sprint("measure-", i), o.Seed, func() error {
			_, err := measure.Run(o)
			return err
		})
	}
	schedules := func(name string, seeds uint64, draw func(uint64) search.Schedule) {
		for seed := uint64(1); seed <= seeds; seed++ {
			add(name, seed, func() error {
				_, err := search.Run(draw(seed))
				return err
			})
		}
	}
	schedules("schedule", 40, search.Draw)
	schedules("outage", 12, search.Outage)
	schedules("handover", 2, search.Handover)
	schedules("overload", 2, overloaded)
	for seed := uint64(1); seed <= 10; seed++ {
		add("meeting", seed, func() error {
			_, err := search.Meet(seed)
			return err
		})
	}
	return runs
}

// TestTracesAreRecorded checks that simulations of every kind take exactly the
// recorded steps. Package tracetest explains how to locate a difference and how
// to record the traces again.
func TestTracesAreRecorded(t *testing.T) {
	every := everyTrace
	if testing.Short() {
		every = max(every, 64)
	}
	tracetest.Check(t, "testdata/traces.txt", recordedRuns(), every)
}
