//go:build darwin || dragonfly || freebsd || illumos || linux || netbsd || openbsd

package system

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// Lock takes an exclusive lock on the file at path, creating the file if necessary. It does not block: if the file
// is already locked, the error wraps [ErrLocked]. The operating system releases the lock when the process exits.
// The holder may remove the file before unlocking it.
func Lock(path string) (unlock func() error, err error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, err
	}
	if err := flock(f, syscall.LOCK_EX); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	// Unlock explicitly. Closing f would not release the lock while a newly forked child process still has a copy
	// of the descriptor.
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

// LockDir opens dir and locks the directory itself, which protects it even if its lock file is deleted. The error
// wraps [ErrLocked] if another call of LockDir has locked the directory.
//
// LockDir first tries to take an exclusive lock, to find out whether anyone else holds a lock, and then keeps only
// a shared lock. A shared lock therefore indicates another LockDir, whereas an exclusive lock indicates a wrapper
// such as "flock DIR COMMAND" that started this program. LockDir succeeds without locking if such a wrapper holds
// the lock, or if the file system cannot lock directories.
func LockDir(dir string) (_ *os.File, unlock func() error, err error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, nil, err
	}
	unlock = func() error {
		flock(f, syscall.LOCK_UN) // the error is ignored because the directory may not have been locked
		return f.Close()
	}
	isLocked := errors.Is(flock(f, syscall.LOCK_EX), ErrLocked)
	if err := flock(f, syscall.LOCK_SH); err == nil && isLocked {
		return nil, nil, errors.Join(fmt.Errorf("%s: %w", dir, ErrLocked), unlock())
	}
	return f, unlock, nil
}

// flock calls flock(2) without blocking. The new lock replaces any lock that f already holds.
func flock(f *os.File, how int) error {
	err := error(syscall.EINTR)
	// Retry on EINTR. Network file systems return it when a signal arrives, and the Go runtime sends signals to
	// itself.
	for errors.Is(err, syscall.EINTR) {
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
