package gossiptest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// wantVerdict checks that body fails with a report that contains want, unless it opts out. If want is empty, body must pass.
func wantVerdict(t *testing.T, want string, body func(*Sim)) {
	t.Helper()
	t.Setenv("GOSSIPTEST_CHECK", "none")
	t.Setenv("GOSSIPTEST_RUNS", "")
	if got := Failure(t, 2, body); !strings.Contains(got, want) || (got == "") != (want == "") {
		t.Errorf("the report is %q, want %q", got, want)
	}
	if want == "" || testing.Short() && !strings.HasSuffix(t.Name(), "/after_the_end") {
		return
	}
	if got := Failure(t, 1, func(s *Sim) { body(s); s.AllowNoEffect() }); got != "" {
		t.Errorf("after AllowNoEffect, the report is %q, want none", got)
	}
}

type ticker struct{ *Sim }

func (k ticker) tick() { k.At(k.Now()+20*time.Second, k.tick) }

// callAfter passes the same code to At for every f, which it would not if it were inlined.
//
//go:noinline
func callAfter(s *Sim, d time.Duration, f func()) {
	s.At(s.Now()+d, func() {
		s.Log("due")
		f()
	})
}

func TestFunctionThatNeverRuns(t *testing.T) {
	const late = "a function passed to At did not run in any of 2 runs"
	nothing := func() {}
	later := func(s *Sim, d time.Duration) { s.At(d, func() { s.Log("checked") }) }
	for name, tt := range map[string]struct {
		schedule func(s *Sim)
		want     string
	}{
		"after the end": {func(s *Sim) { s.At(time.Minute, nothing) }, "it was due at 1m0s, but the test returned at 30s"},
		"Interleave":    {func(s *Sim) { s.Interleave(time.Minute, nothing) }, late},
		"nested":        {func(s *Sim) { s.At(time.Second, func() { s.At(time.Minute, nothing) }) }, late},
		"second call of a helper": {func(s *Sim) {
			later(s, time.Second)
			later(s, time.Minute)
		}, late},
		"nested calls of a helper": {func(s *Sim) {
			callAfter(s, time.Second, func() {
				callAfter(s, time.Hour, nothing)
			})
		}, late},
		"repeating through a helper": {func(s *Sim) {
			var tick func()
			tick = func() { callAfter(s, 20*time.Second, tick) }
			tick()
		}, ""},
		"at the end": {func(s *Sim) { s.At(30*time.Second, nothing) }, ""},
		"in one run": {func(s *Sim) { s.At(time.Duration(s.Seed()%2)*time.Minute, nothing) }, ""},
		"repeating":  {func(s *Sim) { ticker{s}.tick() }, ""},
		"part of a loop": {func(s *Sim) {
			for i := range 3 {
				s.At(time.Duration(i)*time.Minute, nothing)
			}
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			wantVerdict(t, tt.want, func(s *Sim) {
				tt.schedule(s)
				s.RunFor(30 * time.Second)
			})
		})
	}

	body := func(s *Sim) { s.At(time.Second, nothing) }
	if got := Failure(t, 1, body); !strings.HasPrefix(got, "sim_effects_test.go:") {
		t.Errorf("the report is %q, want the place of the call", got)
	}
	t.Setenv("GOSSIPTEST_SEED", "1")
	if got := Failure(t, 1, body); got != "" {
		t.Errorf("the replay of one seed fails: %s", got)
	}
}

type nodeCluster = *Cluster[*gossip.Gossip]

// withNodes returns a test that calls f with three nodes, which have the stores of their hosts.
func withNodes(f func(*Sim, nodeCluster)) func(*Sim) {
	return func(s *Sim) {
		f(s, NewCluster(s, 3, func(h *Host) *gossip.Gossip {
			cfg := h.Config()
			cfg.Store = h.Store()
			g, err := gossip.New(cfg)
			if err != nil {
				s.Fatal(err)
			}
			return g
		}))
	}
}

