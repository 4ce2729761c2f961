package filestore

import (
	"errors"
	"os"
	"syscall"
	"unsafe"
)

// rename durably renames a file, replacing any existing file at the new path.
func rename(from, to string) error {
	const replaceExisting, writeThrough = 1, 8
	old, err := syscall.UTF16PtrFromString(from)
	if err != nil {
		return err
	}
	renamed, err := syscall.UTF16PtrFromString(to)
	if err != nil {
		return err
	}
	ok, _, err := syscall.NewLazyDLL("kernel32.dll").NewProc("MoveFileExW").Call(
		uintptr(unsafe.Pointer(old)), uintptr(unsafe.Pointer(renamed)), replaceExisting|writeThrough)
	if ok == 0 {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	return nil
}

// isBusy reports whether a rename failed because another program, such as a virus scanner, has the file open.
func isBusy(err error) bool {
	const sharingViolation = syscall.Errno(32)
	return errors.Is(err, sharingViolation) || errors.Is(err, syscall.ERROR_ACCESS_DENIED)
}

// syncDir does nothing. Windows cannot flush a directory, and rename is already durable.
func syncDir(string, func(*os.File) error) error { return nil }
