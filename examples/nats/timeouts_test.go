package main

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/transport"
	"github.com/nats-io/nats.go"
)

// A silentNameServer is a connection to a name server that never responds. It counts the queries that may take more than a second.
type silentNameServer struct {
	net.Conn
	unlimited *atomic.Int64
}

func (s silentNameServer) SetDeadline(deadline time.Time) error {
	if time.Until(deadline) > time.Second {
		s.unlimited.Add(1)
		deadline = time.Now() // the test has seen enough
	}
	return s.Conn.SetDeadline(deadline)
}

// TestSilentDNS lists three servers whose name server does not respond, and then a healthy one. It does not call t.Parallel,
// because it replaces the resolver of the process.
func TestSilentDNS(t *testing.T) {
	b := startBroker(t)
	var unlimited atomic.Int64
	usual := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = usual })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		silent, _ := net.Pipe()
		return silentNameServer{Conn: silent, unlimited: &unlimited}, nil
	}}
	for name, open := range openers {
		eventually(t, func() error { // the timeout may be too short for the healthy server on a busy machine
			return open("one.test:1,two.test:1,three.test:1,"+b.url(), nats.DontRandomize(), nats.Timeout(100*time.Millisecond))
		})
		if n := unlimited.Swap(0); n > 0 {
			t.Errorf("the %s has sent %d queries that nats.Timeout does not limit", name, n)
		}
	}
}

// A distantDialer opens connections whose requests arrive late by its duration.
type distantDialer time.Duration

func (d distantDialer) Dial(network, address string) (net.Conn, error) {
	conn, err := net.Dial(network, address)
	if err != nil {
		return nil, err
	}
	c := &distantConn{Conn: conn, delay: time.Duration(d), written: make(chan struct{})}
	close(c.written)
	return c, nil
}

type distantConn struct {
	net.Conn
	delay   time.Duration
	written chan struct{} // closed once the latest data has been written; the client makes one call of Write at a time
}

func (c *distantConn) Write(data []byte) (int, error) {
	data = bytes.Clone(data)
	earlier, written := c.written, make(chan struct{})
	c.written = written
	time.AfterFunc(c.delay, func() {
		<-earlier
		c.Conn.Write(data)
		close(written)
	})
	return len(data), nil
}

// TestDistantResolver has the round-trip time of the longest distance in the README. Each call makes several requests.
func TestDistantResolver(t *testing.T) {
	if testing.Short() {
		t.Skip("the test waits for a distant server")
	}
	t.Parallel()
	r, err := OpenResolver(startBroker(t).url(), "test", hurried, nats.SetCustomDialer(distantDialer(2500*time.Millisecond)))
	check(t, err)
	defer r.Close()
	withdraw, err := r.Register(patient(t), transport.MakeAddr("nats", "a"))
	check(t, err)
	if addrs, err := r.Resolve(patient(t)); len(addrs) != 1 {
		t.Errorf("Resolve = %v, %v, want one address", addrs, err)
	}
	check(t, withdraw())
}
