package main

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
		after(`t.trace("modify")`, "; if t.rand == 0 && Seeded() != nil { t.rand = seededTimerRank() }"),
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
	"math/rand/rand.go":    {edits: []edit{{"runtime_rand runtime.rand", "runtime_rand runtime.seededRand"}}},
	"math/rand/v2/rand.go": {edits: []edit{{"runtime_rand runtime.rand", "runtime_rand runtime.seededRand"}}},
	"os/tempfile.go":       {edits: nameEdits},
}

// nameEdits make a package draw from the stream for temporary files and hash seeds.
var nameEdits = []edit{{"runtime_rand runtime.rand", "runtime_rand runtime.seededName"}}

// hashKeyEdits fix the keys of the hash functions, which are chosen when the process starts, before there is a seed.
var hashKeyEdits = []edit{
	{"hashkey[i] = uintptr(bootstrapRand())", "hashkey[i] = uintptr(seededMix(uint64(i)))"},
	{"key[i] = bootstrapRand()", "key[i] = seededMix(uint64(i))"},
}

const mixCode = `
// seededMix is the output function of SplitMix64.
//
//go:nosplit
func seededMix(z uint64) uint64 {
	z += 0x9e3779b97f4a7c15
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}
`

const randomCode = mixCode + `
// Each stream is a separate sequence of random numbers, so that draws from one do not shift the others.
const (
	seededOrder  = iota // goroutines, select cases and timers
	seededValues        // math/rand
	seededNames         // temporary files and hash seeds
	seededStreams
)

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

// seededTimerRank returns the place of a new timer among those that are due at the same instant. It is never zero.
func seededTimerRank() uint32 {
	s := &getg().bubble.seeded
	if s.timerStep == 0 {
		return seededCheaprand() | 1
	}
	s.timerRank += uint32(s.timerStep)
	return s.timerRank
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
