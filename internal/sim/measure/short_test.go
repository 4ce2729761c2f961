package measure_test

import "testing"

// skipIfShort skips the test under go test -short if it is slow. why says what makes it slow.
func skipIfShort(t *testing.T, slow bool, why string) {
	t.Helper()
	if slow && testing.Short() {
		t.Skip("skipped with -short: " + why)
	}
}
