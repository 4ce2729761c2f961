//go:build !windows

package filestore

import (
	"errors"
	"os"
	"syscall"

	"github.com/grapevine-go/grapevine/internal/platform/system"
)

// rename renames a file, replacing any existing file at the new path. The rename is not durable until syncDir is
// called.
func rename(from, to string) error { return os.Rename(from, to) }

// isBusy reports whether a rename failed because another program has the file open. That happens only on Windows.
func isBusy(error) bool { return false }

// syncDir flushes a directory to disk, which makes renames in it durable. Some file systems, such as the one that
// VirtualBox shares with its host, cannot sync directories and return EINVAL or EBADF. syncDir ignores those
// errors.
func syncDir(dir string, sync func(*os.File) error) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = sync(f)
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, system.EBADF) {
		err = nil
	}
	return errors.Join(err, f.Close())
}
