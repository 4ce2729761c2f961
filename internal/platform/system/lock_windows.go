package system

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// Lock opens the file at path exclusively, creating it if necessary, so that no other process can open or delete
// it. If the file is already open, the error wraps [ErrLocked]. Windows closes the file when the process exits.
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

// LockDir opens dir. No directory lock is needed on Windows, where an open lock file cannot be deleted.
func LockDir(dir string) (f *os.File, unlock func() error, err error) {
	f, err = os.Open(dir)
	return f, f.Close, err
}
