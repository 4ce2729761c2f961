package defaultstest

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// An outcome is something that the search counts once per run.
type outcome string

const (
	keptAll      outcome = "replaced every node and lost nothing"
	keptInFaults outcome = "replaced every node and lost nothing, despite faults"
	faultless    outcome = "had no fault"
	lostReported outcome = "lost a write, and Close reported it"
	lostInCrash  outcome = "lost a write whose last holder crashed"
	lostWithLast outcome = "lost a write whose last holder was stopped with no other node running"
	lostAlone    outcome = "lost a write whose last holder was always alone"
	lostApart    outcome = "lost a write whose last holder knew of no running node"
	seedIsGone   outcome = "waited for a seed that is gone for good"
	closeFailed  outcome = "had an error from Close"
	calmError    outcome = "had an error from Close without any fault"
	falseAlarm   outcome = "had an error from Close without any fault, and lost nothing"
)

// judge lets the cluster settle, checks the promises, and stops every process.
func (w *world) judge(r *rand.Rand, isComplete bool) map[outcome]bool {
	seen := map[outcome]bool{}
	w.RunFor(max(w.healed-w.Now(), 0))
	w.settle()
	if w.checkStalls() {
		seen[seedIsGone] = true
		w.reviveSeeds()
		w.settle()
	}

	for _, p := range w.where((*process).isStarting) {
		w.Errorf("Start of %s has not returned, although all of its seeds are running", p.machine)
	}
	for _, p := range w.where((*process).isRunning) {
		if err := p.node.CheckReady(); err != nil {
			w.Errorf("%s is not ready: %v", p.machine, err)
		}
	}
	lost := w.lostWrites()
	for _, wr := range lost {
		if excuse := w.excuse(wr); excuse != "" {
			seen[excuse] = true
		} else {
			w.Errorf("%v is lost in silence", wr)
		}
	}
	seen[faultless] = !seen[seedIsGone] && !w.hadFault
	seen[keptAll] = isComplete && len(lost) == 0
	seen[keptInFaults] = seen[keptAll] && w.hadFault
	seen[closeFailed] = slices.ContainsFunc(w.processes, func(p *process) bool { return p.closeErr != nil })
	seen[calmError] = seen[closeFailed] && seen[faultless]
	seen[falseAlarm] = seen[calmError] && len(lost) == 0

	w.stopAll(r, seen[faultless])
	return seen
}

// checkStart checks a process whose Start has just returned. If a seed has been running for all that
// time, and has entries, an empty node must have joined a node that was ready before, or that need not wait.
func (w *world) checkStart(p *process) {
	began := p.began
	members := p.node.Members()
	hasSource := slices.ContainsFunc(w.processes, func(q *process) bool {
		if q == p || !q.exited.IsZero() && !q.exited.After(began) {
			return false
		}
		isMember := slices.ContainsFunc(members, func(m grapevine.Member) bool { return m.Address == q.address })
		isReady := q.node != nil && q.running.Before(began) || len(q.seeds) == 0 || w.mayExcuseSeed(q)
		return isReady && (isMember || !q.stopping.IsZero()) // a node that is stopping may have left the list already
	})
	for _, machine := range p.seeds {
		seed := w.listening(machine)
		if !hasSource && len(keysOf(p)) == 0 && seed != nil && seed.isRunning() && seed.running.Before(began) && len(keysOf(seed)) > 0 {
			w.Errorf("%s is ready and empty, although its seed %s has entries", p.machine, machine)
		}
	}
}

// mayExcuseSeed reports whether a seed on the machine of p may have refused it since its Start began.
func (w *world) mayExcuseSeed(p *process) bool {
	return w.isLoopback && slices.ContainsFunc(p.seeds, func(machine string) bool {
		seed := w.listening(machine)
		return seed == nil || seed.began.After(p.began)
	})
}

// listening returns the process on the machine, or nil.
func (w *world) listening(machine string) *process {
	for _, p := range w.processes {
		if p.machine == machine && p.exited.IsZero() {
			return p
		}
	}
	return nil
}

