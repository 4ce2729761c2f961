package system_test

import (
	"errors"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/grapevine-go/grapevine/internal/platform/system"
)

// TestSocketError checks the translation of errors that package net returns on Windows.
func TestSocketError(t *testing.T) {
	for number, want := range map[syscall.Errno]error{
		10048: syscall.EADDRINUSE, 10061: syscall.ECONNREFUSED, 10065: syscall.EHOSTUNREACH,
	} {
		err := error(&net.OpError{Op: "listen", Net: "tcp", Err: os.NewSyscallError("bind", number)})
		if got := system.SocketError(err); !errors.Is(got, want) || !errors.Is(got, err) {
			t.Errorf("SocketError(%v) = %v, want one that wraps it and %v", err, got, want)
		}
	}
	for _, err := range []error{nil, net.ErrClosed, syscall.ECONNRESET} {
		if got := system.SocketError(err); got != err {
			t.Errorf("SocketError(%v) = %v, want it as it was", err, got)
		}
	}
}
