//go:build !(darwin || dragonfly || freebsd || illumos || linux || netbsd || openbsd || windows)

package system

import (
	"errors"
	"os"
)

// Lock always fails, because this operating system has no file locks that are released when a process exits.
func Lock(string) (unlock func() error, err error) { return nil, errors.ErrUnsupported }

// LockDir opens dir. It cannot lock the directory on this operating system.
func LockDir(dir string) (f *os.File, unlock func() error, err error) {
	f, err = os.Open(dir)
	return f, f.Close, err
}
