package defaultstest

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine"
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
	w.mu.Lock()
	healed := w.healed
	w.mu.Unlock()
	time.Sleep(time.Until(healed))
	w.settle()
	if w.checkStalls() {
		seen[seedIsGone] = true
		w.reviveSeeds()
		w.settle()
	}

	w.mu.Lock()
	for _, p := range w.where((*process).isStarting) {
		w.failf("Start of %s has not returned, although all of its seeds are running", p.address)
	}
	for _, p := range w.where((*process).isRunning) {
		if err := p.node.CheckReady(); err != nil {
			w.failf("%s is not ready: %v", p.address, err)
		}
	}
	lost := w.lostWrites()
	for _, wr := range lost {
		if excuse := w.excuse(wr); excuse != "" {
			seen[excuse] = true
		} else {
			w.failf("%v is lost in silence", wr)
		}
	}
	seen[faultless] = !seen[seedIsGone] && !w.hadFault
	seen[keptAll] = isComplete && len(lost) == 0
	seen[keptInFaults] = seen[keptAll] && w.hadFault
	seen[closeFailed] = slices.ContainsFunc(w.processes, func(p *process) bool { return p.closeErr != nil })
	seen[calmError] = seen[closeFailed] && seen[faultless]
	seen[falseAlarm] = seen[calmError] && len(lost) == 0
	w.mu.Unlock()

	w.stopAll(r, seen[faultless])
	return seen
}

// checkStart checks a process whose Start has just returned. If a seed has been running for all that
// time, and has entries, an empty node must have joined a node that was ready before, or that need not wait.
// The caller holds mu.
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
	for _, address := range p.seeds {
		seed := w.listening(address)
		if !hasSource && len(keysOf(p)) == 0 && seed != nil && seed.isRunning() && seed.running.Before(began) && len(keysOf(seed)) > 0 {
			w.failf("%s is ready and empty, although its seed %s has entries", p.address, address)
		}
	}
}

// mayExcuseSeed reports whether a seed on the machine of p may have refused it since its Start began. The caller holds mu.
func (w *world) mayExcuseSeed(p *process) bool {
	return !w.hasHosts && slices.ContainsFunc(p.seeds, func(address string) bool {
		seed := w.listening(address)
		return seed == nil || seed.began.After(p.began)
	})
}

// listening returns the process at the address, or nil. The caller holds mu.
func (w *world) listening(address string) *process {
	for _, p := range w.processes {
		if p.address == address && p.exited.IsZero() {
			return p
		}
	}
	return nil
}

// checkStalls reports whether any process is not ready. None of them may have a ready seed, and one must have a seed
// that is gone.
func (w *world) checkStalls() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	unready := w.where((*process).isUnready)
	isSeedGone := false
	for _, p := range unready {
		for _, address := range p.seeds {
			switch seed := w.listening(address); {
			case seed == nil:
				isSeedGone = true
			case !seed.isUnready():
				w.failf("%s is not ready, although its seed %s is ready", p.address, address)
			}
		}
	}
	if len(unready) > 0 && !isSeedGone {
		w.failf("%s is not ready, although no seed is gone", unready[0].address)
	}
	return len(unready) > 0
}

// reviveSeeds ends the lasting faults, because the oracle can read a node only after its Start has returned.
func (w *world) reviveSeeds() {
	w.mu.Lock()
	unready := w.where((*process).isUnready)
	w.mu.Unlock()
	for _, p := range unready {
		for _, seed := range p.seeds {
			w.mu.Lock()
			isGone := w.listening(seed) == nil
			w.mu.Unlock()
			if isGone {
				w.start(seed, []string{p.address})
			}
		}
	}
}

func (w *world) settle() {
	for deadline := time.Now().Add(2 * time.Minute); !w.isSettled() && time.Now().Before(deadline); {
		time.Sleep(time.Second)
	}
}

// isSettled reports whether waiting longer is pointless: every node runs, and no write is missing without an excuse.
func (w *world) isSettled() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	isUnexcused := func(wr *write) bool { return w.excuse(wr) == "" }
	return !slices.ContainsFunc(w.processes, (*process).isUnready) && !slices.ContainsFunc(w.lostWrites(), isUnexcused)
}

// lostWrites returns the writes that no running node shows. The caller holds mu.
func (w *world) lostWrites() []*write {
	running := w.where((*process).isRunning)
	return slices.DeleteFunc(slices.Clone(w.writes), func(wr *write) bool {
		return wr.isSuperseded || slices.ContainsFunc(running, func(p *process) bool { return p.shows(wr) })
	})
}

// excuse returns why the loss of a write breaks no promise, or "". The caller holds mu.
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
	return p.met[q.address] || slices.Contains(p.seeds, q.address)
}

// outlives reports whether p was running during the whole Close of q.
func (p *process) outlives(q *process) bool {
	return p != q && p.node != nil && p.running.Before(q.stopping) && (p.stopping.IsZero() || p.stopping.After(q.exited))
}

// stopAll stops the cluster as the end of a test does. After a run without faults, no Close may report a loss.
func (w *world) stopAll(r *rand.Rand, mustBeQuiet bool) {
	w.logf("the run ends")
	all := w.running()
	r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	isConcurrent := oneIn(r, 2)
	var wg sync.WaitGroup
	for _, p := range all {
		wg.Go(func() { w.stop(p, byClose) })
		if !isConcurrent {
			wg.Wait()
		}
	}
	wg.Wait()

	w.mu.Lock()
	for _, p := range all {
		if mustBeQuiet && p.closeErr != nil {
			w.failf("the whole cluster stops, but Close of %s returned: %v", p.address, p.closeErr)
		}
	}
	for _, p := range w.processes {
		p.cancel()
	}
	w.mu.Unlock()
	w.tasks.Wait()
	for _, p := range w.running() {
		w.stop(p, byClose)
	}
}
