package gossiptest

import (
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
)

// TestStreamOutlivesHost checks that a connection delivers everything written before its host stopped.
func TestStreamOutlivesHost(t *testing.T) {
	const size = 200_000
	for name, end := range map[string]func(c *Cluster[appFunc], write func()){
		"Stop":            func(c *Cluster[appFunc], _ func()) { c.Stop(0) },
		"Crash":           func(c *Cluster[appFunc], write func()) { write(); c.Crash(0) },
		"end of the test": func(*Cluster[appFunc], func()) {},
	} {
		t.Run(name, func(t *testing.T) {
			attempts(t, 2, func(s *Sim) {
				var write, read func()
				c := NewCluster(s, 2, func(h *Host) appFunc {
					return func(ctx context.Context) error {
						<-ctx.Done()
						[]func(){write, read}[h.Index()]()
						return nil
					}
				})
				l := c.Host(0).Listen()
				near, far := connect(s, c, l)
				l.Close()
				write = func() {
					far.Write(make([]byte, size))
					far.Close()
				}
				read = func() {
					if b, err := io.ReadAll(near); len(b) != size || err != nil {
						s.Errorf("read %d bytes, %v, want %d", len(b), err, size)
					}
					near.Close()
				}
				end(c, write)
			})
		})
	}
}

// connect returns both ends of a new connection from host 1 to host 0, which listens.
func connect(s *Sim, c *Cluster[appFunc], l net.Listener) (near, far net.Conn) {
	near, err := c.Host(1).DialContext(s.Context(), "tcp", "n0")
	if err == nil {
		far, err = l.Accept()
	}
	if err != nil {
		s.Fatal(err)
	}
	return near, far
}

// checkConn sends something on a connection, and closes both ends.
func checkConn(s *Sim, near, far net.Conn) {
	io.WriteString(near, "x")
	near.Close()
	if b, err := io.ReadAll(far); string(b) != "x" || err != nil {
		s.Errorf("read %q, %v, want x", b, err)
	}
	far.Close()
}

// TestConcurrentWrites checks that a connection keeps the bytes of each Write together.
func TestConcurrentWrites(t *testing.T) {
	const size = 300 << 10 // more than a connection buffers
	attempts(t, 1, func(s *Sim) {
		c := NewCluster(s, 2, newIdle)
		l := c.Host(0).Listen()
		defer l.Close()
		near, far := connect(s, c, l)
		var writers sync.WaitGroup
		for _, b := range []string{"a", "b", "c"} {
			writers.Go(func() { io.WriteString(near, strings.Repeat(b, size)) })
		}
		go func() {
			writers.Wait()
			near.Close()
		}()
		got, err := io.ReadAll(far)
		far.Close()
		if len(got) != 3*size || err != nil {
			s.Fatalf("read %d bytes, %v, want %d", len(got), err, 3*size)
		}
		for i := 0; i < len(got); i += size {
			if n := bytes.Count(got[i:i+size], got[i:i+1]); n != size {
				s.Errorf("of the %d bytes from %d on, %d are of one Write", size, i, n)
			}
		}
	})
}

// TestSecondCloseOfListener checks that a closed listener has no effect on the next one of its host.
func TestSecondCloseOfListener(t *testing.T) {
	attempts(t, 1, func(s *Sim) {
		c := NewCluster(s, 2, newIdle)
		old := c.Host(0).Listen()
		old.Close()
		l := c.Host(0).Listen()
		defer l.Close()
		if old.Close() == nil {
			s.Errorf("the second Close returns no error")
		}
		if _, err := old.Accept(); err == nil {
			s.Errorf("Accept of the closed listener returns no error")
		}
		near, far := connect(s, c, l)
		checkConn(s, near, far)
	})
}

// TestStreamsOutliveTransport checks that Close of a host's transport leaves its connections alone.
func TestStreamsOutliveTransport(t *testing.T) {
	attempts(t, 1, func(s *Sim) {
		c := NewCluster(s, 2, newIdle)
		l := c.Host(0).Listen()
		defer l.Close()
		near, far := connect(s, c, l)
		c.Host(0).Transport().Close()
		c.Host(1).Transport().Close()
		checkConn(s, near, far)
		near, far = connect(s, c, l)
		checkConn(s, near, far)
	})
}
