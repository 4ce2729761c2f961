//go:build !go1.26

package conformance

import (
	"slices"
	"strings"
	"sync"

	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// A goroutineSet identifies the goroutines of a trial (one execution of a test case). Go 1.25 does not print
// profiler labels in stack traces, so the set follows parent-child relationships instead. It contains the
// descendants of the goroutine that runs the trial and, in a synctest bubble, every new goroutine of the bubble. It
// misses a goroutine whose parent started and exited between two stack dumps.
type goroutineSet struct {
	bubble string          // number of the trial's bubble, or "" outside a bubble
	before map[string]bool // IDs of the goroutines that existed before the trial

	mu      sync.Mutex      // guards members
	members map[string]bool // IDs of the goroutine that runs the trial and its descendants
}

// newGoroutineSet must be called on the goroutine that runs the trial.
func newGoroutineSet(string) *goroutineSet {
	f := &goroutineSet{bubble: goroutines.Bubble(goroutines.Own()), before: make(map[string]bool), members: make(map[string]bool)}
	for _, stack := range dump() {
		id, _ := goroutineIDs(stack)
		f.before[id] = true
	}
	f.members[goroutines.ID()] = true
	return f
}

// filter returns the stacks that belong to the trial. It modifies the stacks slice.
func (f *goroutineSet) filter(stacks []string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	stacks = slices.DeleteFunc(stacks, func(stack string) bool {
		id, _ := goroutineIDs(stack)
		return f.before[id]
	})
	for n := 0; n != len(f.members); { // repeat, because a child may be listed before its parent
		n = len(f.members)
		for _, stack := range stacks {
			id, parent := goroutineIDs(stack)
			if f.members[parent] || f.bubble != "" && goroutines.Bubble(stack) == f.bubble {
				f.members[id] = true
			}
		}
	}
	return slices.DeleteFunc(stacks, func(stack string) bool {
		id, _ := goroutineIDs(stack)
		return !f.members[id]
	})
}

// goroutineIDs returns the IDs of the goroutine with the given stack and of the goroutine that started it.
func goroutineIDs(stack string) (id, parent string) {
	id, _, _ = strings.Cut(strings.TrimPrefix(stack, "goroutine "), " ")
	_, parent, _ = strings.Cut(stack, " in goroutine ")
	parent, _, _ = strings.Cut(parent, "\n")
	return id, parent
}
