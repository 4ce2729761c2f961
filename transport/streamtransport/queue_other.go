//go:build !linux

package streamtransport

import "net"

// limitQueue limits how much data the operating system queues for a slow peer, to maxUnread bytes on each side.
func limitQueue(conn net.Conn) {
	if c, ok := conn.(interface {
		SetReadBuffer(int) error
		SetWriteBuffer(int) error
	}); ok {
		_, _ = c.SetReadBuffer(maxUnread), c.SetWriteBuffer(maxUnread) // on failure, the buffers keep their default sizes
	}
}
