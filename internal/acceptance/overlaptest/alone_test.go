package overlaptest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// TestCorrectStoreRaisesNoAlarm runs one process at a time on a store that keeps its contract, but is slow, fails, fills up, and
// applies failed writes late. The processes crash, and have new addresses and stepped clocks. None of them may believe that
// another node uses the store, and no confirmed write may be lost.
func TestCorrectStoreRaisesNoAlarm(t *testing.T) {
	t.Parallel()
	inWorlds(t, workload{short: 1, complete: 4, full: 40}.size(), func(w *world) {
		s := newSuccession(w)
		if err := s.play(); err != nil {
			w.Error(err)
		}
		w.Sometimes("a start succeeds", s.starts > 0)
	})
}

// runsPerSeed is the number of processes in a succession.
const runsPerSeed = 16

// A succession is a random series of processes of one node, each of which starts after the last has ended.
type succession struct {
	*world
	r        *rand.Rand
	settings settings
	keys     int // how many keys each process chooses from
	size     int // the limit on the size of a value
	lag      int // the mean number of calls after which a failed write lands
	starts   int // how many starts have succeeded

	calls int            // how many calls of the store all processes have made
	late  map[int][]call // the failed writes that have yet to land, by the value of calls at which they do
}

func newSuccession(w *world) *succession {
	r := w.Rand()
	w.db.Latency = 10 * time.Millisecond
	return &succession{
		world:    w,
		r:        r,
		settings: settings{cluster: "prod", name: pick(r, "", "pod"), tombstoneTTL: 24 * time.Minute, ping: 10 * time.Second},
		keys:     pick(r, 3, 30, 300),
		size:     pick(r, 10, 300, 20_000),
		lag:      pick(r, 8, 40, 200),
		late:     make(map[int][]call),
	}
}

// play runs the processes, and returns the first false alarm or the losses.
func (s *succession) play() error {
	for run := range runsPerSeed {
		next := s.settings.with(s.faults())
		next.skew = pick(s.r, -time.Hour, 0, time.Hour)
		p, err := s.tryStart(fmt.Sprint("ip", run), next)
		if err == nil {
			s.starts++
			s.write(p)
			_ = p.close() // falseAlarm checks the result
		}
		p.crash()
		if err := p.falseAlarm(); err != nil {
			return err
		}
		if oneIn(s.r, 2) {
			s.db.SetCapacity(0)
		}
	}
	have, err := s.tryRead(s.settings)
	if err != nil {
		return err
	}
	return s.ledger.audit(have).err()
}

// faults returns the injector of one process. Its calls fail at a random rate, and it may crash at one of them. A write that
// is interrupted lands late, as some of those that fail do. It waits for a number of calls, so that it may land during any later start.
func (s *succession) faults() injector {
	r := fork(s.r)
	rate := pick(r, 0, 0.01, 0.05, 0.3)
	crashAt := 0 // never
	if oneIn(r, 2) {
		crashAt = s.calls + 20 + r.IntN(1+r.IntN(200))
	}
	return func(c call) fault {
		s.calls++
		for _, write := range s.late[s.calls] {
			write.Apply()
		}
		delete(s.late, s.calls)
		lag := 1 + int(r.ExpFloat64()*float64(s.lag))
		postpone := func() { s.late[s.calls+lag] = append(s.late[s.calls+lag], c) }

		f := fault{onInterrupt: postpone}
		switch {
		case s.calls == crashAt:
			f.outcome = crashes
		case r.Float64() < rate:
			f.outcome = pick(r, fails, failsAfterEffect, landsLate)
		}
		if f.outcome == landsLate {
			postpone()
			return fault{outcome: fails}
		}
		return f
	}
}

// write makes a process store a random number of entries. It sometimes waits for a checkpoint, or limits the size of the store.
func (s *succession) write(p *process) {
	for i := range pick(s.r, 0, 1, 3, 10, 90) {
		if !p.isRunning() {
			return
		}
		c := change{key: fmt.Sprint(p.label, "/", s.r.IntN(s.keys)), value: valueOf(fmt.Sprint(i), s.r.IntN(s.size))}
		_ = p.commit(c, 5*time.Second) // the ledger records which are confirmed
		switch s.r.IntN(40) {
		case 0:
			s.RunFor(35 * time.Second)
		case 1:
			s.db.SetCapacity(pick(s.r, 0, s.storedBytes()+s.r.IntN(20*s.size)))
		}
	}
}

// falseAlarm waits for the process to end. It returns an error if the process has reported another node, or a store that breaks its
// contract.
func (p *process) falseAlarm() error {
	<-p.ended
	for _, text := range []string{"another node", "has lost", "had lost", "did not show", "stalled"} {
		if lines := p.logged(text); len(lines) > 0 {
			return fmt.Errorf("%s has logged %.400s, want no line with %q", p.label, lines[0], text)
		}
	}
	if err := errors.Join(p.startErr, p.closeErr); errors.Is(err, gossip.ErrOtherStore) {
		return fmt.Errorf("%s: Start or Close = %w, want no error that wraps ErrOtherStore", p.label, err)
	}
	return nil
}
