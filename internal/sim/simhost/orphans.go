package simhost

// A crash ends all calls that wait in the host's node concurrently. Callers that belong to the test or to another host survive,
// and must resume one at a time in a fixed order, or the Go scheduler would decide which of them retries first.
//
// They cannot resume in steps. A caller may hold a mutex that the crashed application needs in order to return, and
// synctest.Wait, which precedes each step, does not return while a goroutine waits for a mutex.

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// maxOrphans is the most orphans that are ordered. Each turn takes the stack traces of all of them, so the cost is quadratic.
const maxOrphans = 200

// An orphan is a goroutine that waits in the Gate of a dead run to which it does not belong.
type orphan struct {
	run          *Run
	what, ticket string
	goroutine    uint64
	resume       chan struct{}
}

// compare orders orphans by host, and then by call. A call without a ticket has a serial number in its name.
func (o *orphan) compare(p *orphan) int {
	return cmp.Or(cmp.Compare(o.run.host.id, p.run.host.id), cmp.Compare(o.run.n, p.run.n),
		cmp.Compare(o.ticket, p.ticket), cmp.Compare(len(o.what), len(p.what)), cmp.Compare(o.what, p.what),
		cmp.Compare(o.goroutine, p.goroutine))
}

// orphans holds the orphans of a World. World.mu guards its fields.
type orphans struct {
	waiting     []*orphan
	isResuming  bool // whether resumeOrphans is running
	isUnordered bool // whether it has found more than maxOrphans

	// current is the ID of the goroutine that has the turn, or 0. It passes further gates without waiting, because their
	// number depends on how far the crashed node got.
	current uint64

	// resumed counts the turns. It orders the next calls of the orphans, which are all made at the same moment.
	resumed uint64
}

// waitAsOrphan blocks until it is the caller's turn to return from the Gate of the dead run r.
func (r *Run) waitAsOrphan(what, ticket string) {
	if seeded.Enabled() { // the seed already decides the order
		return
	}
	stack := goroutines.Own()
	if goroutines.Label(stack, "node") == r.label() { // a turn is expensive, and the goroutine has no further effect
		return
	}
	id, _ := strconv.ParseUint(goroutines.IDOf(stack), 10, 64)

	w, o := r.w, &orphan{r, what, ticket, id, make(chan struct{})}
	w.mu.Lock()
	isLaterCall := r.ended && w.Now() > r.endedAt // the crash has not woken the caller
	if w.stopped || w.orphans.current == id || w.orphans.isUnordered || isLaterCall {
		w.mu.Unlock()
		return
	}
	w.orphans.waiting = append(w.orphans.waiting, o)
	if !w.orphans.isResuming {
		w.orphans.isResuming = true
		go w.resumeOrphans()
	}
	w.mu.Unlock()
	<-o.resume
}

// resumeOrphans resumes each orphan once all other goroutines are blocked. It never blocks durably, so no step runs meanwhile.
func (w *World) resumeOrphans() {
	var waiter goroutines.Waiter
	for more := true; more; more = w.resumeOrphan() {
		waiter.WaitInBubble("seed")
	}
}

// resumeOrphan resumes the first orphan, or all if there are too many, and reports whether there was one.
func (w *World) resumeOrphan() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := &w.orphans
	if len(all.waiting) > maxOrphans {
		all.isUnordered = true
		for _, o := range all.waiting {
			close(o.resume)
		}
		all.waiting = nil
		return true
	}
	if len(all.waiting) == 0 {
		*all = orphans{resumed: all.resumed}
		return false
	}

	first := slices.MinFunc(all.waiting, (*orphan).compare)
	all.waiting = slices.DeleteFunc(all.waiting, func(o *orphan) bool { return o == first })
	all.current = first.goroutine
	all.resumed++
	close(first.resume)
	return true
}
