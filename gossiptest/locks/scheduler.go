package main

// schedulerChanges run the goroutines of a seeded bubble one at a time, in an order that the seed decides.
//
// One goroutine has the turn. Other runnable goroutines of the bubble wait in a list that the Go scheduler does not
// see. A goroutine keeps the turn while it is preempted, is in a system call or assists the garbage collector,
// because those events depend on real time. The schedule is therefore independent of load.
var schedulerChanges = map[string]change{
	"runtime/runtime2.go": {edits: []edit{after("bubble  *synctestBubble", "; seededOwner any; seededProcess *SeededProcess; seededQuiet int32; seededPaused bool")}},
	"runtime/synctest.go": {
		edits: []edit{after("type synctestBubble struct {", " seeded seededState;")},
		add:   schedulerCode,
	},
	"runtime/proc.go": {edits: []edit{
		after("func runqput(pp *p, gp *g, next bool) {", " if gp.bubble.holdBack(gp) { return };"),
		{"\tif bubble != nil {\n\t\tbubble.decActive()\n\t}\n\n\tschedule()", "\tif bubble != nil {\n\t\tbubble.passTurn(gp, false); bubble.decActive()\n\t}\n\n\tschedule()"},
		after("func goexit0(gp *g) {", " gp.bubble.passTurn(gp, false);"),
		after("func gdestroy(gp *g) {", " gp.seededOwner, gp.seededProcess, gp.seededQuiet = nil, nil, 0;"),
		{"dropg()\n\trunqput(pp, gp, false)", "dropg()\n\tif !gp.bubble.passTurn(gp, true) { runqput(pp, gp, false) }"},
		after("func Gosched() {", " if seededYield() { return };"),
		after("newg.bubble = callergp.bubble", "; newg.seededOwner, newg.seededProcess = callergp.seededOwner, callergp.seededProcess"),
		// The simulator orders calls by goroutine ID, which normally depends on the processor.
		after("newg.goid = pp.goidcache", "; if newg.bubble.isSeeded() { newg.goid = sched.goidgen.Add(1) }"),
	}},

	// An iterator from iter.Pull runs on a goroutine of its own, to which the caller switches directly.
	"runtime/coro.go": {edits: []edit{
		before("canCAS := true", "hadTurn := gp.bubble.hasTurn(gp); "),
		before("setGNoWB(&mp.curg, gnext)", "if hadTurn { bubble.giveTurn(gnext) }; "),
	}},

	// Let another goroutine run before a lock is acquired. For RWMutex.Lock, see processChanges.
	"sync/mutex.go":   {edits: []edit{after("func (m *Mutex) Lock() {", " seededLock();")}},
	"sync/rwmutex.go": {edits: []edit{after("func (rw *RWMutex) RLock() {", " seededLock();")}},

	// Only the first run in a process executes the function of a package-level Once, so its locks must not affect
	// the schedule.
	"sync/once.go": {edits: []edit{after("func (o *Once) doSlow(f func()) {", " seededQuiet(1); defer seededQuiet(-1);")}},

	// The contents of a Pool depend on the garbage collector and on earlier runs, so a seeded bubble bypasses it.
	"sync/pool.go": {
		edits: []edit{
			after("func (p *Pool) Put(x any) {", " if runtime.Seeded() != nil { return };"),
			after("func (p *Pool) Get() any {", " if runtime.Seeded() != nil { if p.New == nil { return nil }; return p.New() };"),
		},
		add: "\nfunc seededLock() { runtime.SeededLock() }\n\nfunc seededQuiet(n int32) { runtime.SeededQuiet(n) }\n",
	},

	// The runtime starts the goroutine of a timer, which would otherwise have no owner.
	"time/sleep.go": {edits: []edit{
		{`import (`, `import ("runtime";`},
		after("func AfterFunc(d Duration, f func()) *Timer {",
			" if owner, g := runtime.SeededOwner(), f; owner != nil { f = func() { runtime.SeededEnter(owner); g() } };"),
	}},
}