// checkStalls reports whether any process is not ready. None of them may have a ready seed, and one must have a seed
// that is gone.
func (w *world) checkStalls() bool {
	unready := w.where((*process).isUnready)
	isSeedGone := false
	for _, p := range unready {
		for _, machine := range p.seeds {
			switch seed := w.listening(machine); {
			case seed == nil:
				isSeedGone = true
			case !seed.isUnready():
				w.Errorf("%s is not ready, although its seed %s is ready", p.machine, machine)
			}
		}
	}
	if len(unready) > 0 && !isSeedGone {
		w.Errorf("%s is not ready, although no seed is gone", unready[0].machine)
	}
	return len(unready) > 0
}

// reviveSeeds ends the lasting faults, because the oracle can read a node only after its Start has returned.
func (w *world) reviveSeeds() {
	for _, p := range w.where((*process).isUnready) {
		for _, seed := range p.seeds {
			if w.listening(seed) == nil {
				w.start(seed, []string{p.machine})
			}
		}
	}
}

func (w *world) settle() {
	for deadline := time.Now().Add(2 * time.Minute); !w.isSettled() && time.Now().Before(deadline); {
		w.RunFor(time.Second)
	}
}

// isSettled reports whether waiting longer is pointless: every node runs, and no write is missing without an excuse.
func (w *world) isSettled() bool {
	isUnexcused := func(wr *write) bool { return w.excuse(wr) == "" }
	return !slices.ContainsFunc(w.processes, (*process).isUnready) && !slices.ContainsFunc(w.lostWrites(), isUnexcused)
}

// lostWrites returns the writes that no running node shows.
func (w *world) lostWrites() []*write {
	running := w.where((*process).isRunning)
	return slices.DeleteFunc(slices.Clone(w.writes), func(wr *write) bool {
		return wr.isSuperseded || slices.ContainsFunc(running, func(p *process) bool { return p.shows(wr) })
	})
}

// excuse returns why the loss of a write breaks no promise, or "".
func (w *world) excuse(wr *write) outcome {
	holders := w.where(func(p *process) bool { return slices.Contains(p.held, wr) })
	if len(holders) == 0 {
		return ""
	}
	last := slices.MaxFunc(holders, func(p, q *process) int { return p.exited.Compare(q.exited) })
	switch {
	case slices.ContainsFunc(holders, func(p *process) bool { return p.closeErr != nil }):
		return lostReported
	case slices.ContainsFunc(holders, func(p *process) bool { return p.hasCrashed && !p.exited.Before(last.stopping) }):
		return lostInCrash
	case !slices.ContainsFunc(w.processes, func(p *process) bool { return p.outlives(last) }):
		return lostWithLast
	case slices.ContainsFunc(w.processes, func(p *process) bool { return p.outlives(last) && last.knows(p) }):
		return ""
	case len(last.met) == 0:
		return lostAlone
	default:
		return lostApart
	}
}

// knows reports whether the address of q is a seed of p, or has been that of a member.
func (p *process) knows(q *process) bool {
	return p.met[q.address] || slices.Contains(p.seeds, q.machine)
}

// outlives reports whether p was running during the whole Close of q.
func (p *process) outlives(q *process) bool {
	return p != q && p.node != nil && p.running.Before(q.stopping) && (p.stopping.IsZero() || p.stopping.After(q.exited))
}

// stopAll stops the cluster as the end of a test does. After a run without faults, no Close may report a loss.
func (w *world) stopAll(r *rand.Rand, mustBeQuiet bool) {
	w.Log("the run ends")
	all := w.running()
	r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	stop := func(p *process) { w.stop(p, byClose) }
	if oneIn(r, 2) {
		nodetest.Together(w.Sim, all, stop)
	} else {
		for _, p := range all {
			stop(p)
		}
	}
	for _, p := range all {
		if mustBeQuiet && p.closeErr != nil {
			w.Errorf("the whole cluster stops, but Close of %s returned: %v", p.machine, p.closeErr)
		}
	}
}
