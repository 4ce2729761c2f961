package main

// processChanges let the simulator pause and kill a process, which is the set of goroutines that have one owner.
//
// Wherever a goroutine may have lost its turn, it calls SeededCheck before it returns to the program. There it waits
// if its process is paused, and exits without running deferred functions if its process is dead. Killing a process
// wakes its goroutines so that they exit, which frees their memory. Hosts share loggers and other package-level
// state, so killing a process also releases its locks.
var processChanges = map[string]change{
	"runtime/synctest.go": {add: processCode + heldCode},
	"runtime/proc.go": {
		edits: []edit{after("mcall(park_m)", "; if gp.seededProcess != nil && seededCanStop(reason) { SeededCheck() }")},
		add:   interruptCode,
	},
	"runtime/panic.go": {edits: []edit{before("preprintpanics(&p)", "seededPanic(e); ")}},
	"runtime/coro.go":  {edits: []edit{after("func coroswitch(c *coro) {", " defer SeededCheck();")}},

	// The function would otherwise belong to the process that cancels the context.
	"context/context.go": {edits: []edit{before("a := &afterFuncCtx{",
		"if owner, g := runtime.SeededOwner(), f; runtime.SeededHasProcesses() { f = func() { runtime.SeededEnter(owner); g() } }; ")}},

	"sync/mutex.go": {edits: []edit{
		after("m.mu.Lock()", "; seededHold(m)"),
		after("m.mu.TryLock()", " && seededHold(m)"),
		{"m.mu.Unlock()", "if seededDrop(m) { m.mu.Unlock(); seededCheck() }"},
	}},
	"sync/rwmutex.go": {edits: []edit{
		// The inner mutex is released with the RWMutex, so it must not be recorded separately.
		{"rw.w.Lock()", "seededLock(); rw.w.mu.Lock(); defer seededHold(rw)"},
		{"rw.w.TryLock()", "rw.w.mu.TryLock()"},
		{"\n\t\trw.w.Unlock()", "\n\t\trw.w.mu.Unlock()"},
		{"\n\trw.w.Unlock()", "\n\trw.w.mu.Unlock(); defer seededCheck()"},
		after("func (rw *RWMutex) RLock() {", " seededPublish(); defer seededHold((*rlocker)(rw));"),
		after("func (rw *RWMutex) Lock() {", " seededPublish();"),
		{"TryLock() bool {", "TryLock() (ok bool) { defer func() { ok = ok && seededHold(rw) }();"},
		{"TryRLock() bool {", "TryRLock() (ok bool) { defer func() { ok = ok && seededHold((*rlocker)(rw)) }();"},
		after("func (rw *RWMutex) Unlock() {", " if !seededDrop(rw) { return };"),
		after("func (rw *RWMutex) RUnlock() {", " if !seededDrop((*rlocker)(rw)) { return };"),
	}},
	"sync/cond.go": {edits: []edit{
		before("t := runtime_notifyListAdd(&c.notify)", "seededHold((*seededWaiter)(c)); "),
		after("runtime_notifyListWait(&c.notify, t)", "; seededCheck(); seededDrop((*seededWaiter)(c))"),
	}},
	"sync/waitgroup.go": {edits: []edit{before("if isReset {", "seededCheck(); "), after("synctestDurable = true", "; seededPublish()")}},
	"sync/pool.go": {add: `
func seededCheck()                           { runtime.SeededCheck() }
func seededHold(l runtime.SeededLocker) bool { runtime.SeededHold(l); return true }
func seededDrop(l runtime.SeededLocker) bool { return runtime.SeededDrop(l) }

// seededPublish tells the race detector that the caller's accesses so far precede a kill. SeededKill cannot do that
// for a goroutine that waits with the detector disabled.
func seededPublish() {
	if p := runtime.SeededCurrent(); race.Enabled && p != nil {
		race.ReleaseMerge(unsafe.Pointer(p))
	}
}

// A seededWaiter is a place in the queue of a Cond. Releasing it wakes all waiters, so that a dead one cannot
// consume a Signal.
type seededWaiter Cond

func (w *seededWaiter) Unlock() { seededDrop(w); (*Cond)(w).Broadcast() }

// The runtime's seededInterrupt relies on this layout.
var _ [8]byte = [unsafe.Offsetof(WaitGroup{}.sema) - unsafe.Offsetof(WaitGroup{}.state)]byte{}
`},
}

