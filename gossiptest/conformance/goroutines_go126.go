//go:build go1.26

package conformance

import (
	"slices"
	"strings"
)

// A goroutineSet identifies the goroutines of a trial (one execution of a test case) by their profiler label. Stack
// traces show these labels in Go 1.26 and later.
type goroutineSet struct{ label string }

func newGoroutineSet(label string) *goroutineSet { return &goroutineSet{label} }

// filter returns the stacks that belong to the trial. It modifies the stacks slice.
func (f *goroutineSet) filter(stacks []string) []string {
	return slices.DeleteFunc(stacks, func(stack string) bool {
		header, _, _ := strings.Cut(stack, "\n")
		return !strings.Contains(header, f.label)
	})
}
