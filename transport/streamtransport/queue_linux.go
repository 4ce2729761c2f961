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

// unreadLimit returns the receive buffer size in bytes for a link with the given round-trip time. For round trips
// of up to 50 ms, the size is maxUnread. For longer ones, it grows in proportion to the round-trip time, so that
// distant links get the same throughput, but never exceeds 4 MiB.
func unreadLimit(roundTrip time.Duration) int {
	return int(min(max(roundTrip, 50*time.Millisecond)*maxUnread/(50*time.Millisecond), 4<<20))
}

// limitQueue limits how much data the kernel queues for a slow peer: up to twice unreadLimit bytes on the receiving
// side (see maxUnread), and maxUnsent bytes on the sending side. It does not limit the TCP send buffer as a whole,
// because the peer's receive window already limits the bytes in flight.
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
		// Fix the size of the receive buffer. The usual option, SO_RCVBUF, is capped at 208 KiB on most machines
		// (net.core.rmem_max), which is too small. Instead, briefly raise SO_RCVLOWAT, which makes the kernel grow
		// the buffer beyond that cap, and then set SO_BUF_LOCK to stop further growth.
		//
		// Kernels before Linux 5.14 have no SO_BUF_LOCK. On them, fall back to SO_RCVBUF for nearby peers. For
		// distant peers the cap would limit throughput, so let the kernel grow the buffer, up to 6 MB.
		distance := roundTrip(fd)
		size := unreadLimit(distance)
		_ = set(syscall.SOL_SOCKET, syscall.SO_RCVLOWAT, size)
		_ = set(syscall.SOL_SOCKET, syscall.SO_RCVLOWAT, 1)
		if set(syscall.SOL_SOCKET, soBufLock, soBufLockRcv) != nil && distance < 10*time.Millisecond {
			_ = set(syscall.SOL_SOCKET, syscall.SO_RCVBUF, size)
		}
	})
}
