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
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
	"github.com/grapevine-go/grapevine/transport"
)

// An endpoint describes the listener of the control API, or that for reverse proxies.
type endpoint struct {
	title   string // for messages
	flag    string // the flag that sets address; with the suffix "-group", the one that sets group
	address string // unix:PATH or HOST:PORT
	group   string // the group that may also use a Unix socket, or ""

	risk         string // what a client of the listener can do, for messages
	mayBeExposed bool   // whether address may be one that other machines can reach
}

// controlEndpoint describes the listener of the control API.
func (d *Daemon) controlEndpoint(apiAddr string) endpoint {
	return endpoint{title: "control API", flag: "--api", address: apiAddr, group: d.APIGroup,
		risk: "read and write all keys", mayBeExposed: d.mayExposeAPIs()}
}

// mayExposeAPIs reports whether the listeners that have no authentication may be reachable from other machines. A daemon with
// --allow-plaintext already lets everyone on the network read and write all keys.
func (d *Daemon) mayExposeAPIs() bool { return d.AllowPlaintextAPI || d.AllowPlaintext }

// listen opens the listener. A Unix socket is made accessible to its owner only.
func (e endpoint) listen(listen listenFunc) (net.Listener, error) {
	network, address, err := api.SplitAddress(e.address)
	if err != nil {
		return nil, config.Error{Err: rewordedError{err, strings.Replace(err.Error(), "control API", e.title, 1)}}
	}
	if network == "unix" {
		if f, err := os.Stat(address); err == nil && f.Mode()&fs.ModeSocket == 0 {
			return nil, config.Error{Err: fmt.Errorf("%s: %s exists and is not a socket: check %s", e.title, address, e.flag)}
		}
		address = e.address
	}
	l, err := listen(address)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", e.title, listenError(e.flag, err))
	}
	if !e.mayBeExposed && isExposed(l.Addr()) {
		l.Close()
		return nil, config.Error{Err: fmt.Errorf("anyone who can connect to %s %s could %s, even with --shared-keys or TLS: "+
			"use unix:PATH, or :PORT for loopback; or, if you trust everyone who can connect, add --allow-plaintext-api",
			e.flag, e.address, e.risk)}
	}
	if socket, ok := l.Addr().(*net.UnixAddr); ok {
		if err := os.Chmod(socket.Name, 0o600); err != nil {
			return nil, errors.Join(err, l.Close())
		}
	}
	return l, nil
}

// share gives the group, if any, access to l, which must be a Unix socket.
func (e endpoint) share(l net.Listener) error {
	if e.group == "" {
		return nil
	}
	if near, ok := l.(trialListener); ok {
		l = near.Listener
	}
	socket, ok := l.Addr().(*net.UnixAddr)
	if !ok {
		return config.Error{Err: fmt.Errorf("%s-group requires a Unix socket: use %[1]s unix:PATH", e.flag)}
	}
	group, err := user.LookupGroup(e.group)
	if err != nil {
		// This is not a configuration error, because a directory service such as LDAP may not be up yet.
		return fmt.Errorf("%w: create the group, or check %s-group", err, e.flag)
	}
	id, err := strconv.Atoi(group.Gid)
	if err != nil {
		return err
	}
	if err := os.Chown(socket.Name, -1, id); err != nil {
		return config.Error{Err: fmt.Errorf("%w: add the user that runs gossipd to the group %s", err, e.group)}
	}
	return os.Chmod(socket.Name, 0o660)
}

// warnOpen logs a warning if the control API is reachable from other machines.
func warnOpen(log *slog.Logger, control net.Listener) {
	if a, ok := control.Addr().(*net.TCPAddr); ok && !a.IP.IsLoopback() {
		log.Warn("control API is exposed to the network; anyone who can reach it can read and write all keys", "api", a)
	}
}

// open opens the listener and shares it with the group. If the listener is a Unix socket,
// it is recreated whenever its file is deleted.
func (e endpoint) open(log *slog.Logger) (net.Listener, error) {
	listen := func() (net.Listener, error) {
		l, err := e.listen(transport.Listen)
		if err != nil {
			return nil, err
		}
		if err := e.share(l); err != nil {
			return nil, errors.Join(err, l.Close())
		}
		return l, nil
	}
	l, err := listen()
	if err != nil {
		return nil, err
	}
	if file, isUnix := l.Addr().(*net.UnixAddr); isUnix {
		return &resilientSocket{Listener: l, title: e.title, file: file.Name, listen: listen, log: log}, nil
	}
	return l, nil
}

// A resilientSocket is a Unix socket listener that recreates its socket file if the file is deleted. For example,
// systemd removes /run/user/UID when the user logs out, even though the node is still running.
type resilientSocket struct {
	title  string // see endpoint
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
			s.log.Warn(s.title+" socket was deleted and cannot be recreated; "+
				"requests will fail until its directory exists again", "err", err)
		}
		s.warned = true
		return
	}
	s.log.Info("recreated the deleted "+s.title+" socket", "api", s.file)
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
