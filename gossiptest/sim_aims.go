package gossiptest

import (
	"cmp"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// An aimer holds the faults that wait for an operation; see fault.Aim. It stays empty in a replay, whose schedule
// already contains the faults that struck in the original run. Sim.mu guards it.
type aimer struct {
	waiting []fault.Aim   // ordered by From
	current *shot         // the shot whose operation has just begun and has not blocked yet, or nil
	quiets  int           // number of times that Quiet has discarded the aims
	end     time.Duration // when the last fault that has struck ends
}

// A shot is an aim that has chosen its operation.
type shot struct {
	aim    fault.Aim
	host   int // the first host whose application the operation used, or -1
	quiets int // the value of aimer.quiets when the operation began
}

func (a *aimer) add(aims ...fault.Aim) {
	a.waiting = append(a.waiting, aims...)
	slices.SortStableFunc(a.waiting, func(x, y fault.Aim) int { return cmp.Compare(x.From, y.From) })
}

// touch records that the test is using the application on the given host.
func (a *aimer) touch(host int) {
	if a.current != nil && a.current.host < 0 {
		a.current.host = host
	}
}

// expose calls operation, which reports whether it succeeded, and lets a waiting aim strike it.
func (s *Sim) expose(operation func() (ok bool)) {
	t := s.takeAim()
	if t == nil {
		operation()
		return
	}
	// This function runs once the operation has blocked or returned, and so has revealed its host.
	s.world.After(0, func() {
		s.mu.Lock()
		s.aims.current = nil
		s.mu.Unlock()
		if !t.aim.OnReturn {
			s.strike(t)
		}
	})
	switch ok := operation(); {
	case !t.aim.OnReturn:
	case ok:
		s.strike(t)
	default: // nothing was acknowledged, so wait for another operation
		s.mu.Lock()
		defer s.mu.Unlock()
		if t.quiets == s.aims.quiets {
			s.aims.add(t.aim)
		}
	}
}

// takeAim assigns the first aim that is due to the operation that is beginning. It returns nil if no aim is due, or
// if an enclosing operation, such as History.Do around Cluster.Ask, has just taken one.
func (s *Sim) takeAim() *shot {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := &s.aims
	if a.current != nil || len(a.waiting) == 0 || a.waiting[0].From > s.Now() {
		return nil
	}
	a.current, a.waiting = &shot{a.waiting[0], -1, a.quiets}, a.waiting[1:]
	return a.current
}

// strike schedules the fault of t. If the operation used no application, the seed chooses the host.
func (s *Sim) strike(t *shot) {
	now, hosts := s.Now(), s.world.Len()
	s.mu.Lock()
	if t.host < 0 {
		t.host = int(simnet.Hash(s.seed, saltFaults, uint64(t.aim.From), uint64(now)) % uint64(hosts))
	}
	f, ok := t.aim.Strike(now, t.host)
	if ok = ok && t.quiets == s.aims.quiets; ok {
		s.schedule = append(s.schedule, f)
		s.aims.end = max(s.aims.end, f.End())
	}
	s.mu.Unlock()
	if ok {
		s.world.Schedule(f, faultHandler{s})
	}
}

// endAims waits for the aimed faults to end, including those that strike meanwhile, and discards the remaining aims.
func (s *Sim) endAims() {
	for {
		s.mu.Lock()
		left := s.aims.end - s.Now()
		if left <= 0 {
			s.aims.waiting = nil
			s.aims.quiets++
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()
		s.RunFor(left)
	}
}
