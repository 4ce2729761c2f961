//go:build !plan9

package system

import (
	"errors"
	"fmt"
	"net"
	"syscall"
)

// These are the socket errors of package syscall that Plan 9 lacks.
const (
	EADDRINUSE   = syscall.EADDRINUSE   // another socket has the address
	ECONNREFUSED = syscall.ECONNREFUSED // nothing listens at the address
	EPIPE        = syscall.EPIPE        // the peer has closed the connection, so a write has failed
	ECONNRESET   = syscall.ECONNRESET   // the peer reset the connection
	EHOSTUNREACH = syscall.EHOSTUNREACH // there is no route to the host
	ENFILE       = syscall.ENFILE       // the system has run out of file descriptors
	EBADF        = syscall.EBADF        // the file descriptor is not open
	ENOTSOCK     = syscall.ENOTSOCK     // the file descriptor is not a socket
)

// windowsErrors maps Winsock error codes to the portable constants in package syscall, which have different values
// on Windows.
var windowsErrors = map[syscall.Errno]error{
	10009: EBADF,
	10022: syscall.EINVAL,
	10024: syscall.EMFILE,
	10038: ENOTSOCK,
	10048: EADDRINUSE,
	10049: syscall.EADDRNOTAVAIL,
	10053: ECONNRESET, // WSAECONNABORTED, which Windows also reports after a reset
	10054: ECONNRESET,
	10061: ECONNREFUSED,
	10065: EHOSTUNREACH,
}

// SocketError makes errors.Is work with portable constants, such as syscall.EADDRINUSE, on Windows. If err has a
// known Winsock error code, the result wraps both err and the portable constant. Otherwise SocketError returns err.
func SocketError(err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok && windowsErrors[errno] != nil {
		return fmt.Errorf("%w: %w", err, windowsErrors[errno])
	}
	return err
}

// HasErrno reports whether err wraps an error code of the operating system.
func HasErrno(err error) bool { return errors.As(err, new(syscall.Errno)) }

// KeepSocketFile prevents l.Close from removing the socket file.
func KeepSocketFile(l *net.UnixListener) { l.SetUnlinkOnClose(false) }
