//go:build darwin || dragonfly || freebsd || illumos || linux || netbsd || openbsd

package system

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// Lock creates the file at path if there is none, and locks it. The system unlocks it when the process
// ends. Whoever has locked the file may remove it before unlocking it.
func Lock(path string) (unlock func() error, err error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, err
	}
	if err := flock(f, syscall.LOCK_EX); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	// Close alone does not unlock f while a child process that is just being started has a copy of it.
	unlock = func() error { return errors.Join(flock(f, syscall.LOCK_UN), f.Close()) }
	opened, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, unlock())
	}
	if current, err := os.Stat(path); err != nil || !os.SameFile(opened, current) {
		return nil, errors.Join(fmt.Errorf("%s: %w: the previous holder has just removed the lock file", path, ErrLocked), unlock())
	}
	return unlock, nil
}

// LockDir opens and locks a folder itself, for the case that somebody removes the lock file in it. The
// lock is shared, and fails if the folder has another such lock. A program that has the folder for itself,
// such as "flock FOLDER COMMAND", is no error. Neither is a file system that can only lock files.
func LockDir(dir string) (_ *os.File, unlock func() error, err error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, nil, err
	}
	unlock = func() error {
		flock(f, syscall.LOCK_UN) // fails if there is no lock
		return f.Close()
	}
	isLocked := errors.Is(flock(f, syscall.LOCK_EX), ErrLocked)
	if err := flock(f, syscall.LOCK_SH); err == nil && isLocked {
		return nil, nil, errors.Join(fmt.Errorf("%s: %w", dir, ErrLocked), unlock())
	}
	return f, unlock, nil
}

// flock calls the system's flock, which replaces the lock that f has. It does not wait.
func flock(f *os.File, how int) error {
	err := error(syscall.EINTR)
	for errors.Is(err, syscall.EINTR) { // network file systems return that for signals, which Go sends itself
		err = syscall.Flock(int(f.Fd()), how|syscall.LOCK_NB)
	}
	if errors.Is(err, syscall.EWOULDBLOCK) {
		err = ErrLocked
	}
	if err != nil {
		return fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	return nil
}
