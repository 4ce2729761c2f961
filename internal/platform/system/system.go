// Package system hides differences between operating systems in file locking and socket error codes, and detects simulated time.
package system

import (
	"errors"
	"os"
	"runtime"
)

// ErrLocked is wrapped by the error for a file or directory that is already locked, by this process or another.
var ErrLocked = errors.New("locked")

// RemoveLock removes the file that [Lock] has locked at path, and releases the lock by calling unlock. It ignores errors,
// because a lock file that is left behind does no harm.
func RemoveLock(path string, unlock func() error) {
	if runtime.GOOS == "windows" {
		// A locked file cannot be removed on Windows, which also protects it if another process locks it in between.
		_, _ = unlock(), os.Remove(path)
		return
	}
	// Elsewhere the file must go first, or it might already be the lock of another process.
	_, _ = os.Remove(path), unlock()
}