const processCode = `
// SeededProcess must be identical to Process in package internal/sim/seeded.
type SeededProcess = struct {
	Dead, Paused bool
	Skew         int64
}

func SeededHasProcesses() bool {
	b := getg().bubble
	return b != nil && b.seeded.hasProcesses
}

// seededPanic passes a panic that a process has not recovered to the run, which exits the goroutine.
func seededPanic(v any) {
	if r, ok := Seeded().(interface{ Panicked(any) }); ok && getg().seededProcess != nil {
		// Goexit resumes the search for deferred calls at the position of the current panic. This panic
		// has run them all and has no valid position, so hide it.
		gp := getg()
		p := gp._panic
		gp._panic = nil
		runningPanicDefers.Add(-1)
		r.Panicked(v)
		runningPanicDefers.Add(1)
		gp._panic = p
	}
}

// SeededEnter sets the owner of the calling goroutine, which then stops if the owner's process has stopped.
func SeededEnter(owner any) {
	SeededSetOwner(owner)
	SeededCheck()
}

// SeededCheck waits while the process of the caller is paused, and exits if it is dead.
//
//go:yeswritebarrierrec
func SeededCheck() {
	switch gp := getg(); {
	case gp.seededProcess == nil || gp.bubble == nil: // a goroutine leaves its bubble to work for the garbage collector
	case gp.seededProcess.Dead:
		seededExit()
	case gp.seededProcess.Paused:
		gp.seededPaused = true
		gopark(nil, nil, waitReasonSleep, traceBlockSleep, 1) // calls SeededCheck again
	}
}

func (*Frames) SeededEnter(owner any) { SeededEnter(owner) }
func (*Frames) SeededUseProcesses()   { getg().bubble.seeded.hasProcesses = true }

func (*Frames) SeededPause(p *SeededProcess, paused bool) {
	if p.Paused = paused; !paused {
		for _, gp := range seededMembers(p) {
			seededResume(gp)
		}
	}
}

func seededResume(gp *g) bool {
	paused := gp.seededPaused
	if paused {
		gp.seededPaused = false
		goready(gp, 0)
	}
	return paused
}

func (*Frames) SeededKill(p *SeededProcess) {
	b := getg().bubble
	// Let critical sections that do not block finish, because they may be changing shared data. The limit is for
	// goroutines that spin.
	for i := 0; i < 10000 && b.seeded.inCriticalSection(p) && seededYield(); i++ {
	}
	p.Dead = true
	for _, gp := range seededMembers(p) {
		if raceenabled {
			racereleasemergeg(gp, b.raceaddr())
		}
		if !seededResume(gp) {
			seededInterrupt(gp)
		}
	}
	if raceenabled {
		raceacquire(b.raceaddr())
		raceacquire(unsafe.Pointer(p))
	}
	b.seeded.releaseLocks(p)
}

// seededMembers returns the goroutines of p in the order of their creation.
func seededMembers(p *SeededProcess) (list []*g) {
	forEachGRace(func(gp *g) {
		if gp.seededProcess == p {
			list = append(list, gp)
			for i := len(list) - 1; i > 0 && list[i-1].goid > gp.goid; i-- {
				list[i-1], list[i] = gp, list[i-1]
			}
		}
	})
	return list
}
`

// heldCode records which process holds each lock.
const heldCode = `
type SeededLocker interface{ Unlock() }

type seededHeld struct {
	lock    SeededLocker
	process *SeededProcess // nil for the test
	g       *g             // may have exited and been reused, in which case goid differs
	goid    uint64
	next    *seededHeld
}

// SeededHold records that the caller has acquired l.
func SeededHold(l SeededLocker) {
	if !SeededHasProcesses() {
		return
	}
	gp := getg()
	s, h := &gp.bubble.seeded, &seededHeld{lock: l, process: gp.seededProcess, g: gp, goid: gp.goid}
	lock(&s.mu)
	h.next, s.held = s.held, h
	unlock(&s.mu)
	if h.process != nil && h.process.Dead { // killed while it waited for l
		l.Unlock()
	}
	SeededCheck()
}

// SeededDrop records that the caller is releasing l. It reports false if releaseLocks has already released l, as
// happens if a process hands a lock to the test and is then killed.
func SeededDrop(l SeededLocker) bool {
	if !SeededHasProcesses() {
		return true
	}
	s := &getg().bubble.seeded
	lock(&s.mu)
	ok := seededRemove(&s.held, l) || !seededRemove(&s.released, l)
	unlock(&s.mu)
	return ok
}

// seededRemove removes a record of l from a list. Among readers, it prefers the caller, and then the caller's process.
func seededRemove(link **seededHeld, l SeededLocker) bool {
	var best **seededHeld
	for gp := getg(); *link != nil; link = &(*link).next {
		if h := *link; h.lock == l && h.goid == gp.goid {
			best = link
			break
		} else if h.lock == l && (best == nil || h.process == gp.seededProcess) {
			best = link
		}
	}
	if best != nil {
		*best = (*best).next
	}
	return best != nil
}

// inCriticalSection reports whether a goroutine of p holds a lock and waits only for its turn or another lock.
func (s *seededState) inCriticalSection(p *SeededProcess) bool {
	for h := s.held; h != nil; h = h.next {
		if h.process == p && h.g.goid == h.goid {
			status := readgstatus(h.g) &^ _Gscan
			if status == _Grunnable || status == _Gwaiting && h.g.waitreason.isMutexWait() {
				return true
			}
		}
	}
	return false
}

func (s *seededState) releaseLocks(p *SeededProcess) {
	for h := s.held; h != nil; {
		if h.process != p {
			h = h.next
			continue
		}
		h.process, h.g, h.goid = nil, getg(), getg().goid
		s.released = &seededHeld{lock: h.lock, next: s.released}
		h.lock.Unlock()
		h = s.held // other goroutines may have run
	}
}
`

