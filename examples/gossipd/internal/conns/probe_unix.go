//go:build unix && !linux

package conns

import "syscall"

func probeSocket(fd uintptr) (isReadable, isClosed bool) {
	n, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK) // the sockets of package net do not block
	isClosed = n == 0 || err == syscall.ECONNRESET
	return n > 0 || isClosed, isClosed
}
