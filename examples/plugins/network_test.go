//go:build unix

package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"
	"time"
)

// severalName is the only name that the resolver of the tests knows. Its addresses are 127.0.0.1, 127.0.0.2 and 127.0.0.3.
const severalName = "several.test"

// dialNameServer returns a connection to a DNS server in memory, so that no query of a test leaves the process.
func dialNameServer(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		var size uint16
		if binary.Read(server, binary.BigEndian, &size) != nil {
			return
		}
		query := make([]byte, size)
		if _, err := io.ReadFull(server, query); err != nil {
			return
		}
		const header = 12
		end := header + bytes.IndexByte(query[header:], 0) + 5 // of the question: a name, a type and a class
		reply := query[:end:end]
		copy(reply[2:], "\x85\x80\x00\x01\x00\x00\x00\x00\x00\x00") // an authoritative reply without records
		if string(reply[header:]) == "\x07several\x04test\x00\x00\x01\x00\x01" {
			for i := range byte(3) {
				reply = append(reply, "\xc0\x0c\x00\x01\x00\x01\x00\x00\x00\x00\x00\x04\x7f\x00\x00"...)
				reply = append(reply, i+1)
				reply[7]++
			}
		}
		server.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(reply))), reply...))
	}()
	return client, nil
}

// silentResolver returns a resolver whose name server never responds. By default, a lookup gives up after ten seconds.
func silentResolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		silent, _ := net.Pipe()
		return silent, nil
	}}
}

// A front stands for a host, a name or a virtual IP address in front of a server. Unlike a proxy, it can fail in several
// ways, lead to another server, and add latency. It is safe for concurrent use.
type front struct {
	addr  string
	delay time.Duration // in each direction

	listener net.Listener
	mu       sync.Mutex // guards the following fields
	target   string
	isSilent bool
	conns    []net.Conn
}

// startFront starts a front at addr, which may have the port 0. It runs until the test ends.
func startFront(t testing.TB, addr, target string, delay time.Duration) (*front, error) {
	var plain net.ListenConfig
	plain.SetMultipathTCP(false) // such a socket does not support the filter of darken
	l, err := plain.Listen(t.Context(), "tcp", addr)
	if err != nil {
		return nil, err
	}
	f := &front{addr: l.Addr().String(), delay: delay, listener: l, target: target}
	context.AfterFunc(t.Context(), f.refuse) // before the cleanup, so that no client waits there for a silent connection
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			f.forward(near)
		}
	}()
	return f, nil
}

func newFront(t testing.TB, target string, delay time.Duration) *front {
	t.Helper()
	f, err := startFront(t, "127.0.0.1:0", target, delay)
	check(t, err)
	return f
}

func (f *front) forward(near net.Conn) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.conns = append(f.conns, near)
	if f.isSilent {
		return
	}
	far, err := net.Dial("tcp", f.target)
	if err != nil {
		near.Close()
		return
	}
	f.conns = append(f.conns, far)
	go f.relay(far, near)
	go f.relay(near, far)
}

func (f *front) relay(to, from net.Conn) {
	type piece struct {
		data []byte // nil at the end
		due  time.Time
	}
	pieces := make(chan piece, 1024) // the reader blocks while it is full
	go func() {
		defer close(pieces)
		io.Copy(writerFunc(func(data []byte) (int, error) {
			pieces <- piece{data: bytes.Clone(data), due: time.Now().Add(f.delay)}
			return len(data), nil
		}), from)
		pieces <- piece{due: time.Now().Add(f.delay)}
	}()
	for p := range pieces {
		time.Sleep(time.Until(p.due))
		f.mu.Lock()
		isSilent := f.isSilent
		f.mu.Unlock()
		switch {
		case isSilent:
		case p.data == nil:
			to.Close()
		default:
			to.Write(p.data)
		}
	}
}

// lead sends new connections to target. The open ones stay where they are.
func (f *front) lead(target string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.target = target
}

// disconnect closes the open connections.
func (f *front) disconnect() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, conn := range f.conns {
		conn.Close()
	}
	f.conns = nil
}

// refuse closes the open connections, and refuses new ones.
func (f *front) refuse() {
	f.listener.Close()
	f.disconnect()
}

// silence makes all connections discard their data, as with a server that hangs. New connections are still accepted.
func (f *front) silence() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isSilent = true
}