func TestFaultsWithoutEffect(t *testing.T) {
	const tick = 10 * time.Millisecond
	on := func(k fault.Kind, hosts ...int) fault.Fault {
		return fault.Fault{Kind: k, At: tick, For: tick, Nodes: hosts}
	}
	crash := func(i int) func(*Sim, nodeCluster) { return func(_ *Sim, c nodeCluster) { c.Crash(i) } }
	for name, tt := range map[string]struct {
		faults []fault.Fault
		steps  func(*Sim, nodeCluster) // may be nil
		want   string
	}{
		"after the end":           {faults: []fault.Fault{crashOf(0, time.Minute)}, want: "before 1 of its 1 faults"},
		"no duration":             {faults: []fault.Fault{{Kind: fault.Partition, Nodes: []int{0}}}, want: "set Fault.For"},
		"no amount":               {faults: []fault.Fault{on(fault.Loss), on(fault.StoreSlow, 0)}, want: "set Fault.Amount"},
		"one side":                {faults: []fault.Fault{on(fault.Partition, 0, 1, 2)}, want: "only one side"},
		"other side is down":      {faults: []fault.Fault{on(fault.Partition, 0, 1)}, steps: crash(2), want: "its other side"},
		"receiver is down":        {faults: []fault.Fault{{Kind: fault.OneWay, At: tick, For: tick, Nodes: []int{0}, To: []int{2}}}, steps: crash(2), want: "its other side"},
		"crash of a crashed host": {faults: []fault.Fault{on(fault.Crash, 2)}, steps: crash(2), want: "was up when it began"},
		"pause of a crashed host": {faults: []fault.Fault{on(fault.Pause, 2)}, steps: crash(2), want: "was up while it lasted"},
		"lost writes, no crash":   {faults: []fault.Fault{on(fault.StoreLost)}, want: "only on a crash"},
		"wipe of a removed host": {faults: []fault.Fault{on(fault.Wipe, 2)}, want: "was up when it began", steps: func(_ *Sim, c nodeCluster) {
			c.Crash(2)
			_ = c.Remove(2) // reports that the host was down
		}},
		"host is added too late": {faults: []fault.Fault{on(fault.Crash, 3), on(fault.Firewall, 3)}, want: "none of its hosts was up",
			steps: func(s *Sim, c nodeCluster) { s.At(3*tick, func() { c.Add() }) }},

		"one among others":       {faults: []fault.Fault{on(fault.Loss), on(fault.Partition, 0), crashOf(0, time.Minute)}},
		"wipe of a crashed host": {faults: []fault.Fault{on(fault.Wipe, 2)}, steps: crash(2)},
		"lost writes and a crash": {faults: []fault.Fault{on(fault.StoreLost)},
			steps: func(s *Sim, c nodeCluster) { s.At(tick*3/2, func() { c.Crash(0) }) }},
		"host is added meanwhile": {faults: []fault.Fault{on(fault.Firewall, 3)},
			steps: func(s *Sim, c nodeCluster) { s.At(tick*3/2, func() { c.Add() }) }},
		"in one run": {faults: []fault.Fault{on(fault.Crash, 0)}, steps: func(s *Sim, c nodeCluster) { c.Crash(int(s.Seed() % 2)) }},
		"in a cleanup": {faults: []fault.Fault{crashOf(0, 5*tick)},
			steps: func(s *Sim, _ nodeCluster) { s.Cleanup(func() { s.RunFor(2 * tick) }) }},
	} {
		t.Run(name, func(t *testing.T) {
			wantVerdict(t, tt.want, withNodes(func(s *Sim, c nodeCluster) {
				s.Faults(tt.faults...)
				if tt.steps != nil {
					tt.steps(s, c)
				}
				s.RunFor(4 * tick)
			}))
		})
	}
	t.Run("no time passes", func(t *testing.T) {
		wantVerdict(t, "before 1 of its 1 faults", withNodes(func(s *Sim, _ nodeCluster) { s.Faults(crashOf(0, s.Now())) }))
	})
	t.Run("Chaos without RunFor", func(t *testing.T) {
		wantVerdict(t, "no fault had an effect in any of 2 runs", withNodes(func(s *Sim, _ nodeCluster) { s.Chaos(fault.Chaos{}) }))
	})
	// The control row of a table has no faults, and a random plan may draw none for the only seed that runs.
	t.Run("empty list", func(t *testing.T) {
		wantVerdict(t, "", func(s *Sim) { s.Faults() })
	})
	t.Run("no store", func(t *testing.T) {
		wantVerdict(t, "never used Host.Store", func(s *Sim) {
			NewCluster(s, 1, newIdle)
			s.Faults(on(fault.StoreError))
			s.Quiet()
		})
	})
}

// Each kind of fault either affects a host that is added while it lasts, or gets a warning.
func TestFaultThatMissesAnAddedHost(t *testing.T) {
	for kind, misses := range map[fault.Kind]bool{
		fault.Crash: true, fault.Wipe: true, fault.Silence: true, fault.PowerLoss: true, fault.Partition: false, fault.Firewall: false,
	} {
		for _, added := range []time.Duration{0, 2 * time.Second, 4 * time.Second} {
			o := attempts(t, 1, func(s *Sim) {
				c := NewCluster(s, 2, newIdle)
				s.Faults(fault.Fault{Kind: kind, At: time.Second, For: 2 * time.Second, Nodes: []int{1, 2}})
				s.RunFor(added)
				c.Add()
				s.Quiet()
			})[0]
			got := strings.Contains(fmt.Sprint(o.coverage.warnings()), "missed an added host n2 did not exist yet")
			if want := added > 3*time.Second || added > time.Second && misses; got != want {
				t.Errorf("%v from 1s to 3s, and a host added at %v: warning = %t, want %t", kind, added, got, want)
			}
		}
	}
}
