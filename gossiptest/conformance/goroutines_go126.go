//go:build go1.26

package conformance

import (
	"slices"
	"strings"
)

// family finds the goroutines of a trial by their label, which stack traces show from Go 1.26 on.
type goroutineSet struct{ label string }

func newGoroutineSet(label string) *goroutineSet { return &goroutineSet{label} }

// among returns the stacks that belong to the trial. It changes stacks.
func (f *goroutineSet) filter(stacks []string) []string {
	return slices.DeleteFunc(stacks, func(stack string) bool {
		header, _, _ := strings.Cut(stack, "\n")
		return !strings.Contains(header, f.label)
	})
}
