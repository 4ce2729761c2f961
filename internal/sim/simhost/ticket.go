package simhost

import (
	"fmt"
	"hash/fnv"
	"runtime"

	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// ticketMark separates a ticket from the name that precedes it.
const ticketMark = "\x00ticket "

// A callers array holds the program counters of a call, innermost first.
type callers [32]uintptr

// Ticket implements simhook.Scheduler. Tickets sort by step. Goroutines that run in the same step have raced, so their tickets
// sort by the code that has taken them, and those of one goroutine then in call order.
//
// Goroutine IDs decide only between goroutines that run the same code in the same step. Nothing else distinguishes those, and
// their IDs follow the order of their go statements unless the runtime has moved their parent to another processor meanwhile.
func (r *Run) Ticket() string {
	var pcs callers
	n := runtime.Callers(2, pcs[:])
	id := goroutines.ID()
	w := r.w
	w.mu.Lock()
	defer w.mu.Unlock()
	code, ok := w.codeHashes[pcs]
	if !ok {
		code = hashCode(pcs[:n])
		w.codeHashes[pcs] = code
	}
	r.tickets++
	return fmt.Sprintf("%s%20d %20d %20s %20d", ticketMark, w.log.Len(), code, id, r.tickets)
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
