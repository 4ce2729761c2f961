package sim

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/sim/tracehash"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// lookahead executes steps of nodes before their turn, on several processors. It takes only steps that the
// network predicts, because nothing else can happen to the node first. The result of a step is kept until its
// turn and applied then, in the same order and with the same effect as without lookahead.
//
// A step needs the core of its node, and data that does not change meanwhile. Everything else
// belongs to the goroutine that runs the Swarm. That goroutine applies the results, and takes steps
// itself while it would have to wait.
//
// Nobody may see a core that is ahead. Functions of After cannot, since the prediction stops at
// them. If functions such as OnLearn are called between events, lookahead is off. After an error,
// some cores may be one step ahead, but the trace is not.
type lookahead struct {
	procs     int // maximum number of goroutines that take steps; 0: no step is taken ahead
	minQueued int // number of waiting steps that justify another goroutine

	ring      []aheadSteps  // ring buffer
	predicted atomic.Uint64 // number of steps predicted so far
	started   atomic.Uint64 // number of these that have been started
	running   atomic.Int32  // number of running helpers
	helpers   sync.WaitGroup
}

const (
	maxPredicted = 512  // maximum number of predicted steps
	manyNodes    = 1000 // number of nodes from which on it is worthwhile
	maxProcs     = 4    // one goroutine applies all results, in a fourth of the time of the steps
)

// aheadSteps is a predicted input of a node: a frame or a deadline. It also covers the notifications
// that the resulting frames were sent.
type aheadSteps struct {
	node  *node
	now   core.Now
	link  simnet.ID // 0: a deadline
	raw   []byte
	frame *wire.Frame // nil if raw could not be decoded
	steps []outcome
	next  int         // index of the next outcome to apply
	done  atomic.Bool // true once the goroutine that took the steps no longer uses it
}

// outcome is the result of a step.
type outcome struct {
	link  core.LinkID // link of the input
	trace uint64      // trace of the node up to and including this step
	out   core.Outputs
}

// queueAhead queues the steps that are predicted up to the given instant, as far as there is room,
// and starts helpers.
func (s *Swarm) queueAhead(until int64) {
	a := &s.lookahead
	if a.ring == nil {
		a.ring = make([]aheadSteps, maxPredicted)
	}
	made := a.predicted.Load()
	for {
		f, ok := s.net.Predict(until, maxPredicted)
		if !ok {
			break
		}
		n, e := &s.nodes[f.Host], &a.ring[made%maxPredicted]
		e.node, e.now, e.link, e.raw = n, s.clockAt(n, f.Mono), f.Link, f.Frame
		e.frame, e.steps, e.next = nil, e.steps[:0], 0
		e.done.Store(false)
		n.ahead = e
		made++
		a.predicted.Store(made)
	}
	if made-a.started.Load() >= uint64(a.minQueued) && int(a.running.Load()) < min(a.procs, runtime.GOMAXPROCS(0))-1 {
		a.running.Add(1)
		a.helpers.Go(func() {
			for s.runAhead() {
			}
			a.running.Add(-1)
		})
	}
}

// runAhead takes a queued step, and reports whether there was one.
func (s *Swarm) runAhead() bool {
	a := &s.lookahead
	for {
		i := a.started.Load()
		if i == a.predicted.Load() {
			return false
		}
		if a.started.CompareAndSwap(i, i+1) {
			e := &a.ring[i%maxPredicted]
			e.run(s)
			e.done.Store(true)
			return true
		}
	}
}

// run executes the steps.
func (e *aheadSteps) run(s *Swarm) {
	in := core.Input{Kind: core.InDeadline}
	if e.link != 0 {
		f, err := wire.Decode(e.raw, limits())
		if err != nil {
			return // reported when the frame is decoded again at its turn
		}
		s.writeLog.shareBodies(f)
		e.frame = f
		in = core.Input{Kind: core.InFrame, Link: core.LinkID(e.link), Frame: f}
	}
	out := e.step(in, e.raw, e.node.trace)
	if len(out.Sends) == 0 || !settled(e.now, out) {
		return
	}
	var room [64]simnet.ID
	sent := room[:0]
	for i := range out.Sends {
		sent = append(sent, simnet.ID(out.Sends[i].Link))
	}
	slices.SortFunc(sent, func(a, b simnet.ID) int { return s.net.Order(int(e.node.id), a, b) })
	for _, l := range sent {
		out = e.step(core.Input{Kind: core.InSent, Link: core.LinkID(l)}, nil, e.steps[len(e.steps)-1].trace)
		if len(out.Sends) > 0 || !settled(e.now, out) {
			return
		}
	}
}

// settled reports whether a step causes nothing else at the same instant before its frames are sent.
// Dials and ends of links come later.
func settled(now core.Now, out *core.Outputs) bool {
	return out.Persist == 0 && !out.Resolve && (out.Next == 0 || out.Next > now.Mono)
}

// step passes an input to the node's core and copies the result, since the core may continue. It
// reuses the slices of earlier results.
func (e *aheadSteps) step(in core.Input, raw []byte, trace uint64) *core.Outputs {
	out := e.node.core.Step(e.now, in)
	e.steps = slices.Grow(e.steps, 1)[:len(e.steps)+1]
	o := &e.steps[len(e.steps)-1]
	o.link, o.trace = in.Link, tracehash.Outputs(tracehash.Input(trace, epoch, e.now, &in, raw), out)
	was := o.out
	o.out = *out
	o.out.Sends = append(was.Sends[:0], out.Sends...)
	o.out.Dials = append(was.Dials[:0], out.Dials...)
	o.out.Closes = append(was.Closes[:0], out.Closes...)
	o.out.Changes = append(was.Changes[:0], out.Changes...)
	o.out.Events = append(was.Events[:0], out.Events...)
	o.out.Replies = append(was.Replies[:0], out.Replies...)
	return &o.out
}

// awaitAhead returns the steps that the node has taken ahead of time, nil if there are none. It waits
// until they are complete.
func (s *Swarm) awaitAhead(n *node) *aheadSteps {
	e := n.ahead
	for e != nil && !e.done.Load() {
		if !s.runAhead() { // another goroutine is executing them
			s.lookahead.helpers.Wait()
		}
	}
	return e
}

// outcome returns the result of the node's next step, nil if it was not taken ahead.
func (s *Swarm) outcome(n *node, in *core.Input) *core.Outputs {
	e := s.awaitAhead(n)
	if e == nil {
		return nil
	}
	if len(e.steps) == 0 {
		n.ahead = nil
		return nil
	}
	o := &e.steps[e.next]
	if o.link != in.Link {
		panic("sim: a node got another input than predicted") // invariant: see simnet.Net.Predict
	}
	if e.next++; e.next == len(e.steps) {
		n.ahead = nil
	}
	n.trace = o.trace
	return &o.out
}

// discardAhead discards all steps taken ahead that will not happen after an error.
func (s *Swarm) discardAhead() {
	for s.runAhead() {
	}
	for i := range s.nodes {
		s.nodes[i].ahead = nil
	}
}
