package gossiptest

import (
	"cmp"
	"slices"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// An aimer holds the faults that begin during an operation of the test instead of at a fixed time; see fault.Aim. It
// stays empty in a replay, whose schedule already contains those faults with their times. Sim.mu guards it.
type aimer struct {
	waiting []waitingAim // ordered by From
	current *shot        // the shot whose operation has just begun and has not blocked yet, or nil
	quiets  int          // number of times that Quiet has discarded the aims
}

// A waitingAim is an aim, with the call of Chaos that has drawn it.
type waitingAim struct {
	fault.Aim
	period *chaosPeriod
}

// A shot is a waiting fault (a fault.Aim) that has been assigned to one operation of the test. It records which host
// serves the operation, so that the fault can be scheduled on that host when the operation begins or succeeds.
type shot struct {
	aim    waitingAim
	host   int // the first host whose application the operation used, or -1
	quiets int // the value of aimer.quiets when the operation began
}

func (a *aimer) add(aim waitingAim) {
	a.waiting = append(a.waiting, aim)
	slices.SortStableFunc(a.waiting, func(x, y waitingAim) int { return cmp.Compare(x.From, y.From) })
}

// touch records that the test is using the application on the given host.
func (a *aimer) touch(host int) {
	if a.current != nil && a.current.host < 0 {
		a.current.host = host
	}
}

// expose calls operation, which reports whether it succeeded, and schedules a waiting fault for it if one is due.
// The fault is timed from the start of the operation, or from its successful return if Aim.OnReturn is set.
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

// takeAim assigns the earliest waiting fault to the operation that is beginning. It returns nil if no fault is due, or
// if an enclosing operation, such as History.Do around Cluster.Ask, has just been assigned one.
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

// strike schedules the fault of t on the host that served the operation. If the operation used no application, the
// run's random seed chooses the host. The fault is discarded if it would end too late, or if Quiet has returned since
// the operation began.
func (s *Sim) strike(t *shot) {
	now, hosts := s.Now(), s.world.Len()
	s.mu.Lock()
	if t.host < 0 {
		draw := simnet.Hash(s.seed, saltFaults, uint64(t.aim.From), uint64(now))
		t.host = int(draw % uint64(hosts))
		if left := s.remainingHosts(); len(left) > 0 {
			t.host = left[draw%uint64(len(left))]
		}
	}
	f, ok := t.aim.Strike(now, t.host)
	if len(f.Nodes) > 1 { // the aim is for all hosts, which now include the added ones
		f.Nodes = slices.Clone(t.aim.period.hosts)
	}
	if ok = ok && t.quiets == s.aims.quiets; ok {
		s.schedule = append(s.schedule, f)
	}
	s.mu.Unlock()
	if ok {
		s.world.Schedule(f, faultHandler{s})
	}
}
