// Package tasks tracks the goroutines of a node, and recovers from panics in the application code that they call.
package tasks

import (
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
)

// A Group counts running goroutines by name. It is like a sync.WaitGroup, except that Wait can time out and report
// which goroutines are stuck. The zero value is ready to use, and a Group is safe for concurrent use.
type Group struct {
	mu      sync.Mutex // guards the fields below
	running map[string]int
	// idle is set by Wait and closed when the last goroutine finishes.
	idle chan struct{}
}

// Add registers a goroutine that is about to start. Several goroutines may share a name.
func (g *Group) Add(name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.running == nil {
		g.running = make(map[string]int)
	}
	g.running[name]++
}

// Done records that a goroutine with the given name has finished.
func (g *Group) Done(name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.running[name]--; g.running[name] == 0 {
		delete(g.running, name)
	}
	if len(g.running) == 0 && g.idle != nil {
		close(g.idle)
		g.idle = nil
	}
}

// Wait blocks until all goroutines have finished or the given channel is closed. It returns the names of the
// goroutines that are still running, or "" if all have finished. During Wait, Add may only be called
// while another goroutine of the group is running.
func (g *Group) Wait(expired <-chan struct{}) (running string) {
	idle := make(chan struct{})
	g.mu.Lock()
	if len(g.running) > 0 {
		g.idle = idle
	} else {
		close(idle)
	}
	g.mu.Unlock()
	select {
	case <-idle:
	case <-expired:
	}
	return g.names()
}

// names returns the names of the running goroutines, sorted and separated by commas. If several goroutines have the
// same name, the name appears once, followed by their number in parentheses:
//
//	callback "a", dial 10.0.0.1:7946 (2)
func (g *Group) names() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	var names []string
	for _, name := range slices.Sorted(maps.Keys(g.running)) {
		if n := g.running[name]; n > 1 {
			name = fmt.Sprintf("%s (%d)", name, n)
		}
		names = append(names, name)
	}
	return strings.Join(names, ", ")
}

// ErrGoexit reports that a callback or plugin called runtime.Goexit. Guard cannot intercept Goexit, so callers set
// their result to ErrGoexit before calling Guard and read the result in a deferred function.
var ErrGoexit = errors.New("called runtime.Goexit")

// A PanicError is a panic that Guard recovered.
type PanicError struct {
	// Value is the argument of the call to panic.
	Value any
	stack []byte
}

// Error returns the panic value followed by the stack trace.
func (e *PanicError) Error() string { return fmt.Sprintf("panic: %v\n%s", e.Value, e.stack) }

// Guard calls f and returns its error. If f panics, Guard returns a *PanicError, so that a faulty callback or
// plugin cannot crash the process.
func Guard(f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = &PanicError{v, debug.Stack()}
		}
	}()
	return f()
}
