package infodb_test

import (
	"context"
	"slices"
)

// recoveryWrites is the number of calls of Write within which one must succeed once the faults have ended. The search has no
// clock, so this is its time limit. The first call may find that a failed write has taken effect, or that it has to rewrite the log.
const recoveryWrites = 2

// idleReads limits the reads of a Check after the recovery. On a store that has never failed, Check reads the index and the chunk after
// the last. It makes one more read while the index is the late write of an earlier process. It never writes.
const idleReads = 3

// checkRecovery ends the faults after the run of p, and checks that the store returns to normal. It checks each state once, before
// explore visits it, and does not change the state. history has led to that state.
func (s *search) checkRecovery(p *process, history []event) {
	if s.visited[p.state.hash(s.seed)] {
		return
	}
	st := p.state.clone()
	st.endFaults()
	st.writesLeft = 0
	p.isRunning = p.isRunning && !p.store.isCrashed
	if !p.isRunning && !isNew(s.recovered, st.hash(s.seed)) {
		return // many states differ only in their failed writes, and in the faults and writes that are left
	}
	p.state, p.problems = &st, nil
	p.store.disk, p.store.chooser, p.store.log = &st.disk, new(chooser), []event{{what: "the faults end"}}
	problems, log := s.recover(p)
	s.record(slices.DeleteFunc(problems, st.excuses), slices.Concat(history, log))
}

// endFaults frees space, and lets each key keep the value that the last Get has returned.
func (d *disk) endFaults() {
	d.faultsLeft, d.isFull = 0, false
	for key, c := range d.cells {
		if c.seen > 0 {
			c.value = c.pending[c.seen-1]
		}
		d.cells[key] = cell{value: c.value}
	}
}

// recover continues with p if it is running, because recovery must not require a restart, and otherwise with a new process. A Write must
// succeed, Check must then find nothing and make about its usual calls, and a new process must find all entries.
//
// The chunks below the index may outlast that Write, but not the next start. They do if the index of an earlier process arrives while p runs.
func (s *search) recover(p *process) (problems []string, log []event) {
	restart := func() bool {
		p.store.log = append(p.store.log, event{what: "start"})
		next := newProcess(p.state, p.store.chooser)
		next.problems, next.store.log = p.problems, p.store.log
		p = next
		return p.start()
	}
	if !p.isRunning && !restart() {
		return p.problems, p.store.log
	}
	p.isRecovering = true
	for range recoveryWrites {
		p.write(appendSmall)
		if len(p.changed) == 0 {
			break
		}
	}
	p.check(len(p.changed) == 0, noRecovery)
	p.lookForLoss() // also reads a compaction back, and may replace p.db
	p.store.calls = calls{}
	p.check(p.db.Check(context.Background()) == nil, falseAlarm)
	p.check(p.store.calls.reads <= idleReads && p.store.calls.writes == 0, busyStore)
	if restart() {
		p.check(!hasLeftovers(p.disk, true, false), leakedChunk)
	}
	return p.problems, p.store.log
}