// schedulerCode is appended to the runtime. Package internal/sim/seeded finds the methods of Frames with a type
// assertion, so it compiles with and without the runtime overlay.
const schedulerCode = `
type seededState struct {
	on    bool
	run   any // passed to SeededStart
	seed  uint64
	start int64 // virtual time of SeededStart

	at    int64                 // virtual time of the last draw
	draws [seededStreams]uint64 // number of draws at that time

	channels uintptr // number of channels created

	timerStep int32  // the argument of SeededInOrder, or 0 if the seed decides the order
	timerRank uint32 // the rank of the latest timer, if timerStep is not 0

	mu    mutex
	turn  guintptr // the goroutine that may run, or 0 if none is runnable
	ready guintptr // the other runnable goroutines, linked by schedlink
	n     uint64   // length of ready

	hasProcesses bool
	held         *seededHeld // the locks that are held, if hasProcesses is set
	released     *seededHeld // the locks that were taken from dead processes
}

func (*Frames) SeededStart(seed uint64, run any) {
	synctestWait() // the root goroutine of the bubble may still be running
	b := getg().bubble
	b.seeded.run, b.seeded.seed, b.seeded.start = run, seed, b.now
	b.giveTurn(getg())
	b.seeded.on = true
}

// SeededInOrder makes goroutines run in the order in which they have become runnable, each until it blocks. Simultaneous timers fire
// in the order of their creation if timerStep is 1, and in the opposite order if it is -1.
func (*Frames) SeededInOrder(timerStep int32) { getg().bubble.seeded.timerStep = timerStep }

func (*Frames) SeededRun() any           { return Seeded() }
func (*Frames) SeededOwner() any         { return SeededOwner() }
func (*Frames) SeededSetOwner(owner any) { SeededSetOwner(owner) }

// Seeded returns the value passed to SeededStart, or nil outside a seeded bubble.
func Seeded() any {
	if b := getg().bubble; b.isSeeded() {
		return b.seeded.run
	}
	return nil
}

// SeededOwner returns the owner of the calling goroutine, or nil.
func SeededOwner() any { return getg().seededOwner }

func SeededSetOwner(owner any) {
	gp := getg()
	gp.seededOwner, gp.seededProcess = owner, nil
	if o, ok := owner.(interface{ Process() *SeededProcess }); ok {
		gp.seededProcess = o.Process()
	}
}

func SeededSpin()         { mcall(gosched_m) }
func SeededQuiet(n int32) { getg().seededQuiet += n }

func SeededLock() {
	if gp := getg(); gp.bubble.isSeeded() && gp.seededQuiet == 0 && gp.bubble.seeded.timerStep == 0 {
		seededYield()
	}
}

// seededYield lets the seed choose among the caller and the other runnable goroutines. It reports false if the
// caller does not have the turn or there are no others.
func seededYield() bool {
	gp := getg()
	if gp.m.locks != 0 || !gp.bubble.hasTurn(gp) || gp.bubble.seeded.n == 0 {
		return false
	}
	goyield()
	SeededCheck()
	return true
}

//go:nosplit
func (b *synctestBubble) isSeeded() bool { return b != nil && b.seeded.on }

func (b *synctestBubble) hasTurn(gp *g) bool { return b.isSeeded() && b.seeded.turn.ptr() == gp }

func (b *synctestBubble) giveTurn(gp *g) {
	lock(&b.seeded.mu)
	b.seeded.turn.set(gp)
	unlock(&b.seeded.mu)
}

func (s *seededState) push(gp *g) {
	gp.schedlink = s.ready
	s.ready.set(gp)
	s.n++
}

// holdBack reports whether gp, which has become runnable, must wait for its turn.
func (b *synctestBubble) holdBack(gp *g) bool {
	if !b.isSeeded() {
		return false
	}
	s := &b.seeded
	lock(&s.mu)
	if s.turn == 0 {
		s.turn.set(gp)
	}
	held := s.turn.ptr() != gp
	if held {
		s.push(gp)
	}
	unlock(&s.mu)
	return held
}

// passTurn ends the turn of gp and schedules a runnable goroutine, which may be gp if runnable is set. It reports
// false if gp does not have the turn, as after a wake-up by the network poller.
func (b *synctestBubble) passTurn(gp *g, runnable bool) bool {
	if !b.isSeeded() {
		return false
	}
	s := &b.seeded
	lock(&s.mu)
	if s.turn.ptr() != gp {
		unlock(&s.mu)
		return false
	}
	if runnable {
		s.push(gp)
	}
	link := &s.ready
	if s.n > 1 {
		// Choose among the newest few, so that the cost does not grow with the number of goroutines. Rarely choose
		// among all, so that no goroutine starves.
		r, n := b.draw(seededOrder), s.n
		if n > 64 && r>>58 != 0 {
			n = 64
		}
		i := r % n
		if s.timerStep != 0 {
			i = s.n - 1
		}
		for ; i > 0; i-- {
			link = &link.ptr().schedlink
		}
	}
	s.turn = *link
	next := link.ptr()
	if next != nil {
		*link, next.schedlink = next.schedlink, 0
		s.n--
	}
	unlock(&s.mu)
	if next != nil {
		runqput(getg().m.p.ptr(), next, true)
	}
	return true
}
`
