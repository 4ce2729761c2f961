package goroutines

import (
	"slices"
	"strings"
)

// IDOf returns the ID of the goroutine with the given stack trace.
func IDOf(stack string) string {
	id, _, _ := strings.Cut(strings.TrimPrefix(stack, "goroutine "), " ")
	return id
}

// Creator returns the ID of the goroutine that started the one with the given stack trace, or "" if the runtime did.
func Creator(stack string) string {
	_, id, _ := strings.Cut(stack, " in goroutine ")
	id, _, _ = strings.Cut(id, "\n")
	return id
}

// Position returns a stack trace without the goroutine's state, which includes how many minutes it has waited. It stays
// the same for as long as the goroutine does not run.
func Position(stack string) string {
	_, calls, _ := strings.Cut(stack, "\n")
	return IDOf(stack) + "\n" + calls
}

// hasState reports whether the state in a stack trace begins with one of the prefixes.
func hasState(stack string, prefixes ...string) bool {
	_, state, _ := strings.Cut(stack, "[")
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(state, p) })
}

// awaitsEvent reports whether a goroutine waits for something other than a processor or a lock.
func awaitsEvent(stack string) bool {
	return hasState(stack, "chan receive", "chan send", "select", "sleep", "IO wait", "coroutine", "sync.Cond.Wait",
		"sync.WaitGroup.Wait", "synctest.", "finalizer wait", "cleanup wait", "trace reader") ||
		strings.Contains(stack, "\nos/signal.signal_recv(") // waits for signals in a system call
}

// AwaitsMutex reports whether a goroutine is blocked on a sync.Mutex or a sync.RWMutex.
func AwaitsMutex(stack string) bool { return hasState(stack, "sync.Mutex.", "sync.RWMutex.") }

// IsDurablyBlocked reports whether a goroutine is blocked in a way that lets the time of its bubble advance. The mark in the
// stack trace is not enough, because the runtime does not promise to drop it after the goroutine has been woken.
func IsDurablyBlocked(stack string) bool {
	head, _, _ := strings.Cut(stack, "\n")
	return strings.Contains(head, "(durable)") && !hasState(head, "runnable", "running", "syscall", "preempted", "copystack")
}

// IsActive reports whether a goroutine is running, is in a system call, or will continue as soon as the process gets a
// processor. That includes the many states in which it waits for the runtime, for example for the garbage collector.
func IsActive(stack string) bool {
	if hasState(stack, "semacquire") {
		// Package poll locks a file in this way, and the overlay of gossiptest/locks makes bubbles take turns. All
		// other semaphores belong to the runtime, which holds them only while it stops the world.
		_, calls, _ := strings.Cut(stack, "\n")
		return !strings.HasPrefix(calls, "internal/poll.") && !strings.HasPrefix(calls, "internal/synctest.Run(")
	}
	return !awaitsEvent(stack) && !AwaitsMutex(stack)
}
