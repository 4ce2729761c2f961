package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// seededGo is the Go release whose scheduler the patches of -seeded were verified against. Matching text is not
// enough, because another release can make a goroutine runnable in a place that the patches do not cover.
const seededGo = "go1.26"

// seededChanges returns the patches for -seeded, which include the basic ones. It returns an error if they are not
// known to work with g.
func seededChanges(g goInstallation) (map[string]change, error) {
	if !strings.HasPrefix(g.GOVERSION, seededGo+".") {
		return nil, fmt.Errorf("%s is not supported with -seeded: use %s, or a newer gossiptest/locks", g.GOVERSION, seededGo)
	}
	all := maps.Clone(changes)
	for _, set := range []map[string]change{schedulerChanges, randomChanges, diskChanges, netChanges} {
		for path, c := range set {
			all[path] = change{slices.Concat(all[path].edits, c.edits), all[path].add + c.add}
		}
	}
	// The number of iterations of a spin loop depends on real time, so the loop must not affect the schedule.
	mutex := all["internal/sync/mutex.go"]
	mutex.add = strings.ReplaceAll(mutex.add, "runtime.Gosched()", "runtime.SeededSpin()")
	all["internal/sync/mutex.go"] = mutex
	return all, nil
}

// after returns an edit that inserts text after old.
func after(old, text string) edit { return edit{old, old + text} }

// before returns an edit that inserts text before old.
func before(old, text string) edit { return edit{old, text + old} }

// schedulerChanges run the goroutines of a seeded bubble one at a time, in an order that the seed decides.
//
// One goroutine has the turn. Other runnable goroutines of the bubble wait in a list that the Go scheduler does not
// see. A goroutine keeps the turn while it is preempted, is in a system call or assists the garbage collector,
// because those events depend on real time. The schedule is therefore independent of load.
var schedulerChanges = map[string]change{
	"runtime/runtime2.go": {edits: []edit{after("bubble  *synctestBubble", "; seededOwner any; seededQuiet int32")}},
	"runtime/synctest.go": {
		edits: []edit{after("type synctestBubble struct {", " seeded seededState;")},
		add:   schedulerCode,
	},
	"runtime/proc.go": {edits: []edit{
		after("func runqput(pp *p, gp *g, next bool) {", " if gp.bubble.holdBack(gp) { return };"),
		{"\tif bubble != nil {\n\t\tbubble.decActive()\n\t}\n\n\tschedule()", "\tif bubble != nil {\n\t\tbubble.passTurn(gp, false); bubble.decActive()\n\t}\n\n\tschedule()"},
		after("func goexit0(gp *g) {", " gp.bubble.passTurn(gp, false);"),
		after("func gdestroy(gp *g) {", " gp.seededOwner, gp.seededQuiet = nil, 0;"),
		{"dropg()\n\trunqput(pp, gp, false)", "dropg()\n\tif !gp.bubble.passTurn(gp, true) { runqput(pp, gp, false) }"},
		after("func Gosched() {", " if seededYield() { return };"),
		after("newg.bubble = callergp.bubble", "; newg.seededOwner = callergp.seededOwner"),
		// The simulator orders calls by goroutine ID, which normally depends on the processor.
		after("newg.goid = pp.goidcache", "; if newg.bubble.isSeeded() { newg.goid = sched.goidgen.Add(1) }"),
	}},

	// An iterator from iter.Pull runs on a goroutine of its own, to which the caller switches directly.
	"runtime/coro.go": {edits: []edit{
		before("canCAS := true", "hadTurn := gp.bubble.hasTurn(gp); "),
		before("setGNoWB(&mp.curg, gnext)", "if hadTurn { bubble.giveTurn(gnext) }; "),
	}},

	// Let another goroutine run before a lock is acquired. RWMutex.Lock begins with Mutex.Lock.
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
			" if owner, g := runtime.SeededOwner(), f; owner != nil { f = func() { runtime.SeededSetOwner(owner); g() } };"),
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

	mu    mutex
	turn  guintptr // the goroutine that may run, or 0 if none is runnable
	ready guintptr // the other runnable goroutines, linked by schedlink
	n     uint64   // length of ready
}

