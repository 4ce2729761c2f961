package shortrun

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// OnlyRows skips the subtest t under -short, unless its name, as it was passed to Run, is one of the given ones.
func OnlyRows(t *testing.T, names ...string) {
	t.Helper()
	if !isRow(t, names) {
		Skip(t, "other rows of the table stand for this one")
	}
}

// OnlyRowsUnlessFull is like OnlyRows, but also skips the other rows in the complete tests; see [IsFull].
func OnlyRowsUnlessFull(t *testing.T, names ...string) {
	t.Helper()
	if !isRow(t, names) {
		SkipUnlessFull(t, "other rows of the table stand for this one")
	}
}

func isRow(t *testing.T, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(t.Name(), "/"+strings.ReplaceAll(name, " ", "_")) })
}

// IsFull reports whether GRAPEVINE_FULL is set, which enables the workloads that are too large for the complete tests.
func IsFull() bool { return os.Getenv("GRAPEVINE_FULL") != "" }

// SkipUnlessFull skips a test unless [IsFull]. The reason says what makes the test slow.
func SkipUnlessFull(t testing.TB, reason string) {
	t.Helper()
	if !IsFull() {
		t.Skip("needs GRAPEVINE_FULL=1: " + reason)
	}
}

// FullSize returns full if [IsFull], and otherwise the result of [Size].
func FullSize[T any](full, complete, short T) T {
	if IsFull() {
		return full
	}
	return Size(complete, short)
}
