package simhost

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// post is a call of Post that waits for its turn.
type post struct {
	what      string
	name      string // what, key and value
	goroutine string // ID of the caller
	step      int    // number of steps before the call
	f         func()
}

// waits reports whether the caller only waits for an answer, so that a delay is invisible to it.
func (p *post) waits() bool { return p.what == "sync" || p.what == "catch up" || p.what == "gossip" }

// concurrent reports whether different goroutines made the two calls during one step. The calls may have
// raced, or a mutex may have ordered them: the World cannot tell which.
func (p *post) concurrent(q *post) bool { return p.step == q.step && p.goroutine != q.goroutine }

// mayOvertake reports whether p may run before q, which was called earlier, without a caller noticing.
func (p *post) mayOvertake(q *post) bool {
	return p.concurrent(q) && (q.waits() || p.what == "register" && q.what == "register")
}

// sortsBefore is the fixed order of posts that may run in either order: waits last, and otherwise by name.
func (p *post) sortsBefore(q *post) bool {
	if p.waits() != q.waits() {
		return q.waits()
	}
	return p.name < q.name
}

// Post implements simhook.Scheduler. The posts of a run are executed in call order, one per step. To keep seeds
// reproducible, concurrent posts get a fixed order where no caller can observe the change.
func (r *Run) Post(what, key, value string, f func()) {
	w := r.w
	w.lock()
	defer w.unlock()
	if r.dead {
		go f()
		return
	}
	p := &post{what: what, name: what + "\x00" + key + "\x00" + value, goroutine: goroutines.ID(), step: w.log.Len(), f: f}
	if n := len(r.posts); n > 0 && p.concurrent(r.posts[n-1]) {
		w.log.markRace(p.step)
	}
	r.posts = append(r.posts, p)
	if len(r.posts) == 1 {
		r.schedulePost()
	}
}

// schedulePost schedules the next pending post. The task has a constant name, because its position among
// other tasks must not depend on which goroutine has called first. mu is held.
func (r *Run) schedulePost() {
	r.task(0, simnet.Enter, "post", 0, func() {
		p := r.takePost()
		r.w.log.namePost(p.name, p.step)
		go p.f()
		if len(r.posts) > 0 {
			r.schedulePost()
		}
	})
}

// takePost removes and returns the post to execute next. mu is held.
func (r *Run) takePost() *post {
	next := 0
	for i, p := range r.posts {
		blocked := slices.ContainsFunc(r.posts[:i], func(q *post) bool { return !p.mayOvertake(q) })
		if !blocked && p.sortsBefore(r.posts[next]) {
			next = i
		}
		if !p.waits() && p.what != "register" {
			break // no post overtakes a write
		}
	}
	p := r.posts[next]
	copy(r.posts[1:], r.posts[:next])
	r.posts[0] = nil
	r.posts = r.posts[1:]
	return p
}
