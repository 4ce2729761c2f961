//go:build !windows

package filestore

import (
	"errors"
	"os"
	"syscall"
)

// rename renames a file, and replaces one at the new path. Only syncDir makes that durable.
func rename(from, to string) error { return os.Rename(from, to) }

// isBusy reports whether a rename failed because another program reads the file: never here.
func isBusy(error) bool { return false }

// syncDir makes the names in a folder durable. Some file systems, such as the shared folders of
// VirtualBox, cannot sync a folder, and say that it is no file to sync.
func syncDir(dir string, sync func(*os.File) error) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = sync(f)
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.EBADF) {
		err = nil
	}
	return errors.Join(err, f.Close())
}
