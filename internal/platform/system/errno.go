//go:build !plan9

package system

import (
	"errors"
	"syscall"
)

// These are the socket errors of package syscall that Plan 9 lacks.
const (
	EADDRINUSE   = syscall.EADDRINUSE   // another socket has the address
	ECONNREFUSED = syscall.ECONNREFUSED // nothing listens at the address
	ECONNRESET   = syscall.ECONNRESET   // the peer reset the connection
	EHOSTUNREACH = syscall.EHOSTUNREACH // there is no route to the host
	ENFILE       = syscall.ENFILE       // the system has run out of file descriptors
	EBADF        = syscall.EBADF        // the file descriptor is not open
	ENOTSOCK     = syscall.ENOTSOCK     // the file descriptor is not a socket
)

// Errno returns the error code of the operating system that err wraps, if any.
func Errno(err error) (errno syscall.Errno, ok bool) {
	ok = errors.As(err, &errno)
	return errno, ok
}
