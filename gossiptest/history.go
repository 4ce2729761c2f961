package gossiptest

import (
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/equal"
)

// A History records the requests that clients make and the responses they get, so that a test can check a
// consistency model such as linearizability for a register or a lock service. The check itself is done by a checker
// such as the one in the module gossiptest/linearizability, which uses porcupine:
//
//	h := gossiptest.NewHistory(s)
//	s.At(2*time.Second, func() {
//		h.Do(0, write("a"), func() (any, error) {
//			return c.Ask(1, func(r *register) (any, error) { return nil, r.Write("a") })
//		})
//	})
//	s.At(3*time.Second, func() {
//		h.Do(1, read{}, func() (string, error) { return c.Ask(2, (*register).Read) })
//	})
//	s.RunFor(30 * time.Second)
//	h.Check(linearizability.Checker(register, nil))
//
// A checker of your own must accept any result for an operation whose Output is nil. To find rare violations, make
// operations overlap by raising the latency and sending requests often.
//
// A History is safe for concurrent use.
type History struct {
	sim *Sim

	mu         sync.Mutex           // guards the following fields
	last       time.Duration        // the latest result of uniqueTime
	operations []*numberedOperation // in call order
}

// An Operation is one request in a [History], with its result.
type Operation struct {
	Client int   // the client that made the request
	Input  any   // the request
	Output any   // the response, or nil if the outcome is unknown
	Err    error // the error that the operation returned, if any

	// Call and Return are the virtual times at which the operation started and returned. All recorded times in a
	// History are distinct: simultaneous events are recorded 1ns apart. Return is math.MaxInt64 if the operation
	// has not returned or returned an error. Its outcome is then unknown: it may take effect at any time after
	// Call, or never.
	Call, Return time.Duration
}

// Equal reports whether o and other have equal fields, for go-cmp. Inputs and outputs are compared with their Equal
// methods, with proto.Equal, or else as by reflect.DeepEqual.
func (o Operation) Equal(other Operation) bool {
	return o.Client == other.Client && o.Call == other.Call && o.Return == other.Return && equal.Errors(o.Err, other.Err) &&
		equal.Values(o.Input, other.Input) && equal.Values(o.Output, other.Output)
}

// String describes the request and its result.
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

// NewHistory returns an empty History for the run s.
func NewHistory(s *Sim) *History { return &History{sim: s} }

// Do calls f immediately as an operation of the test, like [Sim.Do], and records its result. The client argument is
// a client number, starting at 0. The input argument describes the request; failure reports format it with
// fmt.Sprint.
//
// Do records deep copies of the input, before it calls f, and of the result, when f returns. Otherwise a service that later
// changes a slice or map that it has returned would change the history. A checker must therefore compare what pointers point to,
// and not the pointers. Nothing may modify a value while it is being copied.
//
// The copies include unexported fields. They share only the parts whose identity matters: comparable errors, the keys of maps,
// functions, channels, unsafe and atomic pointers, contexts, files, nodes and hosts. [errors.Is] works on a copy, and a copy of
// a [time.Time] is equal to it.
//
// An operation that returns an error may still have taken effect. If the error proves that it did not, as a "not
// the leader" error does, omit the operation in [History.Check] to make the check faster.
func (h *History) Do[R any](client int, input any, f func() (output R, err error)) {
	o := &numberedOperation{Client: client, Input: deepCopy(input), Return: math.MaxInt64}
	h.sim.perform(h.describe(o), false, func(n int) bool {
		h.mu.Lock()
		o.n, o.Call = n, h.uniqueTime()
		h.operations = append(h.operations, o)
		h.mu.Unlock()
		return h.sim.count(&h.sim.coverage.history, func() error {
			result, err := f()
			output, recordedErr := deepCopy[any](result), deepCopy(err)
			h.mu.Lock()
			defer h.mu.Unlock()
			o.Err = recordedErr
			if err == nil {
				o.Output, o.Return = output, h.uniqueTime()
			}
			return err
		})
	})
}

// uniqueTime returns the current virtual time, raised if necessary so that each result is later than the previous one.
// h.mu must be held.
func (h *History) uniqueTime() time.Duration {
	h.last = max(h.last+1, h.sim.Now())
	return h.last
}

// describe returns a function that formats o. Formatting is deferred so that the text includes the operation's
// result.
func (h *History) describe(o *numberedOperation) func() string {
	return func() string {
		h.mu.Lock()
		defer h.mu.Unlock()
		return o.String()
	}
}

// Check calls ok with the operations recorded so far, in call order, and reports a failure if ok returns false. The
// failure shows a minimal set of operations that contradict each other. To find that set, ok is called again with
// subsets after the run has ended, so its result must depend only on its argument.
func (h *History) Check(ok func(operations []Operation) bool) {
	h.mu.Lock()
	c := &contradiction{ok: ok}
	for _, o := range h.operations {
		c.all = append(c.all, *o)
	}
	h.mu.Unlock()
	h.sim.mu.Lock()
	h.sim.coverage.emptyHistory = len(c.all) == 0
	h.sim.mu.Unlock()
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
