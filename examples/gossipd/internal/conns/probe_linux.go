package conns

import "golang.org/x/sys/unix"

func probeSocket(fd uintptr) (isReadable, isClosed bool) {
	fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN | unix.POLLRDHUP}}
	for {
		if _, err := unix.Poll(fds, 0); err != unix.EINTR {
			return fds[0].Revents != 0, fds[0].Revents&^unix.POLLIN != 0
		}
	}
}
