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

// listenAPI listens for the control API.
func listenAPI(apiAddr string, listen listenFunc) (net.Listener, error) {
	network, address, err := api.SplitAddress(apiAddr)
	if err != nil {
		return nil, config.Error{Err: err}
	}
	if network == "unix" {
		if f, err := os.Stat(address); err == nil && f.Mode()&fs.ModeSocket == 0 {
			return nil, config.Error{Err: fmt.Errorf("control API: %s is there, and is no socket: correct --api", address)}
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

// shareAPI lets the group of --api-group use the control API, which has to be a Unix socket.
func (d *Daemon) shareAPI(control net.Listener) error {
	if d.APIGroup == "" {
		return nil
	}
	if near, ok := control.(trialListener); ok {
		control = near.Listener
	}
	socket, ok := control.Addr().(*net.UnixAddr)
	if !ok {
		return config.Error{Err: errors.New("--api-group needs a Unix socket: write --api unix:PATH")}
	}
	group, err := user.LookupGroup(d.APIGroup)
	if err != nil {
		return fmt.Errorf("%w: create the group, or correct --api-group", err) // its directory service may be late
	}
	id, err := strconv.Atoi(group.Gid)
	if err != nil {
		return err
	}
	if err := os.Chown(socket.Name, -1, id); err != nil {
		return config.Error{Err: fmt.Errorf("%w: add the user who runs gossipd to the group %s", err, d.APIGroup)}
	}
	return os.Chmod(socket.Name, 0o660)
}

// warnOpen logs that other machines reach the control API.
func warnOpen(log *slog.Logger, control net.Listener) {
	if a, ok := control.Addr().(*net.TCPAddr); ok && !a.IP.IsLoopback() {
		log.Warn("the control API is open to the network: whoever reaches it may read and write", "api", a)
	}
}

// listenControl listens for the control API, and lets the group of --api-group use it. A Unix socket lasts:
// see lastingSocket.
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

// lastingSocket is a listener that listens again once the file of its Unix socket is gone. systemd, for
// example, deletes /run/user/UID when the user logs out, while the node runs on.
type resilientSocket struct {
	file   string
	listen func() (net.Listener, error) // at the same file
	log    *slog.Logger
	warned bool // that it cannot listen again

	mu           sync.Mutex // guards the fields below
	net.Listener            // the current one
	closed       bool
}

// Accept returns the next connection. Each second, it looks for the file.
func (s *resilientSocket) Accept() (net.Conn, error) {
	for {
		l := s.Listener // only Accept changes it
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

func (s *resilientSocket) relisten() {
	l, err := s.listen()
	if err != nil {
		if !s.warned {
			s.log.Warn("commands do not reach this node: somebody has deleted the socket of its control API. "+
				"It comes back with its folder", "err", err)
		}
		s.warned = true
		return
	}
	s.log.Info("somebody had deleted the socket of the control API: it is back", "api", s.file)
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
