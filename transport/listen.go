package transport

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/grapevine-go/grapevine/internal/platform/system"
)

// Listen returns a listener for address, which is either "host:port" for TCP or "unix:" followed by a socket path.
// The transports in this module use Listen, and an application can use it for its other servers too.
//
// Closing the listener removes the socket file, and Listen replaces a stale socket file left by a crash. If another
// process is using the address or is starting to listen on it, the error wraps [syscall.EADDRINUSE] on every
// operating system.
func Listen(address string) (net.Listener, error) {
	path, isUnix := strings.CutPrefix(address, "unix:")
	if !isUnix {
		l, err := (&net.ListenConfig{KeepAlive: system.KeepAlive}).Listen(context.Background(), "tcp", address)
		return l, system.SocketError(err)
	}
	if strings.HasPrefix(path, "@") { // an abstract socket has no file
		l, err := net.Listen("unix", path)
		return l, system.SocketError(err)
	}
	// Hold a lock file while starting to listen. Without it, two processes could both find the same stale socket
	// file, and one could then remove the socket that the other has just created.
	lock := path + ".starting"
	unlock, err := system.Lock(lock)
	if errors.Is(err, system.ErrLocked) {
		return nil, fmt.Errorf("listen unix %s: another process is starting to listen there: %w", path, system.EADDRINUSE)
	}
	// Proceed without the lock if the directory is not writable or the file system does not support locks.
	if err == nil {
		defer system.RemoveLock(lock, unlock)
	}
	l, err := listenUnix(path)
	if err != nil {
		return nil, err
	}
	own, err := os.Lstat(path)
	if err != nil {
		return l, nil // another process has already removed the socket file
	}
	return &socket{UnixListener: l.(*net.UnixListener), path: path, own: own}, nil
}

// socket is a Unix listener whose Close removes the socket file only if another process has not replaced that file.
type socket struct {
	*net.UnixListener
	path  string
	own   fs.FileInfo
	close sync.Once
}

func (s *socket) Close() error {
	s.close.Do(func() {
		if now, err := os.Lstat(s.path); err != nil || !os.SameFile(now, s.own) {
			system.KeepSocketFile(s.UnixListener)
		}
	})
	return s.UnixListener.Close()
}

func listenUnix(path string) (net.Listener, error) {
	l, err := net.Listen("unix", path)
	err = system.SocketError(err)
	if errors.Is(err, system.EADDRINUSE) && isStale(path) {
		if err := os.Remove(path); err != nil {
			return nil, fmt.Errorf("%w: delete this stale socket file manually", err)
		}
		l, err = net.Listen("unix", path)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		// Windows reports a missing directory as "a dead network".
		if _, missing := os.Stat(filepath.Dir(path)); errors.Is(missing, fs.ErrNotExist) {
			return nil, fmt.Errorf("%w: %w", err, missing)
		}
	}
	const limit = 104 // maximum length of a socket path in bytes on BSD and macOS; Linux allows 108
	if errors.Is(err, syscall.EINVAL) && len(path) >= limit {
		return nil, fmt.Errorf("%w: a socket path must be shorter than %d bytes, and this one has %d", err, limit, len(path))
	}
	return l, err
}

// isStale reports whether path is a socket file that no process is listening on.
func isStale(path string) bool {
	if info, err := os.Stat(path); err != nil || info.Mode().Type() != fs.ModeSocket {
		return false
	}
	conn, err := net.Dial("unix", path)
	if err == nil {
		conn.Close()
	}
	return errors.Is(system.SocketError(err), system.ECONNREFUSED)
}
