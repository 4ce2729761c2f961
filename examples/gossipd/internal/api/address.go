package api

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// DefaultAddress returns the default address of the control API: $GOSSIPD_API if it is set, and otherwise a Unix
// socket in $XDG_RUNTIME_DIR or in the temporary directory.
func DefaultAddress() string {
	if addr := os.Getenv("GOSSIPD_API"); addr != "" {
		return addr
	}
	dir := os.Getenv("XDG_RUNTIME_DIR")
	if dir == "" {
		dir = os.TempDir()
	}
	return "unix:" + filepath.Join(dir, "gossipd.sock")
}

// SplitAddress splits a control API address, unix:PATH or HOST:PORT, into the arguments for [net.Dial]. An empty
// host means 127.0.0.1, so that the API is never exposed to the network by accident.
func SplitAddress(addr string) (network, address string, err error) {
	if path, ok := strings.CutPrefix(addr, "unix:"); ok {
		// Reject abstract sockets ("@name"). They have no file permissions, so any user could connect.
		if path == "" || path[0] == '@' {
			return "", "", fmt.Errorf("invalid control API address %q: no socket file: use unix:PATH or HOST:PORT", addr)
		}
		return "unix", path, nil
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", "", fmt.Errorf("invalid control API address %q: %w: use unix:PATH or HOST:PORT", addr, err)
	}
	if host == "" {
		host = "127.0.0.1"
	}
	return "tcp", net.JoinHostPort(host, port), nil
}

// ErrForeignSocket reports that the default socket belongs to another user.
var ErrForeignSocket = errors.New("belongs to another user")

// FindSocket returns the address that a client should dial if the user has chosen none. It also returns an address with
// an error, which is that of [os.Stat] if there is no socket.
//
// The address is usually [DefaultAddress]. But cron and sudo unset XDG_RUNTIME_DIR, which changes that address. If there is
// no usable socket at it, FindSocket then looks in the user's subdirectory of runtimeRoot, which is normally /run/user.
//
// Anyone can create a socket in the temporary directory, and would then receive the user's values and forge the answers. The
// error therefore wraps [ErrForeignSocket] unless the socket belongs to this user, to root, or to the user who has run sudo.
func FindSocket(runtimeRoot string) (string, error) {
	addr := DefaultAddress()
	err := checkOwner(strings.TrimPrefix(addr, "unix:"))
	if err == nil || os.Getenv("XDG_RUNTIME_DIR") != "" {
		return addr, err
	}
	for _, user := range []string{os.Getenv("SUDO_UID"), strconv.Itoa(os.Getuid())} {
		if path := filepath.Join(runtimeRoot, user, "gossipd.sock"); checkOwner(path) == nil {
			return "unix:" + path, nil
		}
	}
	return addr, err
}

// checkOwner returns an error unless there is a file at path, and the user can trust its owner. It checks a symbolic link as
// well as its target, because the owner of the link can redirect it.
func checkOwner(path string) error {
	for _, stat := range []func(string) (fs.FileInfo, error){os.Lstat, os.Stat} {
		info, err := stat(path)
		if err != nil {
			return err
		}
		owner, isKnown := ownerOf(info)
		isInvoker := os.Geteuid() == 0 && strconv.Itoa(owner) == os.Getenv("SUDO_UID")
		if isKnown && owner != 0 && owner != os.Geteuid() && !isInvoker {
			return fmt.Errorf("the default socket %s %w (UID %d), so nothing was sent: "+
				"if you trust that user's daemon, set --api or GOSSIPD_API to unix:%[1]s", path, ErrForeignSocket, owner)
		}
	}
	return nil
}
