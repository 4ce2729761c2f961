// Package testenv hides differences between operating systems from the tests of gossipd.
package testenv

import (
	"os"
	"os/exec"
	"runtime"
	"testing"
)

// SocketDir returns an empty directory that is removed when the test finishes, and whose path leaves room for the name
// of a socket. The path from t.TempDir may not, because it contains the name of the test: macOS allows a socket's path
// 103 bytes, of which its temporary directory takes 49.
func SocketDir(t testing.TB) string {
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

// NeedShell skips the test on Windows if sh is not installed. Every other system has it.
func NeedShell(t testing.TB) {
	t.Helper()
	if _, err := exec.LookPath("sh"); err != nil && runtime.GOOS == "windows" {
		t.Skip("requires sh in the PATH, which Git for Windows provides")
	}
}

// NeedUnix skips the test on Windows, which does not have the named feature.
func NeedUnix(t testing.TB, feature string) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no " + feature)
	}
}
