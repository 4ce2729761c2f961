//go:build !plan9

package streamtransport

import (
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/grapevine-go/grapevine/transport"
)

// TestResetIsNotRefusal checks that a health check that resets its connection is not reported, with the error codes
// of Unix and Windows.
func TestResetIsNotRefusal(t *testing.T) {
	for errno, want := range map[syscall.Errno]bool{syscall.ECONNRESET: false, 10053: false, 10054: false, syscall.ETIMEDOUT: true} {
		var tr Transport
		reported := false
		tr.OnRefused(func(transport.Addr, error) { reported = true })
		tr.refused(transport.Addr{}, &net.OpError{Op: "read", Net: "tcp", Err: os.NewSyscallError("wsarecv", errno)})
		if reported != want {
			t.Errorf("error code %d: reported as a refusal: %t, want %t", errno, reported, want)
		}
	}
}
