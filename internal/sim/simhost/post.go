package simhost

import (
	"cmp"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// post is a call of Run.Post that has not been executed yet.
type post struct {
	what      string
	name      stepName
	ticket    string // see Run.Ticket; may be empty
	goroutine string // ID of the calling goroutine
	moment           // when Post was called
	origin    origin
	f         func()
}

// waits reports whether the posted command only waits for a reply and changes nothing, so that delaying it cannot
// be observed.
func (p *post) waits() bool { return p.what == "sync" || p.what == "catch up" || p.what == "gossip" }

// concurrent reports whether different goroutines made the two calls at the same moment. The World cannot tell
// whether such calls raced or were ordered by a mutex.
func (p *post) concurrent(q *post) bool { return p.moment == q.moment && p.goroutine != q.goroutine }

// mayOvertake reports whether p may run before q, which was called earlier, without a caller noticing.
func (p *post) mayOvertake(q *post) bool {
	return p.concurrent(q) && (q.waits() || p.what == "register" && q.what == "register")
}

// sortsBefore defines a fixed order for posts that may run in either order. Posts that only wait come last, and
// ties are broken by name and then by ticket.
func (p *post) sortsBefore(q *post) bool {
	if p.waits() != q.waits() {
		return q.waits()
	}
	return cmp.Or(cmp.Compare(p.name.text, q.name.text), cmp.Compare(p.name.value, q.name.value), cmp.Compare(p.ticket, q.ticket)) < 0
}

// Post implements simhook.Scheduler. It queues f, which hands a command to a gossip node. The queued functions
// (posts) of a process are executed in call order, one per simulation step. To keep simulations reproducible,
// concurrent posts are put in a fixed order wherever no caller can observe the reordering.
func (r *Run) Post(what, key, value string, f func()) {
	w := r.w
	w.lock()
	defer w.unlock()
	if r.dead {
		go f()
		return
	}
	what, ticket, _ := strings.Cut(what, ticketMark)
	p := &post{what: what, ticket: ticket, name: stepName{what + "\x00" + key + "\x00", value}, goroutine: goroutines.ID(),
		moment: w.moment(), origin: w.log.caller(), f: f}
	if n := len(r.posts); n > 0 && p.concurrent(r.posts[n-1]) {
		w.log.markRace(p.step)
	}
	r.posts = append(r.posts, p)
	if len(r.posts) == 1 {
		r.schedulePost()
	}
}

// schedulePost schedules a task that runs the next pending post. The task has a constant name because its position
// among other tasks must not depend on which goroutine called Post first. The caller must hold World.mu.
func (r *Run) schedulePost() {
	r.task(0, simnet.Enter, "post", 0, func() {
		p := r.takePost()
		r.w.log.namePost(p)
		go p.f()
		if len(r.posts) > 0 {
			r.schedulePost()
		}
	})
}

// takePost removes and returns the post to execute next. The caller must hold World.mu.
func (r *Run) takePost() *post {
	next := 0
	for i, p := range r.posts {
		blocked := slices.ContainsFunc(r.posts[:i], func(q *post) bool { return !p.mayOvertake(q) })
		if !blocked && p.sortsBefore(r.posts[next]) {
			next = i
		}
		if !p.waits() && p.what != "register" {
			break // p may change the node's state, so no later post may run before it
		}
	}
	p := r.posts[next]
	copy(r.posts[1:], r.posts[:next])
	r.posts[0] = nil
	r.posts = r.posts[1:]
	return p
}
