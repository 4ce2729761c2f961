package shortrun

import "testing"

// Size returns the size of a workload: short under -short, and otherwise complete.
func Size[T any](complete, short T) T {
	if testing.Short() {
		return short
	}
	return complete
}

// Rows returns the rows of a table, or under -short the first row and every nth after it.
func Rows[T any](n int, rows []T) []T {
	if !testing.Short() {
		return rows
	}
	var sample []T
	for i := 0; i < len(rows); i += n {
		sample = append(sample, rows[i])
	}
	return sample
}

// Skip skips a test under -short. The reason says what makes the test slow.
func Skip(t testing.TB, reason string) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipped with -short: " + reason)
	}
}
