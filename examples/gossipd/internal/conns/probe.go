package conns

import (
	"net"
	"syscall"
)

// IsClosedByPeer reports whether the peer has closed conn, or its own sending half. It neither blocks nor consumes input,
// and may be called during a read.
//
// Only Linux sees a close behind unread input. On Windows, and for a connection without a socket, the result is false.
func IsClosedByPeer(conn net.Conn) bool {
	_, isClosed := probe(conn)
	return isClosed
}

// probe reports whether a read from conn would return immediately, and whether the peer has closed conn.
func probe(conn net.Conn) (isReadable, isClosed bool) {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return false, false
	}
	raw, err := socket.SyscallConn()
	if err != nil || raw.Control(func(fd uintptr) { isReadable, isClosed = probeSocket(fd) }) != nil {
		return true, true
	}
	return isReadable, isClosed
}
