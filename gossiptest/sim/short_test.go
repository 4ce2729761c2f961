package sim_test

import "testing"

// unlessShort returns full, or short under go test -short.
func unlessShort[T any](full, short T) T {
	if testing.Short() {
		return short
	}
	return full
}

// skipIfShort skips the test under go test -short if it is slow. why says what makes it slow.
func skipIfShort(t *testing.T, slow bool, why string) {
	t.Helper()
	if slow && testing.Short() {
		t.Skip("skipped with -short: " + why)
	}
}
