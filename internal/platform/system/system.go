// Package system hides differences between operating systems in file locking and socket error codes.
package system

import (
	"errors"
	"fmt"
	"syscall"
)

// ErrLocked is wrapped by the error for a file or directory that is already locked, by this process or another.
var ErrLocked = errors.New("locked")

// windowsErrors maps Winsock error codes to the portable constants in package syscall, which have different values
// on Windows.
var windowsErrors = map[syscall.Errno]syscall.Errno{
	10048: syscall.EADDRINUSE, 10061: syscall.ECONNREFUSED, 10065: syscall.EHOSTUNREACH,
}

// SocketError makes errors.Is work with portable constants, such as syscall.EADDRINUSE, on Windows. If err has a
// known Winsock error code, the result wraps both err and the portable constant. Otherwise SocketError returns err.
func SocketError(err error) error {
	var errno syscall.Errno
	if errors.As(err, &errno) && windowsErrors[errno] != 0 {
		return fmt.Errorf("%w: %w", err, windowsErrors[errno])
	}
	return err
}
