package streamtransport_test

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// TestQueueOfSlowPeer checks a link's socket options after a fast transfer. The receive buffer must stay at about 1
// MiB, unsent data must be limited to 128 KiB, and the kernel must remain free to size the send buffer.
func TestQueueOfSlowPeer(t *testing.T) {
	var raw *net.TCPConn
	dialer := listen(t, "127.0.0.1:0", &streamtransport.Options{
		Dialer: func(ctx context.Context, to transport.Addr) (net.Conn, error) {
			conn, err := endpoint.Dial(ctx, to)
			raw, _ = conn.(*net.TCPConn)
			return conn, err
		},
	})
	peer := listen(t, "127.0.0.1:0", nil)
	dialed, err := dialer.Dial(t.Context(), peer.Addr())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := peer.Accept()
	if err != nil {
		t.Fatal(err)
	}
	const frames, size = 256, 256 << 10
	sent := make(chan error, 1)
	go func() {
		for range frames {
			if err := accepted.Send(make([]byte, size)); err != nil {
				sent <- err
				return
			}
		}
		sent <- nil
	}()
	for range frames {
		if _, err := dialed.Recv(); err != nil {
			t.Fatal(err)
		}
	}
	if err := <-sent; err != nil {
		t.Fatal(err)
	}
	const tcpNotSentLowat, soBufLock = 25, 72
	for _, tt := range []struct {
		name            string
		level, option   int
		atLeast, atMost int
	}{
		{"SO_RCVBUF", syscall.SOL_SOCKET, syscall.SO_RCVBUF, 1 << 20, 2 << 20}, // the kernel uses half of it for bookkeeping
		{"TCP_NOTSENT_LOWAT", syscall.IPPROTO_TCP, tcpNotSentLowat, 128 << 10, 128 << 10},
		{"SO_BUF_LOCK", syscall.SOL_SOCKET, soBufLock, 2, 2}, // only the receive buffer is locked
	} {
		c, err := raw.SyscallConn()
		if err != nil {
			t.Fatal(err)
		}
		var got int
		controlErr := c.Control(func(fd uintptr) {
			got, err = syscall.GetsockoptInt(int(fd), tt.level, tt.option)
		})
		if err := errors.Join(controlErr, err); err != nil {
			t.Fatal(tt.name, err)
		}
		if got < tt.atLeast || got > tt.atMost {
			t.Errorf("%s = %d, want %d to %d", tt.name, got, tt.atLeast, tt.atMost)
		}
	}
}
