package simhost

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"runtime"
	"strconv"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// ticketMark separates a ticket from the name that precedes it.
const ticketMark = "\x00ticket "

// A callers array holds the program counters of a call, innermost first.
type callers [32]uintptr

// A moment is a step of the simulation and a virtual time. Goroutines that run at the same moment have raced. The step alone does
// not identify a moment, because a timer of package time wakes a goroutine without a step.
type moment struct {
	step int // the length of the log
	at   time.Duration
}

func (m moment) compare(n moment) int {
	return cmp.Or(cmp.Compare(m.step, n.step), cmp.Compare(m.at, n.at))
}

// moment returns the current moment. The caller must hold w.mu.
func (w *World) moment() moment { return moment{w.log.Len(), w.Now()} }

// Ticket implements simhook.Scheduler. Tickets sort by moment. Those of the same moment sort by the code that has taken them, and
// those of one goroutine then in call order.
//
// Goroutine IDs decide only between goroutines that run the same code at the same moment. Nothing else distinguishes those, and
// their IDs follow the order of their go statements unless the runtime has moved their parent to another processor meanwhile.
func (r *Run) Ticket() string {
	var pcs callers
	n := runtime.Callers(2, pcs[:])
	id := goroutineRank()
	w := r.w
	w.mu.Lock()
	defer w.mu.Unlock()
	code, ok := w.codeHashes[pcs]
	if !ok {
		code = hashCode(pcs[:n])
		w.codeHashes[pcs] = code
	}
	r.tickets++
	now := w.moment()
	return fmt.Sprintf("%s%20d %20d %20d %20d %20d %20d", ticketMark, now.step, now.at, code, w.orphans.resumed, id, r.tickets)
}

// goroutineRank returns the number that orders the calling goroutine if nothing else does. It is never zero.
func goroutineRank() uint64 {
	id, _ := strconv.ParseUint(goroutines.ID(), 10, 64)
	return seeded.Rank(id)
}

// hashCode hashes the names of the functions in a call. Unlike addresses and line numbers, the names are the same on every
// machine, and after a log statement has been added.
func hashCode(pcs []uintptr) uint64 {
	h := fnv.New64a()
	for frames, more := runtime.CallersFrames(pcs), true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		fmt.Fprintln(h, f.Function)
	}
	return h.Sum64()
}
