package conformance

import (
	"slices"
	"testing"
)

// ResolverGaps runs the named cases in the order of the suite, and returns the list with which the suite would end.
func ResolverGaps(t *testing.T, h ResolverHarness, names ...string) (list string, err error) {
	var unchecked, unsure []gap
	for _, c := range ResolverCases(h) {
		if !slices.Contains(names, c.Name) {
			continue
		}
		result := c.outcome(t, h)
		if result.err != nil {
			return "", result.err
		}
		for _, part := range result.unchecked {
			unchecked = append(unchecked, gap{c.Name, part})
		}
		for _, part := range result.unsure {
			unsure = append(unsure, gap{c.Name, part})
		}
	}
	return showUnchecked(unchecked, unsure), nil
}

// MostTransports returns the largest number of transports that a case needs.
func MostTransports() (n int) {
	for _, c := range transportCases() {
		n = max(n, c.nodes)
	}
	return n
}
