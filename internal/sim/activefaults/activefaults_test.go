package activefaults_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/activefaults"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

func TestFaults(t *testing.T) {
	net := simnet.New(simnet.Options{})
	l := activefaults.New(net, activefaults.Effects{Apply: func(fault.Kind, bool) {}})
	for _, f := range (fault.Schedule{
		{Kind: fault.Partition, Nodes: []int{0, 1}},
		{Kind: fault.Partition, Nodes: []int{1, 2}},
		{Kind: fault.Slow, Nodes: []int{1}, Amount: 3},
		{Kind: fault.Slow, Nodes: []int{1, 2}, Amount: 2},
		{Kind: fault.Loss, Amount: 0.1},
	}) {
		l.Add(f)
	}
	flap := l.Add(fault.Fault{Kind: fault.Flap, Nodes: []int{4}, Every: time.Second})
	want := func(when string, parts ...int) {
		t.Helper()
		if got := l.Parts(5); !slices.Equal(got, parts) {
			t.Errorf("%s: parts %v, want %v", when, got, parts)
		}
	}
	want("at first", 0, 0, 0, 0, 0)
	l.Begin(0, 0)
	want("with one", 0, 0, 1, 1, 1)
	l.Begin(1, 0)
	want("with two", 0, 1, 2, 3, 3)
	l.Begin(flap, 2*time.Second)
	want("with three", 0, 1, 2, 3, 4)
	for net.Step(2500 * time.Millisecond) { // the phase changes only once, because the limit is exclusive
	}
	want("with the flap off", 0, 1, 2, 3, 3)
	l.End(0)
	want("with the second", 0, 1, 1, 0, 0)
	l.Begin(2, 0)
	l.Begin(3, 0)
	l.Begin(4, 0)
	for node, most := range []float64{0, 3, 2, 0, 0} {
		if got := l.Most(fault.Slow, node); got != most {
			t.Errorf("node %d is slower by %v, want %v", node, got, most)
		}
	}
	if l.Sum(fault.Slow, 1) != 5 || l.Least(fault.Slow, 1) != 2 || l.Most(fault.Loss, 3) != 0.1 || l.Has(fault.Slow, 0) || !l.Any() {
		t.Error("the combined amounts of the active faults are wrong")
	}
}

func TestOverlappingCrashes(t *testing.T) {
	var got []string
	l := activefaults.New(nil, activefaults.Effects{
		Crash:   func(_ fault.Kind, n int) { got = append(got, fmt.Sprint("crash ", n)) },
		Recover: func(_ fault.Kind, n int, isLast bool) { got = append(got, fmt.Sprint("recover ", n, isLast)) },
	})
	l.Begin(l.Add(fault.Fault{Kind: fault.Crash, Nodes: []int{0, 1}}), 0)
	l.Begin(l.Add(fault.Fault{Kind: fault.Wipe, Nodes: []int{1}}), 0)
	l.End(0)
	l.End(0) // has no effect
	l.End(1)
	want := []string{"crash 0", "crash 1", "crash 1", "recover 0 true", "recover 1 false", "recover 1 true"}
	if !slices.Equal(got, want) {
		t.Errorf("effects %q, want %q", got, want)
	}
}
