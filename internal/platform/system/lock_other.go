//go:build !(darwin || dragonfly || freebsd || illumos || linux || netbsd || openbsd || windows)

package system

import (
	"errors"
	"os"
)

// Lock returns an error: this system has no locks that end with the process.
func Lock(string) (unlock func() error, err error) { return nil, errors.ErrUnsupported }

// LockDir opens a folder.
func LockDir(dir string) (f *os.File, unlock func() error, err error) {
	f, err = os.Open(dir)
	return f, f.Close, err
}
