package api

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// defaultAPI is a Unix socket, which only the user who runs gossipd can open.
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

// splitAPI returns the network and the address of a control API. An address without a host is on
// this machine only.
func SplitAddress(addr string) (network, address string, err error) {
	if path, ok := strings.CutPrefix(addr, "unix:"); ok {
		if path == "" || path[0] == '@' { // without a file, every user could connect
			return "", "", fmt.Errorf("control API %q: no file: write unix:PATH or HOST:PORT", addr)
		}
		return "unix", path, nil
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", "", fmt.Errorf("control API %q: %w: write unix:PATH or HOST:PORT", addr, err)
	}
	if host == "" {
		host = "127.0.0.1"
	}
	return "tcp", net.JoinHostPort(host, port), nil
}

// findAPI returns where clients find the control API that they look for at addr. cron and sudo remove
// XDG_RUNTIME_DIR. Without it, the socket may be in the folder that it names in a session: that of the user
// in folders, which is /run/user.
func FindAddress(addr, folders string) string {
	if os.Getenv("XDG_RUNTIME_DIR") != "" || os.Getenv("GOSSIPD_API") != "" || addr != DefaultAddress() {
		return addr
	}
	if _, err := os.Stat(strings.TrimPrefix(addr, "unix:")); err == nil {
		return addr
	}
	for _, user := range []string{os.Getenv("SUDO_UID"), strconv.Itoa(os.Getuid())} {
		path := filepath.Join(folders, user, "gossipd.sock")
		if _, err := os.Stat(path); err == nil {
			return "unix:" + path
		}
	}
	return addr
}
