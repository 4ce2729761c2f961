// Package tasks tracks the goroutines of a node.
package tasks

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/grapevine-go/grapevine/internal/node/simhook"
)

// A Group counts running goroutines by name. It is like a sync.WaitGroup, except that Wait can time out and report
// which goroutines are stuck. The zero value is ready to use, and a Group is safe for concurrent use.
type Group struct {
	mu      sync.Mutex // guards the fields below
	running map[string]int
	started map[string]uint64 // used only in simulations
	// idle is set by Wait and closed when the last goroutine finishes.
	idle chan struct{}
}

// Go runs f on a new goroutine. Several goroutines may share a name.
//
// If sched is not nil, it starts the goroutine, and orders it by its name and by the number of earlier calls with that
// name. Changing a name therefore changes the outcome of a simulation with a given random seed, and calls with the same
// name must be made in a deterministic order.
func (g *Group) Go(sched simhook.Scheduler, name string, f func()) {
	run := func() {
		defer g.done(name)
		f()
	}
	g.mu.Lock()
	if g.running == nil {
		g.running, g.started = make(map[string]int), make(map[string]uint64)
	}
	g.running[name]++
	if sched == nil {
		g.mu.Unlock()
		go run()
		return
	}
	g.started[name]++
	n := g.started[name]
	g.mu.Unlock()
	sched.Go(name, n, run)
}

// done records that a goroutine with the given name has finished.
func (g *Group) done(name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running[name]--
	if g.running[name] == 0 {
		delete(g.running, name)
	}
	if len(g.running) == 0 && g.idle != nil {
		close(g.idle)
		g.idle = nil
	}
}

// Wait blocks until all goroutines have finished or the given channel is closed. It returns the names of the
// goroutines that are still running, or "" if all have finished. During Wait, Go may only be called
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
	return g.Names("")
}

// IsRunning reports whether a goroutine with the given name is running.
func (g *Group) IsRunning(name string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.running[name] > 0
}

// Names returns the names of the running goroutines that begin with prefix, sorted and separated by commas. If several
// goroutines have the same name, the name appears once, followed by their number in parentheses:
//
//	callback "a", dial 10.0.0.1:7946 (2)
func (g *Group) Names(prefix string) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	var names []string
	for _, name := range slices.Sorted(maps.Keys(g.running)) {
		if !strings.HasPrefix(name, prefix) {
			continue
		}
		if n := g.running[name]; n > 1 {
			name = fmt.Sprintf("%s (%d)", name, n)
		}
		names = append(names, name)
	}
	return strings.Join(names, ", ")
}
