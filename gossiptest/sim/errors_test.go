package sim_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
	"github.com/grapevine-go/grapevine/internal/core"
)

// fatal is a core that reports a fatal error after a number of steps.
type fatal struct {
	*core.Core
	steps int // steps left until the error
}

func (f *fatal) Step(now core.Now, in core.Input) *core.Outputs {
	out := f.Core.Step(now, in)
	f.steps--
	if f.steps == 0 {
		out.Fatal = 1
	}
	return out
}

func TestWritesFailAfterError(t *testing.T) {
	s := sim.NewWith(sim.Options{Nodes: 10, Seed: 1}, func(c core.Config) sim.Machine {
		if c.Node == 7 {
			return &fatal{core.New(c), 20}
		}
		return core.New(c)
	})
	s.StartAll(0)
	s.RunFor(second)
	if s.Err() == nil {
		t.Fatal("Err() = nil after a node reported a fatal error")
	}
	for i := range s.Len() {
		if err := s.Add(i, "late", nil, 0); err != s.Err() {
			t.Errorf("Add at n%d = %v, want %v", i, err, s.Err())
		}
	}
}

func TestTimeStopsAfterCallbackPanics(t *testing.T) {
	events := 0
	s := sim.New(sim.Options{Nodes: 40, Seed: 1, OnEvent: func(sim.Event) {
		events++
		if events == 1500 {
			panic("enough")
		}
	}})
	func() {
		defer func() { _ = recover() }()
		s.StartAll(0)
		s.RunFor(second)
	}()
	if s.Err() == nil {
		t.Error("Err() = nil after a callback panicked")
	}
	before := s.Now()
	s.Restart(3)
	s.RunFor(second)
	if s.Now() != before {
		t.Errorf("time advanced from %v to %v after the panic", before, s.Now())
	}
}

func TestPathBetweenUnknownNodesPanics(t *testing.T) {
	s := sim.New(sim.Options{Nodes: 2, Seed: 1})
	for name, limit := range map[string]func(a, b int){
		"SetLinkRate": func(a, b int) { s.SetLinkRate(a, b, 1000) },
		"SetMTU":      func(a, b int) { s.SetMTU(a, b, 1000) },
	} {
		t.Run(name, func(t *testing.T) {
			limit(1, 2)
			defer func() {
				if recover() == nil {
					t.Error("a limit between nodes 2 and 3 in a swarm of 2 did not panic")
				}
			}()
			limit(2, 3)
		})
	}
}
