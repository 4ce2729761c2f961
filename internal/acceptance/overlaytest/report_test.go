//go:build seeded

package overlaytest

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// A seat may be taken once.
type seat struct {
	mu     sync.Mutex
	owners int
}

func (*seat) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func newSeat(*gossiptest.Host) *seat { return new(seat) }

// take takes the seat if it is free. If gap is set, it releases the lock between the check and the update.
func (s *seat) take(gap bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	free := s.owners == 0
	if gap {
		s.mu.Unlock()
		s.mu.Lock()
	}
	if free {
		s.owners++
	}
}

func TestInterleaveFindsALockGap(t *testing.T) {
	type cluster = *gossiptest.Cluster[*seat]
	ask := func(c cluster, gap bool) (any, error) {
		return c.Ask(0, func(a *seat) (any, error) { a.take(gap); return nil, nil })
	}
	for name, call := range map[string]func(*gossiptest.Sim, cluster, bool){
		"App": func(_ *gossiptest.Sim, c cluster, gap bool) { c.App(0).take(gap) },
		"Ask": func(_ *gossiptest.Sim, c cluster, gap bool) { ask(c, gap) },
		"History": func(s *gossiptest.Sim, c cluster, gap bool) {
			gossiptest.NewHistory(s).Do(0, "take", func() (any, error) { return ask(c, gap) })
		},
	} {
		for _, gap := range []bool{false, true} {
			report := gossiptest.Failure(t, 100, func(s *gossiptest.Sim) {
				s.Strict()
				c := gossiptest.NewCluster(s, 1, newSeat)
				for range 4 {
					s.Interleave(time.Second, func() { call(s, c, gap) })
				}
				s.RunFor(2 * time.Second)
				if c.App(0).owners != 1 {
					s.Errorf("the seat has %d owners", c.App(0).owners)
				}
			})
			if gap && !strings.Contains(report, "the seat has") || !gap && report != "" {
				t.Errorf("through %s, with gap = %t, the report is %q", name, gap, report)
			}
		}
	}
}

func TestBackgroundPanicIsReported(t *testing.T) {
	report := gossiptest.Failure(t, 1, func(s *gossiptest.Sim) {
		s.Machines(gossiptest.MachineModel{})
		gossiptest.NewCluster(s, 1, func(*gossiptest.Host) *seat {
			a := new(seat)
			for range 2 { // the second goroutine waits for the lock that the first leaves locked
				go func() {
					defer s.Log("deferred call")
					a.mu.Lock()
					time.Sleep(time.Second)
					panic("damaged log")
				}()
			}
			return a
		})
		s.RunFor(time.Minute)
	})
	for _, want := range []string{"a goroutine of n0 panics: damaged log", "deferred call", "replay: "} {
		if strings.Count(report, want) != 1 || strings.Contains(report, "leaked") {
			t.Errorf("want %q once, and no leak:\n%s", want, report)
		}
	}
}

func TestDifferentRunsWithoutSockets(t *testing.T) {
	t.Setenv("GOSSIPTEST_STRICT", "0")
	for _, tt := range []struct{ machines, strict, wantFailure bool }{
		{wantFailure: true},
		{machines: true},
		{machines: true, strict: true, wantFailure: true},
	} {
		var d time.Duration
		report := gossiptest.Failure(t, 1, func(s *gossiptest.Sim) {
			if tt.machines {
				s.Machines(gossiptest.MachineModel{})
			}
			if tt.strict {
				s.Strict()
			}
			d += time.Second
			s.RunFor(d)
		})
		if strings.Contains(report, "two different runs: step ") != tt.wantFailure {
			t.Errorf("%+v: the report is %q", tt, report)
		}
	}
}

func TestDifferentRunsAreReported(t *testing.T) {
	t.Setenv("GOSSIPTEST_STRICT", "0")
	for _, tt := range []struct{ strict, fails bool }{{}, {strict: true}, {fails: true}} {
		runs := 0
		report := gossiptest.Failure(t, 1, func(s *gossiptest.Sim) {
			if tt.strict {
				s.Strict()
			}
			runs++
			gossiptest.NewCluster(s, 2, newSeat).Ask(0, func(*seat) (any, error) {
				c, err := net.Dial("udp", "n1:9")
				if err != nil {
					s.Fatal(err)
				}
				for range runs {
					c.Write([]byte("x"))
				}
				return nil, c.Close()
			})
			s.RunFor(time.Second)
			if tt.fails {
				s.Fail()
			}
		})
		if want := tt.strict || tt.fails; want && !strings.Contains(report, "two different runs: step ") || !want && report != "" {
			t.Errorf("%+v: the report is %q", tt, report)
		}
	}
}
