package streamtransport

import (
	"net"
	"syscall"
	"time"
)

// maxUnsent limits the bytes that Send has written and that Linux has not sent yet.
const maxUnsent = 128 << 10

// Package syscall has no names for these.
const (
	tcpNotSentLowat = 25
	soBufLock       = 72 // since Linux 5.14
	soBufLockRcv    = 2  // SOCK_RCVBUF_LOCK
)

// unread returns the limit of unread bytes for a round trip. It is maxUnread up to 50 ms, and grows from
// there so that distant links are as fast, up to 4 MiB.
func unreadLimit(roundTrip time.Duration) int {
	return int(min(max(roundTrip, 50*time.Millisecond)*maxUnread/(50*time.Millisecond), 4<<20))
}

// limitQueue limits what Linux queues for a slow peer: unread bytes at the end that receives, and maxUnsent
// at the end that sends. Bytes on their way count as unread, so Linux may size the send buffer itself.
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
		if set(syscall.IPPROTO_TCP, tcpNotSentLowat, maxUnsent) != nil { // a Unix socket
			_ = set(syscall.SOL_SOCKET, syscall.SO_SNDBUF, maxUnsent)
			return
		}
		// Most machines cap SO_RCVBUF at 208 KiB (net.core.rmem_max), which is too little. SO_RCVLOWAT enlarges
		// the receive buffer beyond that cap, and SO_BUF_LOCK keeps Linux from enlarging it further. Before 5.14,
		// Linux has only SO_RCVBUF for that: it may enlarge the buffers of distant links, up to 6 MB.
		distance := roundTrip(fd)
		size := unreadLimit(distance)
		_ = set(syscall.SOL_SOCKET, syscall.SO_RCVLOWAT, size)
		_ = set(syscall.SOL_SOCKET, syscall.SO_RCVLOWAT, 1)
		if set(syscall.SOL_SOCKET, soBufLock, soBufLockRcv) != nil && distance < 10*time.Millisecond {
			_ = set(syscall.SOL_SOCKET, syscall.SO_RCVBUF, size)
		}
	})
}