// interruptCode ends the waits of dead goroutines. It depends on how the runtime implements each kind of wait.
const interruptCode = `
// seededCanStop reports whether a goroutine may stop as soon as it wakes from a wait. After the waits of package
// sync, it must first finish updating the object that it waited for.
func seededCanStop(w waitReason) bool {
	return w == waitReasonSleep || seededIsEndless(w) || seededIsChannel(w)
}

func seededIsEndless(w waitReason) bool {
	return w == waitReasonSelectNoCases || w == waitReasonChanReceiveNilChan || w == waitReasonChanSendNilChan
}

func seededIsChannel(w waitReason) bool {
	return w.isChanWait() || w == waitReasonSynctestSelect || w == waitReasonSynctestChanReceive || w == waitReasonSynctestChanSend
}

// seededInterrupt wakes a dead goroutine, unless it waits for a lock or a Cond; see releaseLocks.
func seededInterrupt(gp *g) {
	if gp.sched.pc == gp.startpc { // it has not started
		gp.sched.pc = abi.FuncPCABIInternal(seededExit)
	}
	mp := acquirem() // keep goroutines outside the bubble from waking gp meanwhile
	wake := false
	switch w := gp.waitreason; {
	case readgstatus(gp)&^_Gscan != _Gwaiting:
	case seededIsEndless(w), w == waitReasonCoroutine:
		wake = true
	case w == waitReasonSleep:
		wake = gp.timer.stop()
	case seededIsChannel(w) && gp.waiting == nil: // all channels of a select are nil
		wake = true
	case seededIsChannel(w) && gp.waiting.isSelect:
		wake = gp.selectDone.CompareAndSwap(0, 1)
	case seededIsChannel(w):
		wake = seededDequeue(gp.waiting)
	case w == waitReasonSyncWaitGroupWait, w == waitReasonSynctestWaitGroupWait:
		seededInterruptGroup((*uint32)(gp.waiting.elem.get()))
	}
	if wake {
		goready(gp, 0)
	}
	releasem(mp)
}

// seededInterruptGroup wakes all waiters of a WaitGroup's semaphore. The live ones get no ticket, so they wait again.
func seededInterruptGroup(sema *uint32) {
	for root := semtable.rootFor(sema); ; {
		lockWithRank(&root.lock, lockRankRoot)
		s, _, _ := root.dequeue(sema)
		unlock(&root.lock)
		if s == nil {
			return
		}
		root.nwait.Add(-1)
		if p := s.g.seededProcess; p != nil && p.Dead {
			s.ticket = 1
			atomic.Xadd64((*uint64)(unsafe.Add(unsafe.Pointer(sema), -8)), -1) // the number of waiters
		}
		goready(s.g, 0)
	}
}

// seededDequeue removes s from the queues of its channel, and reports whether it was there.
func seededDequeue(s *sudog) (found bool) {
	c := s.c.get()
	lock(&c.lock)
	for _, q := range [...]*waitq{&c.recvq, &c.sendq} {
		for x := q.first; x != nil && !found; x = x.next {
			if found = x == s; found {
				q.dequeueSudoG(s)
			}
		}
	}
	unlock(&c.lock)
	return found
}

// seededExit ends the calling goroutine, which may be in the middle of a channel operation.
func seededExit() {
	gp := getg()
	gp.activeStackChans = false
	for s := gp.waiting; s != nil; s = s.waitlink {
		seededDequeue(s)
		if c := s.c.get(); c.timer != nil {
			unblockTimerChan(c)
		}
	}
	gp.waiting, gp.coroarg = nil, nil
	gp.selectDone.Store(0)
	goexit1()
}
`
