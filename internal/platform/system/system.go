// Package system hides how operating systems differ: in locks on files, and in the numbers of their errors.
package system

import (
	"errors"
	"fmt"
	"syscall"
)

// ErrLocked is wrapped by errors for what another process, or another part of this one, has locked.
var ErrLocked = errors.New("locked")

// windowsErrors has the numbers that Windows returns for sockets. Package syscall names others there.
var windowsErrors = map[syscall.Errno]syscall.Errno{
	10048: syscall.EADDRINUSE, 10061: syscall.ECONNREFUSED, 10065: syscall.EHOSTUNREACH,
}

// SocketError returns an error that wraps err and, on Windows, too, such errors as syscall.EADDRINUSE.
func SocketError(err error) error {
	var errno syscall.Errno
	if errors.As(err, &errno) && windowsErrors[errno] != 0 {
		return fmt.Errorf("%w: %w", err, windowsErrors[errno])
	}
	return err
}