func (*Frames) SeededStart(seed uint64, run any) {
	synctestWait() // the root goroutine of the bubble may still be running
	b := getg().bubble
	b.seeded.run, b.seeded.seed, b.seeded.start = run, seed, b.now
	b.giveTurn(getg())
	b.seeded.on = true
}

func (*Frames) SeededRun() any           { return Seeded() }
func (*Frames) SeededOwner() any         { return SeededOwner() }
func (*Frames) SeededSetOwner(owner any) { getg().seededOwner = owner }

// Seeded returns the value passed to SeededStart, or nil outside a seeded bubble.
func Seeded() any {
	if b := getg().bubble; b.isSeeded() {
		return b.seeded.run
	}
	return nil
}

// SeededOwner returns the owner of the calling goroutine, or nil.
func SeededOwner() any { return getg().seededOwner }

func SeededSetOwner(owner any) { getg().seededOwner = owner }

func SeededSpin()         { mcall(gosched_m) }
func SeededQuiet(n int32) { getg().seededQuiet += n }

func SeededLock() {
	if gp := getg(); gp.bubble.isSeeded() && gp.seededQuiet == 0 && gp.bubble.seeded.n > 0 {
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
		for i := r % n; i > 0; i-- {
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

// randomChanges derive the runtime's random numbers in a seeded bubble from the seed.
var randomChanges = map[string]change{
	// A select locks its channels and starts their timers in the order of their addresses. Use the order of creation
	// instead. The keys are odd, so they differ from the addresses of other channels.
	"runtime/select.go": {edits: []edit{
		{"cheaprandn(uint32(norder + 1))", "seededCheaprand() % uint32(norder+1)"},
		after("func (c *hchan) sortkey() uintptr {", " if c.seededKey != 0 { return c.seededKey };"),
	}},
	"runtime/chan.go": {edits: []edit{
		after("bubble   *synctestBubble", "; seededKey uintptr"),
		after("c.bubble = b", "; if b.isSeeded() { b.seeded.channels++; c.seededKey = 2*b.seeded.channels + 1 }"),
	}},

	// A context keeps its children in a map with pointer keys. Cancel them in the order of creation instead.
	"context/context.go": {
		edits: []edit{
			{"import (", `import ("cmp"; "runtime"; "slices";`},
			after("type cancelCtx struct {", " seededID uint64;"),
			after("type canceler interface {", " id() uint64;"),
			after("func (c *cancelCtx) propagateCancel(parent Context, child canceler) {", " if runtime.Seeded() != nil { c.seededID = seededIDs.Add(1) };"),
			{"for child := range c.children {", "for _, child := range inOrder(c.children) {"},
		},
		add: `
var seededIDs atomic.Uint64

func (c *cancelCtx) id() uint64 { return c.seededID }

func inOrder(children map[canceler]struct{}) (list []canceler) {
	for child := range children {
		list = append(list, child)
	}
	slices.SortFunc(list, func(a, b canceler) int { return cmp.Compare(a.id(), b.id()) })
	return list
}
`,
	},

	// A timer draws its rank among simultaneous timers when it is first set, so that the draw does not depend on
	// when the runtime removes stopped timers from its heap.
	"runtime/time.go": {edits: []edit{
		{"t.rand = cheaprand()", "if Seeded() == nil { t.rand = cheaprand() }"},
		after(`t.trace("modify")`, "; if t.rand == 0 && Seeded() != nil { t.rand = seededCheaprand() | 1 }"),
	}},

	// Maps call rand for their hash seeds and iteration offsets. Caches create maps only on first use, so rand
	// consumes nothing: it returns the same number until the schedule moves on. Callers that need a sequence of
	// numbers are redirected to seededRand.
	"runtime/rand.go": {
		edits: []edit{
			after("func rand() uint64 {", " if b := getg().bubble; b.isSeeded() { return b.peek(seededOrder) };"),
			after("func legacy_fastrand() uint32 {", " if Seeded() != nil { return uint32(seededRand()) };"),
			after("func legacy_fastrandn(n uint32) uint32 {", " if Seeded() != nil { return uint32(seededRand() >> 32 * uint64(n) >> 32) };"),
			after("func legacy_fastrand64() uint64 {", " if Seeded() != nil { return seededRand() };"),
		},
		add: randomCode,
	},
	"math/rand/rand.go":               {edits: []edit{{"runtime_rand runtime.rand", "runtime_rand runtime.seededRand"}}},
	"math/rand/v2/rand.go":            {edits: []edit{{"runtime_rand runtime.rand", "runtime_rand runtime.seededRand"}}},
	"hash/maphash/maphash_runtime.go": {edits: []edit{{"runtime_rand runtime.rand", "runtime_rand runtime.seededName"}}},
	"os/tempfile.go":                  {edits: []edit{{"runtime_rand runtime.rand", "runtime_rand runtime.seededName"}}},

	// The keys of the hash functions are chosen when the process starts, before there is a seed.
	"runtime/alg.go": {edits: []edit{
		{"hashkey[i] = uintptr(bootstrapRand())", "hashkey[i] = uintptr(seededMix(uint64(i)))"},
		{"key[i] = bootstrapRand()", "key[i] = seededMix(uint64(i))"},
	}},
}

const randomCode = `
// Each stream is a separate sequence of random numbers, so that draws from one do not shift the others.
const (
	seededOrder  = iota // goroutines, select cases and timers
	seededValues        // math/rand
	seededNames         // temporary files and hash seeds
	seededStreams
)

// seededMix is the output function of SplitMix64.
//
//go:nosplit
func seededMix(z uint64) uint64 {
	z += 0x9e3779b97f4a7c15
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// peek returns the current number of a stream. The streams restart at each virtual instant, so removing a fault
// while shrinking a failure does not change the numbers at unrelated instants.
//
//go:nosplit
func (b *synctestBubble) peek(stream int) uint64 {
	s := &b.seeded
	if s.at != b.now {
		s.at, s.draws = b.now, [seededStreams]uint64{}
	}
	return seededMix(seededMix(seededMix(s.seed)+uint64(b.now-s.start)) + s.draws[stream]*seededStreams + uint64(stream))
}

func (b *synctestBubble) draw(stream int) uint64 {
	b.peek(stream)
	b.seeded.draws[stream]++
	return b.peek(stream)
}

func seededCheaprand() uint32 {
	if b := getg().bubble; b.isSeeded() {
		return uint32(b.draw(seededOrder))
	}
	return cheaprand()
}

//go:linkname seededRand
func seededRand() uint64 {
	if b := getg().bubble; b.isSeeded() {
		return b.draw(seededValues)
	}
	return rand()
}

//go:linkname seededName
func seededName() uint64 {
	if b := getg().bubble; b.isSeeded() {
		return b.draw(seededNames)
	}
	return rand()
}
`

// diskChanges report the system calls that make data durable to the run. They patch package syscall instead of
// package os, because databases call fdatasync directly or through golang.org/x/sys/unix. The hooks may grow the
// stack, so they run only where no argument is a pointer that the kernel has yet to use.
var diskChanges = map[string]change{
	"syscall/syscall_linux.go": {
		edits: []edit{
			after("func Syscall(trap, a1, a2, a3 uintptr) (r1, r2 uintptr, err Errno) {",
				" if (trap == SYS_FSYNC || trap == SYS_FDATASYNC) && seededSync(a1, false) { return 0, 0, 0 };"),
			after("r1, r2, err = RawSyscall6(trap, a1, a2, a3, a4, a5, a6)\n\truntime_exitsyscall()",
				"; if trap == SYS_OPENAT && a3&O_DSYNC != 0 && err == 0 { seededSync(r1, true) }"),
		},
		add: `
//go:noinline
func seededSync(fd uintptr, always bool) bool {
	run, ok := runtime.Seeded().(interface{ Sync(fd int, always bool) bool })
	return ok && run.Sync(int(fd), always)
}
`,
	},
}
