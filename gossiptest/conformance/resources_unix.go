//go:build unix

package conformance

import (
	"net/netip"
	"os"
	"strconv"
	"syscall"
)

const hasDescriptors = true

// descriptors returns the open file descriptors of the process, or nil in a synctest bubble.
func descriptors() (fds []int) {
	if inBubble() {
		return nil
	}
	dir, err := os.Open("/dev/fd")
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(0) // a partial list only makes the checks weaker
	for _, name := range names {
		if fd, err := strconv.Atoi(name); err == nil {
			fds = append(fds, fd)
		}
	}
	return fds
}

// sockets returns the sockets among the descriptors.
func sockets() (all []socket) {
	for _, fd := range descriptors() {
		if s := describe(fd); s.local != "" {
			all = append(all, s)
		}
	}
	return all
}

// describe returns a socket without addresses if fd is not a socket.
func describe(fd int) socket {
	s := socket{fd: fd, network: "tcp"}
	local, _ := syscall.Getsockname(fd)
	remote, _ := syscall.Getpeername(fd)
	if _, ok := local.(*syscall.SockaddrUnix); ok {
		s.network = "unix"
	} else if kind, _ := syscall.GetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_TYPE); kind != syscall.SOCK_STREAM {
		s.network = "udp"
	}
	s.local, s.remote = showSockaddr(local), showSockaddr(remote)
	return s
}

func showSockaddr(a syscall.Sockaddr) string {
	switch a := a.(type) {
	case *syscall.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port)).String()
	case *syscall.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(a.Addr).Unmap(), uint16(a.Port)).String()
	case *syscall.SockaddrUnix:
		return a.Name
	}
	return ""
}

// hold returns a function that closes both directions of s. It works on a duplicate, because the descriptor may be reused.
func (s socket) hold() (shutdown func()) {
	fd, err := syscall.Dup(s.fd)
	if err != nil {
		return func() {}
	}
	return func() {
		defer syscall.Close(fd)
		if now := describe(fd); now.local == s.local && now.remote == s.remote {
			syscall.Shutdown(fd, syscall.SHUT_RDWR)
		}
	}
}

// denyDescriptors makes every attempt of the process to open a file or a socket fail, until restore is called.
func denyDescriptors() (restore func()) {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return func() {}
	}
	syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max})
	return func() { syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit) }
}
