// Package simhook defines optional interfaces by which a simulated clock replaces decisions of the Go
// scheduler: when the goroutines of a node start, and in which order calls of the application enter
// it. Such a clock can also trace the inputs and outputs of the node's core.
package simhook

import "github.com/grapevine-go/grapevine/internal/core"

// Scheduler is an optional interface of a clock.Clock. A node with such a clock starts all its
// goroutines by Go.
//
// The methods are safe for concurrent use. Go and Post do not call f before they return, so their
// caller may hold a lock that f takes.
type Scheduler interface {
	// Go runs f on a new goroutine at some later time. It is the n-th goroutine of this name that
	// the node starts.
	Go(name string, n uint64, f func())

	// Post runs f soon. It passes a command to the node without waiting for a result. f must not block.
	//
	// Commands take effect in call order, whichever goroutines post them. what, key and value describe
	// the command. With them, a Scheduler can give a fixed order to concurrent commands whose callers cannot
	// observe it: "sync", "catch up" and "gossip" may be delayed, and two "register" may change places.
	Post(what, key, value string, f func())

	// Gate blocks until it is the caller's turn to return from a call that has waited. what describes the
	// call.
	Gate(what string)
}

// Batcher is an optional interface of a Scheduler that decides how the inputs of
// the core are batched. The batches that the event loop takes from its inbox
// depend on goroutine timing, so a reproducible simulation cannot use them.
type Batcher interface {
	// More is called before each step of the core, and returns core.Input.More
	// for that step. After it has returned true, the Batcher may call flush to
	// ask for another step, which ends the batch. flush must not block.
	More(flush func()) bool
}

// Of returns the Scheduler of a clock, nil if the clock has none.
func Of(clock any) Scheduler {
	s, _ := clock.(Scheduler)
	return s
}

// Times is an optional interface of a clock.Clock whose wall time can jump while its monotonic time
// does not. Only package time can create a time.Time that shows this.
type Times interface {
	// Times returns the time in nanoseconds: mono since an arbitrary instant, wall since the Unix epoch.
	Times() (mono, wall int64)
}

// Tracer is an optional interface of a clock.Clock that observes the inputs and outputs of a node's core.
type Tracer interface {
	// Begin is called before the node starts, with the configuration of its core.
	Begin(cfg core.Config)

	// Step is called by the node's loop after each step of its core. It must not keep its arguments.
	Step(now core.Now, in *core.Input, out *core.Outputs)
}
