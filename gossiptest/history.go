package gossiptest

import (
	"fmt"
	"math"
	"sync"
	"time"
)

// History records what clients ask of the hosts, and what they are told. So a test can check that the answers
// fit together, as those of a register or a lock service must. A checker such as
// github.com/anishathalye/porcupine decides whether they do:
//
//	h := gossiptest.NewHistory(s)
//	s.At(2*time.Second, func() {
//		h.Do(0, write("a"), func() (any, error) {
//			return c.Ask(1, func(r *register) (any, error) { return nil, r.Write("a") })
//		})
//	})
//	s.At(3*time.Second, func() {
//		h.Do(1, read{}, func() (any, error) { return c.Ask(2, (*register).Read) })
//	})
//	s.RunFor(30 * time.Second)
//	h.Check(func(operations []gossiptest.Operation) bool {
//		var list []porcupine.Operation
//		for _, o := range operations {
//			if o.Return == math.MaxInt64 && o.Input == (read{}) {
//				continue // a read without an answer changes nothing, and a checker needs long for many of them
//			}
//			list = append(list, porcupine.Operation{
//				ClientId: o.Client, Input: o.Input, Output: o.Output, Call: int64(o.Call), Return: int64(o.Return),
//			})
//		}
//		return porcupine.CheckOperations(register, list)
//	})
//
// The model must accept any answer where Output is nil. To find rare contradictions, have operations overlap:
// raise the latency, and ask often.
//
// A History is safe for concurrent use.
type History struct {
	sim *Sim

	mu         sync.Mutex    // guards the following fields
	last       time.Duration // latest time of a call or return
	operations []*recorded   // in the order of their calls
}

// Operation is one operation of a [History].
type Operation struct {
	Client int   // who asked
	Input  any   // what the client asked
	Output any   // nil if the outcome is unknown
	Err    error // returned by the operation

	// Call and Return are times of the run. No two are equal: of events at the same instant, each is recorded
	// 1ns after the one before. Return is math.MaxInt64 if the outcome is unknown, since the operation has not
	// returned or has returned an error: it may take effect at any time after Call, or never.
	Call, Return time.Duration
}

// String says what the client has asked, and the answer.
func (o Operation) String() string {
	answer, at := "no answer", o.Return.Round(time.Microsecond)
	switch {
	case o.Err != nil:
		answer = "error: " + o.Err.Error()
	case o.Return == math.MaxInt64:
	case o.Output == nil:
		answer = fmt.Sprintf("done at %v", at)
	case o.Output == "":
		answer = fmt.Sprintf(`answer "" at %v`, at)
	default:
		answer = fmt.Sprintf("answer %v at %v", o.Output, at)
	}
	return fmt.Sprintf("client %d: %v, %s", o.Client, o.Input, answer)
}

// NewHistory returns an empty History of a run.
func NewHistory(s *Sim) *History { return &History{sim: s} }

// Do calls f at once, as an operation of the test, like [Sim.Do], and records what it returns. client is a
// number from 0, and input says what f does. A failure shows input as fmt.Sprint does.
//
// If f returns an error, the operation may still have taken effect. If the error says that it has not, as
// that of a host that is not the leader, leave the operation out in [History.Check]: this makes the check
// faster.
func (h *History) Do(client int, input any, f func() (output any, err error)) {
	o := &recorded{Operation: Operation{Client: client, Input: input, Return: math.MaxInt64}}
	h.sim.perform(h.describe(o), false, func(n int) {
		h.mu.Lock()
		o.n, o.Call = n, h.tick()
		h.operations = append(h.operations, o)
		h.mu.Unlock()
		output, err := f()
		h.mu.Lock()
		defer h.mu.Unlock()
		if o.Err = err; err == nil {
			o.Output, o.Return = output, h.tick()
		}
	})
}

// tick returns the current time, or 1ns more than the time it last returned. h.mu is locked.
func (h *History) tick() time.Duration {
	h.last = max(h.last+1, h.sim.Now())
	return h.last
}

// describe returns a function that describes an operation.
func (h *History) describe(o *recorded) func() string {
	return func() string {
		h.mu.Lock()
		defer h.mu.Unlock()
		return o.String()
	}
}

// Check fails the test if ok returns false for the operations so far, which are in the order of their calls.
// The failure shows the few operations that contradict each other. To find them, it calls ok again after the
// run, with some of the operations: ok must depend on nothing else.
func (h *History) Check(ok func(operations []Operation) bool) {
	h.mu.Lock()
	c := &contradiction{ok: ok}
	for _, o := range h.operations {
		c.all = append(c.all, *o)
	}
	h.mu.Unlock()
	if ok(plain(c.all)) {
		return
	}
	h.sim.mu.Lock()
	if h.sim.contradiction == nil {
		h.sim.contradiction = c
	}
	h.sim.mu.Unlock()
	h.sim.Errorf("the answers to the clients contradict each other")
}
