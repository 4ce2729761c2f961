//go:build !(darwin || dragonfly || freebsd || illumos || linux || netbsd || openbsd || windows)

package system

import (
	"errors"
	"os"
)

// Lock returns an error: this system has no locks that end with the process.
func Lock(string) (unlock func() error, err error) { return nil, errors.ErrUnsupported }

// LockFolder opens a folder.
func LockFolder(dir string) (folder *os.File, unlock func() error, err error) {
	folder, err = os.Open(dir)
	return folder, folder.Close, err
}
