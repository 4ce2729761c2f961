package kittest

import (
	"context"
	"errors"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// echo sends each datagram back to its sender.
type echo struct{ net.PacketConn }

func (e echo) Run(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { e.Close() })()
	b := make([]byte, 1<<16)
	for {
		n, from, err := e.ReadFrom(b)
		if errors.Is(err, net.ErrClosed) {
			return nil
		} else if err != nil {
			return err
		}
		if _, err := e.WriteTo(b[:n], from); err != nil {
			return err
		}
	}
}

// quiet is an application that exposes its datagram socket to the test.
type quiet struct{ net.PacketConn }

func (q quiet) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// TestListenPacket checks a datagram round trip between two IP addresses, and the socket's errors.
func TestListenPacket(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) echo { return echo{h.ListenPacket()} })
		c := gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) quiet { return quiet{h.ListenPacket()} }).App(0)
		b := make([]byte, 10)
		want := func(what string, n int, err, want error) {
			if !errors.Is(err, want) {
				s.Errorf("%s: %d bytes, %v, want %v", what, n, err, want)
			}
		}
		if c.LocalAddr().String() != "10.0.0.1:10000" {
			s.Errorf("n1 has the address %v", c.LocalAddr())
		}
		to := &net.UDPAddr{IP: net.IPv4(10, 0, 0, 0), Port: 7}
		for _, text := range []string{"a", "bc"} {
			n, err := c.WriteTo([]byte(text), to)
			want("write", n, err, nil)
			n, from, err := c.ReadFrom(b)
			want("read", n, err, nil)
			if string(b[:n]) != text || from.String() != "10.0.0.0:10000" {
				s.Errorf("%v answers %q, want %q", from, b[:n], text)
			}
		}
		n, err := c.WriteTo(b, &net.UDPAddr{IP: net.IPv4(10, 0, 0, 9), Port: 7})
		want("write to nobody", n, err, nil)
		n, err = c.WriteTo(make([]byte, 1<<16), to)
		want("write too much", n, err, syscall.EMSGSIZE)
		begin := time.Now()
		c.SetReadDeadline(begin.Add(time.Hour))
		time.AfterFunc(time.Second, func() { c.SetReadDeadline(begin.Add(time.Minute)) })
		n, _, err = c.ReadFrom(b)
		want("read too long", n, err, os.ErrDeadlineExceeded)
		if d := time.Since(begin); d != time.Minute {
			s.Errorf("the deadline ends ReadFrom after %v, want 1m", d)
		}
		c.SetDeadline(time.Time{})
		time.AfterFunc(time.Second, func() { c.Close() })
		n, _, err = c.ReadFrom(b)
		want("read while it is closed", n, err, net.ErrClosed)
		n, err = c.WriteTo(b, to)
		want("write after Close", n, err, net.ErrClosed)
		want("second Close", 0, c.Close(), net.ErrClosed)
	})
}
