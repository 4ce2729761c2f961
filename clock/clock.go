// Package clock defines the source of time and timers for a gossip node.
//
// [System] returns the real clock. [From] builds a Clock from two functions, and [Wrap] adapts a clock from
// github.com/benbjohnson/clock. For tests, package gossiptest provides a manual clock.
//
// You can also implement [Clock] and [Timer] yourself. Their doc comments are the complete contract, and TestClock
// in package gossiptest/conformance checks an implementation against it.
package clock

import (
	"time"

	bclock "github.com/benbjohnson/clock"
)

// Clock tells the time and schedules function calls. A Clock must be safe for concurrent use.
//
// A node calls its Clock and the Clock's timers directly from its event loop. A slow method therefore delays the whole
// node, including its heartbeats, and one that blocks hangs it. A panic in a method, or a nil Timer, crashes the process. The node
// spins if AfterFunc calls its function directly. If a method calls runtime.Goexit on the event loop, as a mock does, the node stops.
//
// A clock that only a test advances should implement [Manual]. A wrapper must pass on what the plugin that it wraps knows, for
// example with an Unwrap method. For a clock, that means Manual.
type Clock interface {
	// Now returns the current time. It must not block. Time must never go backward from one call to the next, as
	// measured by [time.Time.Before] and [time.Time.Sub]. Those methods use the monotonic reading if there is one,
	// so the wall time may still jump in either direction when the system clock is set. A clock that follows the
	// system's time must keep the monotonic reading of [time.Now], which UTC, In, Round and Truncate drop.
	Now() time.Time

	// AfterFunc must call f once, as soon as d has elapsed, unless the returned timer is stopped or reset first. If
	// d is zero or negative, f is due immediately. When f runs, Now must report the time at which f was due, or a
	// later time.
	//
	// The clock chooses the goroutine that runs f. The system clock starts a new goroutine for each call, whereas a
	// manual clock may run functions one by one on the goroutine that advances it. AfterFunc and Reset must never
	// call f directly, because their caller may hold a lock that f acquires. Functions that are due at the same
	// time may run in any order.
	//
	// The clock must not hold any of its locks while f runs. This allows f to call any method of the clock or its
	// timers, including Reset on its own timer. The function should not block, because that may delay other timers.
	//
	// Once the time of a timer has passed, the clock must not retain it unless it is pending again.
	AfterFunc(d time.Duration, f func()) Timer
}

// Timer represents a function call that a [Clock] has scheduled. The *time.Timer that [time.AfterFunc] returns
// implements it.
//
// A timer is pending from its creation, and from each Reset, until its function is called or the timer is stopped.
// A Timer must be safe for concurrent use.
type Timer interface {
	// Stop cancels the scheduled call. It must not wait for a function that is already running.
	//
	// Stop has two outcomes:
	//   1. true: the timer was pending, and its function will not be called.
	//   2. false: the timer was not pending, because it was already stopped or its function has been called. The
	//      function may still be running.
	Stop() bool

	// Reset schedules the function to run after d, whether or not the timer is pending. The duration has the same
	// meaning as in AfterFunc.
	//
	// Reset has two outcomes:
	//   1. true: the timer was pending, and the new call replaces the one that was scheduled.
	//   2. false: the timer was not pending. An earlier call of its function may still be running. If the clock
	//      starts a goroutine for each call, the two calls may overlap.
	Reset(d time.Duration) bool
}

// System returns the real clock, which is backed by package time. Inside a testing/synctest bubble, it follows the
// bubble's fake time.
func System() Clock { return From(time.Now, time.AfterFunc) }

// From builds a Clock from two functions, which together must satisfy the contract of [Clock]. T is the timer type
// that afterFunc returns, so the real clock of another library needs no adapter:
//
//	clock.From(time.Now, time.AfterFunc)
//	clock.From(c.Now, c.AfterFunc) // any c with these two methods
//
// Not every fake clock satisfies the contract; "A clock" in docs/plugins.md says which work.
func From[T Timer](now func() time.Time, afterFunc func(time.Duration, func()) T) Clock {
	return from[T]{now, afterFunc}
}

type from[T Timer] struct {
	now       func() time.Time
	afterFunc func(time.Duration, func()) T
}

func (c from[T]) Now() time.Time { return c.now() }

func (c from[T]) AfterFunc(d time.Duration, f func()) Timer { return c.afterFunc(d, f) }

// Wrap adapts a clock from github.com/benbjohnson/clock to a [Clock]. That package's real clock, which its New
// function returns, satisfies the whole contract.
//
// For the package's Mock, the result implements [Manual]. Move a Mock with gossiptest.Advance, which waits for the
// nodes to react. A test that calls the Mock's Add or Set itself meets limitations that the manual clock in gossiptest
// does not have:
//   - Each timer that fires costs 1 ms, because Mock sleeps to let other goroutines run. In a testing/synctest bubble,
//     the sleep advances the bubble's time instead of taking real time.
//   - Timer functions run on their own goroutines. Outside a bubble, Add and Set may return before the functions
//     finish, and a function that resets its own timer may do so too late for the Add that triggered it.
//   - A timer with a zero or negative duration does not fire until the next Add or Set; Add(0) is enough. A
//     negative duration briefly moves the clock backward.
//   - A Stop or Reset that races with Add or Set may return true even though the function is called.
//   - Calling Set with an earlier time makes Now go backward.
//   - Add and Set are not safe for concurrent use, and the cost of firing a timer grows with the number of pending
//     timers.
//
// Mock can also hang when a channel-based timer is reset before its channel is read. That does not affect Wrap,
// which uses only AfterFunc.
//
// A node accepts the contexts of the Mock's WithTimeout and WithDeadline. Such a context cancels a call and its handler
// when the Mock reaches the deadline, with these limitations:
//   - The handler sees the deadline only if it is over a second ahead of the real time, and is then also canceled at
//     that real time. If the Mock's time is in the past, context.WithTimeout sets no timer, so derive further timeouts
//     with the Mock too.
//   - A node does not recognize a context of your own type that holds the Mock's context in a named field. A node on
//     the system clock takes its deadline for a real one, and a call or a shutdown can then hang. To avoid that, give
//     the nodes the manual clock too.
//   - The context's Err method has a data race, so call it only after Done is closed, as a node does.
func Wrap(c bclock.Clock) Clock {
	wrapped := From(c.Now, c.AfterFunc)
	if m, ok := c.(*bclock.Mock); ok {
		return mock{wrapped, m}
	}
	return wrapped
}
