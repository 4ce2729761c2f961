package transport

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"

	"github.com/grapevine-go/grapevine/internal/platform/system"
)

// Listen returns a listener at an address: "host:port" for TCP, or "unix:" and the path of a socket. The
// transports of this module listen with it, and other servers of a program can, too.
//
// The file of a socket goes when the listener is closed. Listen replaces one that a crash has left. If others
// use the address, or begin to at the same moment, the error wraps [syscall.EADDRINUSE] on every system.
func Listen(address string) (net.Listener, error) {
	path, isUnix := strings.CutPrefix(address, "unix:")
	if !isUnix {
		l, err := net.Listen("tcp", address)
		return l, system.SocketError(err)
	}
	if strings.HasPrefix(path, "@") { // without a file
		l, err := net.Listen("unix", path)
		return l, system.SocketError(err)
	}
	// Without a lock, two processes could both find the same file left, and remove each other's.
	lock := path + ".starting"
	unlock, err := system.Lock(lock)
	if errors.Is(err, system.ErrLocked) {
		return nil, fmt.Errorf("listen unix %s: another process is starting to listen there: %w", path, syscall.EADDRINUSE)
	}
	if err == nil { // otherwise, the folder takes no files, or the file system has no locks
		defer unlock()
		defer os.Remove(lock)
	}
	l, err := listenUnix(path)
	if err != nil {
		return nil, err
	}
	own, err := os.Lstat(path)
	if err != nil {
		return l, nil // somebody has removed the file just now
	}
	return &socket{UnixListener: l.(*net.UnixListener), path: path, own: own}, nil
}

// socket is a listener whose Close removes its file, but not one that another process has put in its place.
type socket struct {
	*net.UnixListener
	path  string
	own   fs.FileInfo
	close sync.Once
}

func (s *socket) Close() error {
	s.close.Do(func() {
		if now, err := os.Lstat(s.path); err != nil || !os.SameFile(now, s.own) {
			s.SetUnlinkOnClose(false)
		}
	})
	return s.UnixListener.Close()
}

func listenUnix(path string) (net.Listener, error) {
	l, err := net.Listen("unix", path)
	err = system.SocketError(err)
	if errors.Is(err, syscall.EADDRINUSE) && isStale(path) {
		if err := os.Remove(path); err != nil {
			return nil, fmt.Errorf("%w: delete this stale socket file manually", err)
		}
		l, err = net.Listen("unix", path)
	}
	const limit = 104 // bytes, on BSD and macOS; Linux has 108
	if errors.Is(err, syscall.EINVAL) && len(path) >= limit {
		return nil, fmt.Errorf("%w: a socket path must be shorter than %d bytes, and this one has %d", err, limit, len(path))
	}
	return l, err
}

// isAbandoned reports whether path is a socket that no process listens on any more.
func isStale(path string) bool {
	if info, err := os.Stat(path); err != nil || info.Mode().Type() != fs.ModeSocket {
		return false
	}
	conn, err := net.Dial("unix", path)
	if err == nil {
		conn.Close()
	}
	return errors.Is(system.SocketError(err), syscall.ECONNREFUSED)
}
