//go:build !go1.26

package conformance

import (
	"slices"
	"strings"
	"sync"

	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// family finds the goroutines of a trial by who started them, since Go 1.25 prints no labels: in a
// bubble, all that are new; elsewhere, descendants of the goroutine that runs the trial. It misses
// those whose parent began and ended between two looks.
type goroutineSet struct {
	bubble string          // number of the trial's bubble; "" if it is in none
	before map[string]bool // IDs of the goroutines that are older than the trial

	mu      sync.Mutex      // guards members
	members map[string]bool // IDs of the goroutine that runs the trial, and of its descendants
}

// newFamily is called by the goroutine that runs the trial.
func newGoroutineSet(string) *goroutineSet {
	f := &goroutineSet{bubble: goroutines.Bubble(goroutines.Own()), before: make(map[string]bool), members: make(map[string]bool)}
	for _, stack := range dump() {
		id, _ := goroutineIDs(stack)
		f.before[id] = true
	}
	f.members[goroutines.ID()] = true
	return f
}

// among returns the stacks that belong to the trial. It changes stacks.
func (f *goroutineSet) filter(stacks []string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	stacks = slices.DeleteFunc(stacks, func(stack string) bool {
		id, _ := goroutineIDs(stack)
		return f.before[id]
	})
	for n := 0; n != len(f.members); { // children may stand before their parents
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

// parentage returns the IDs of a goroutine and of the one that started it.
func goroutineIDs(stack string) (id, parent string) {
	id, _, _ = strings.Cut(strings.TrimPrefix(stack, "goroutine "), " ")
	_, parent, _ = strings.Cut(stack, " in goroutine ")
	parent, _, _ = strings.Cut(parent, "\n")
	return id, parent
}
