package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// reservePort binds a socket to a port on loopback, and does not listen. The port refuses connections unless the test listens
// on it, and the kernel does not give it to another program.
func reservePort(t *testing.T) (fd, port int) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	check(t, err)
	t.Cleanup(func() { syscall.Close(fd) })
	check(t, syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	check(t, syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	name, err := syscall.Getsockname(fd)
	check(t, err)
	return fd, name.(*syscall.SockaddrInet4).Port
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }

// A host is a proxy that stands for a machine or a DNS name.
type host struct {
	t        *testing.T
	addr     string
	reserved int // the socket that keeps the port
	listener net.Listener
	stopped  chan struct{} // closed when the listener accepts no more connections

	mu     sync.Mutex
	target string // the server for new connections; if it is empty, the host closes them
	routes []*route
}

// A route is one connection through a host.
type route struct {
	near, far                   net.Conn
	dropsRequests, dropsReplies atomic.Bool
}

func startHost(t *testing.T, target string) *host {
	fd, port := reservePort(t)
	l, err := net.Listen("tcp", loopback(port))
	check(t, err)
	h := &host{t: t, addr: loopback(port), reserved: fd, listener: l, stopped: make(chan struct{}), target: target}
	t.Cleanup(h.refuse)
	go func() {
		defer close(h.stopped)
		for {
			near, err := l.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err == nil {
				h.forward(near)
			}
		}
	}()
	return h
}

func (h *host) forward(near net.Conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.target == "" {
		near.Close()
		return
	}
	far, err := net.Dial("tcp", h.target)
	if err != nil {
		near.Close()
		return
	}
	r := &route{near: near, far: far}
	h.routes = append(h.routes, r)
	pump := func(to, from net.Conn, drops *atomic.Bool) {
		io.Copy(writerFunc(func(data []byte) (int, error) {
			if drops.Load() {
				return len(data), nil
			}
			return to.Write(data)
		}), from)
		if !drops.Load() {
			to.(*net.TCPConn).CloseWrite()
		}
	}
	go pump(far, near, &r.dropsRequests)
	go pump(near, far, &r.dropsReplies)
}

// leadTo changes the server for new connections, as a change in DNS does.
func (h *host) leadTo(target string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.target = target
}

func (h *host) eachRoute(f func(*route)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.routes {
		f(r)
	}
}

// disconnect closes the existing connections.
func (h *host) disconnect() {
	h.eachRoute(func(r *route) {
		r.near.Close()
		r.far.Close()
	})
}

func (h *host) stopListening() {
	h.listener.Close()
	<-h.stopped
}

// refuse closes the existing connections, and refuses new ones.
func (h *host) refuse() {
	h.stopListening()
	h.disconnect()
}

// freeze drops all data, and leaves new connections in a backlog of the given length.
func (h *host) freeze(backlog int) {
	h.stopListening()
	h.eachRoute(func(r *route) {
		r.dropsRequests.Store(true)
		r.dropsReplies.Store(true)
	})
	eventually(h.t, func() error { return syscall.Listen(h.reserved, backlog) }) // a forked child may still hold the listener
}

// goSilent accepts connections, and says nothing.
func (h *host) goSilent() { h.freeze(syscall.SOMAXCONN) }

// goDark lets dials time out, because Linux drops the packets for a listener whose backlog is full.
func (h *host) goDark() {
	h.freeze(0)
	eventually(h.t, func() error {
		conn, err := net.DialTimeout("tcp", h.addr, 200*time.Millisecond)
		if os.IsTimeout(err) {
			return nil
		}
		if err == nil {
			h.t.Cleanup(func() { conn.Close() })
		}
		return fmt.Errorf("a dial returns %v, want a timeout", err)
	})
}
