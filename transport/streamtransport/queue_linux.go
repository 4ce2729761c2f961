package streamtransport

import (
	"net"
	"syscall"
	"time"
)

// maxUnsent limits the number of bytes that Send has written but the kernel has not transmitted yet.
const maxUnsent = 128 << 10

// These Linux socket options are not defined in package syscall.
const (
	tcpNotSentLowat = 25
	soBufLock       = 72 // SO_BUF_LOCK, available since Linux 5.14
	soBufLockRcv    = 2  // SOCK_RCVBUF_LOCK
)

// unreadLimit returns the receive buffer size in bytes for a link with the given round-trip time. The size is
// maxUnread up to 50 ms. Beyond that, it grows proportionally, up to 4 MiB, so that distant links get the same
// throughput.
func unreadLimit(roundTrip time.Duration) int {
	return int(min(max(roundTrip, 50*time.Millisecond)*maxUnread/(50*time.Millisecond), 4<<20))
}

// limitQueue limits how much data the kernel queues for a slow peer: unreadLimit bytes on the receiving side and
// maxUnsent bytes on the sending side. The peer's receive window already limits the bytes in flight, so the kernel
// is free to size the TCP send buffer.
func limitQueue(conn net.Conn) {
	c, ok := conn.(syscall.Conn)
	if !ok {
		return
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		set := func(level, option, value int) error {
			return syscall.SetsockoptInt(int(fd), level, option, value)
		}
		if set(syscall.IPPROTO_TCP, tcpNotSentLowat, maxUnsent) != nil { // not TCP, so this is a Unix socket
			_ = set(syscall.SOL_SOCKET, syscall.SO_SNDBUF, maxUnsent)
			return
		}
		// Most machines cap SO_RCVBUF at 208 KiB (net.core.rmem_max), which is too small. Raising SO_RCVLOWAT
		// temporarily grows the receive buffer beyond that cap, and SO_BUF_LOCK then stops the kernel from growing
		// it further. Before Linux 5.14, only SO_RCVBUF can fix the size. Its cap would slow down distant links, so
		// on those the kernel is left to grow the buffer, up to 6 MB.
		distance := roundTrip(fd)
		size := unreadLimit(distance)
		_ = set(syscall.SOL_SOCKET, syscall.SO_RCVLOWAT, size)
		_ = set(syscall.SOL_SOCKET, syscall.SO_RCVLOWAT, 1)
		if set(syscall.SOL_SOCKET, soBufLock, soBufLockRcv) != nil && distance < 10*time.Millisecond {
			_ = set(syscall.SOL_SOCKET, syscall.SO_RCVBUF, size)
		}
	})
}
