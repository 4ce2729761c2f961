package shortrun

import (
	"slices"
	"strings"
	"testing"
)

// OnlyRows skips the subtest t under -short, unless its name, as it was passed to Run, is one of the given ones.
func OnlyRows(t *testing.T, names ...string) {
	t.Helper()
	isRow := func(name string) bool { return strings.HasSuffix(t.Name(), "/"+strings.ReplaceAll(name, " ", "_")) }
	if testing.Short() && !slices.ContainsFunc(names, isRow) {
		t.Skip("skipped with -short: other rows of the table stand for this one")
	}
}
