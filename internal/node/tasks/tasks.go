// Package tasks tracks the goroutines of a node, and contains panics in the application code that they call.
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

// Group counts the running goroutines of a node, by name.
type Group struct {
	mu      sync.Mutex // Guards what follows
	running map[string]int
	idle    chan struct{} // closed when the last one ends; nil: wait does not run
}

func (g *Group) Add(name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.running == nil {
		g.running = make(map[string]int)
	}
	g.running[name]++
}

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

// Wait blocks until no goroutine runs, or expired is closed. It returns the names of those that
// still run. No goroutine may start while it waits.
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

// names returns the names of the running goroutines, sorted: "callback \"a\", dial 10.0.0.1:7946 (2)".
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

// ErrGoexit says that a callback or plug-in has ended its goroutine.
var ErrGoexit = errors.New("called runtime.Goexit")

// PanicError is a panic of a callback or plug-in.
type PanicError struct {
	Value any
	stack []byte
}

func (e *PanicError) Error() string { return fmt.Sprintf("panic: %v\n%s", e.Value, e.stack) }

// Guard calls f, which calls a callback or plug-in, and returns a panic as an error.
func Guard(f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = &PanicError{v, debug.Stack()}
		}
	}()
	return f()
}
