package system

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// Lock creates the file at path if there is none, and opens it so that nobody else can open or remove it.
// The system closes it when the process ends.
func Lock(path string) (unlock func() error, err error) {
	name, err := syscall.UTF16PtrFromString(path)
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	const sharingViolation = syscall.Errno(32)
	file, err := syscall.CreateFile(name, syscall.GENERIC_READ|syscall.GENERIC_WRITE, 0, nil,
		syscall.OPEN_ALWAYS, syscall.FILE_ATTRIBUTE_NORMAL, 0)
	if errors.Is(err, sharingViolation) {
		err = ErrLocked
	}
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return func() error { return syscall.CloseHandle(file) }, nil
}

// LockDir opens a folder. It needs no lock: nobody can remove a lock file that is open.
func LockDir(dir string) (f *os.File, unlock func() error, err error) {
	f, err = os.Open(dir)
	return f, f.Close, err
}
