package server

import (
	"cmp"
	"math"
	"net"
	"os"
	"syscall"
	"time"
)

// tcpUserTimeout is the socket option TCP_USER_TIMEOUT, which is missing from package syscall on some architectures.
const tcpUserTimeout = 0x12

// setAckTimeout makes the kernel close conn if data that was sent stays unacknowledged for d.
func setAckTimeout(conn *net.TCPConn, d time.Duration) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var setErr error
	err = raw.Control(func(fd uintptr) {
		setErr = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout, int(min(d.Milliseconds(), math.MaxInt32)))
	})
	return cmp.Or(err, os.NewSyscallError("setsockopt", setErr))
}
