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
var windowsErrors = map[syscall.Errno]error{
	10009: EBADF,
	10022: syscall.EINVAL,
	10024: syscall.EMFILE,
	10038: ENOTSOCK,
	10048: EADDRINUSE,
	10053: ECONNRESET, // WSAECONNABORTED, which Windows also reports after a reset
	10054: ECONNRESET,
	10061: ECONNREFUSED,
	10065: EHOSTUNREACH,
}

// SocketError makes errors.Is work with portable constants, such as syscall.EADDRINUSE, on Windows. If err has a
// known Winsock error code, the result wraps both err and the portable constant. Otherwise SocketError returns err.
func SocketError(err error) error {
	if errno, ok := Errno(err); ok && windowsErrors[errno] != nil {
		return fmt.Errorf("%w: %w", err, windowsErrors[errno])
	}
	return err
}
