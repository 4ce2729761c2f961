package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"os/user"
	"strconv"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
	"github.com/grapevine-go/grapevine/transport"
)

// listenAPI opens the listener for the control API. A Unix socket is made accessible to its owner only.
func listenAPI(apiAddr string, listen listenFunc) (net.Listener, error) {
	network, address, err := api.SplitAddress(apiAddr)
	if err != nil {
		return nil, config.Error{Err: err}
	}
	if network == "unix" {
		if f, err := os.Stat(address); err == nil && f.Mode()&fs.ModeSocket == 0 {
			return nil, config.Error{Err: fmt.Errorf("control API: %s exists and is not a socket: check --api", address)}
		}
		address = apiAddr
	}
	l, err := listen(address)
	if err != nil {
		return nil, fmt.Errorf("control API: %w", listenError("--api", err))
	}
	if socket, ok := l.Addr().(*net.UnixAddr); ok {
		if err := os.Chmod(socket.Name, 0o600); err != nil {
			return nil, errors.Join(err, l.Close())
		}
	}
	return l, nil
}

// shareAPI gives the group named by --api-group, if any, access to the control API, which must be a Unix socket.
func (d *Daemon) shareAPI(control net.Listener) error {
	if d.APIGroup == "" {
		return nil
	}
	if near, ok := control.(trialListener); ok {
		control = near.Listener
	}
	socket, ok := control.Addr().(*net.UnixAddr)
	if !ok {
		return config.Error{Err: errors.New("--api-group requires a Unix socket: use --api unix:PATH")}
	}
	group, err := user.LookupGroup(d.APIGroup)
	if err != nil {
		// This is not a configuration error, because a directory service such as LDAP may not be up yet.
		return fmt.Errorf("%w: create the group, or check --api-group", err)
	}
	id, err := strconv.Atoi(group.Gid)
	if err != nil {
		return err
	}
	if err := os.Chown(socket.Name, -1, id); err != nil {
		return config.Error{Err: fmt.Errorf("%w: add the user that runs gossipd to the group %s", err, d.APIGroup)}
	}
	return os.Chmod(socket.Name, 0o660)
}

// warnOpen logs a warning if the control API is reachable from other machines.
func warnOpen(log *slog.Logger, control net.Listener) {
	if a, ok := control.Addr().(*net.TCPAddr); ok && !a.IP.IsLoopback() {
		log.Warn("control API is exposed to the network; anyone who can reach it can read and write all keys", "api", a)
	}
}

// listenControl opens the listener for the control API and applies --api-group. If the listener is a Unix socket,
// it is recreated whenever its file is deleted.
func (d *Daemon) listenControl(apiAddr string, log *slog.Logger) (net.Listener, error) {
	listen := func() (net.Listener, error) {
		l, err := listenAPI(apiAddr, transport.Listen)
		if err != nil {
			return nil, err
		}
		if err := d.shareAPI(l); err != nil {
			return nil, errors.Join(err, l.Close())
		}
		return l, nil
	}
	l, err := listen()
	if err != nil {
		return nil, err
	}
	if file, isUnix := l.Addr().(*net.UnixAddr); isUnix {
		return &resilientSocket{Listener: l, file: file.Name, listen: listen, log: log}, nil
	}
	return l, nil
}

// A resilientSocket is a Unix socket listener that recreates its socket file if the file is deleted. For example,
// systemd removes /run/user/UID when the user logs out, even though the node is still running.
type resilientSocket struct {
	file   string
	listen func() (net.Listener, error) // creates a new socket at file
	log    *slog.Logger
	warned bool // whether the current failure to recreate the socket has been logged

	mu           sync.Mutex // guards the fields below
	net.Listener            // the listener currently in use
	closed       bool
}

// Accept waits for the next connection. While it waits, it checks once a second that the socket file still exists.
func (s *resilientSocket) Accept() (net.Conn, error) {
	for {
		l := s.Listener // no lock needed, because only this goroutine replaces the listener
		socket := l.(interface{ SetDeadline(time.Time) error })
		if err := socket.SetDeadline(time.Now().Add(time.Second)); err != nil {
			return nil, err
		}
		conn, err := l.Accept()
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return conn, err
		}
		if _, err := os.Lstat(s.file); errors.Is(err, fs.ErrNotExist) {
			s.relisten()
		}
	}
}

// relisten replaces the listener with a new one. If that fails, the next check in Accept tries again.
func (s *resilientSocket) relisten() {
	l, err := s.listen()
	if err != nil {
		if !s.warned {
			s.log.Warn("control API socket was deleted and cannot be recreated; "+
				"commands will fail until its directory exists again", "err", err)
		}
		s.warned = true
		return
	}
	s.log.Info("recreated the deleted control API socket", "api", s.file)
	s.warned = false
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		l.Close()
		return
	}
	s.Listener.Close()
	s.Listener = l
}

// Close closes the current listener.
func (s *resilientSocket) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	return s.Listener.Close()
}
