package system

import (
	"net"
	"syscall"
)

// Plan 9 reports errors as strings, and package syscall has no names for these.
const (
	EADDRINUSE   = syscall.ErrorString("address in use")              // another socket has the address
	ECONNREFUSED = syscall.ErrorString("connection refused")          // nothing listens at the address
	EPIPE        = syscall.ErrorString("write on closed pipe")        // the peer has closed the connection, so a write has failed
	ECONNRESET   = syscall.ErrorString("connection reset")            // the peer reset the connection
	EHOSTUNREACH = syscall.ErrorString("no route")                    // there is no route to the host
	ENFILE       = syscall.ErrorString("no free devices")             // the system has run out of file descriptors
	EBADF        = syscall.ErrorString("fd out of range or not open") // the file descriptor is not open
	ENOTSOCK     = syscall.ErrorString("inappropriate use of fd")     // the file descriptor is not a socket
)

// SocketError returns err, because Plan 9 has no error codes to translate.
func SocketError(err error) error { return err }

// HasErrno reports false, because Plan 9 has no error codes.
func HasErrno(error) bool { return false }

// KeepSocketFile does nothing, because Plan 9 has no Unix sockets.
func KeepSocketFile(*net.UnixListener) {}
