package api

import (
	"fmt"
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

// FindAddress returns the address that a client should dial, given the value addr of its --api flag.
//
// That is usually addr itself. But cron and sudo unset XDG_RUNTIME_DIR, which changes the default address. If addr
// is the default and no socket exists there, FindAddress looks for one in the user's subdirectory of runtimeRoot,
// which is normally /run/user.
func FindAddress(addr, runtimeRoot string) string {
	if os.Getenv("XDG_RUNTIME_DIR") != "" || os.Getenv("GOSSIPD_API") != "" || addr != DefaultAddress() {
		return addr
	}
	if _, err := os.Stat(strings.TrimPrefix(addr, "unix:")); err == nil {
		return addr
	}
	for _, user := range []string{os.Getenv("SUDO_UID"), strconv.Itoa(os.Getuid())} {
		path := filepath.Join(runtimeRoot, user, "gossipd.sock")
		if _, err := os.Stat(path); err == nil {
			return "unix:" + path
		}
	}
	return addr
}
