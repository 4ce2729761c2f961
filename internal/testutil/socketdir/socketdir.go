// Package socketdir creates temporary directories for Unix sockets.
package socketdir

import (
	"os"
	"testing"
)

// New returns an empty directory that is removed when the test finishes, and whose path leaves room for the name of a
// socket. The path from t.TempDir may not, because it contains the name of the test: macOS allows a socket's path 103
// bytes, of which its temporary directory takes 49.
func New(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
