//go:build !386

package streamtransport

import (
	"syscall"
	"time"
	"unsafe"
)

// roundTrip returns the kernel's round-trip time estimate for a TCP socket, or zero if it is not available.
func roundTrip(fd uintptr) time.Duration {
	var info [18]uint32 // the first fields of the kernel's struct tcp_info; the last one is tcpi_rtt
	size := uint32(unsafe.Sizeof(info))
	_, _, errno := syscall.Syscall6(syscall.SYS_GETSOCKOPT, fd, syscall.IPPROTO_TCP, syscall.TCP_INFO,
		uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return 0
	}
	return time.Duration(info[17]) * time.Microsecond
}
