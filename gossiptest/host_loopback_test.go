package gossiptest

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// answerOn answers each connection to l with name and the first byte that it receives, until the run ends.
func answerOn(s *Sim, l net.Listener, name string) {
	s.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			question := make([]byte, 1)
			io.ReadFull(c, question)
			io.WriteString(c, name+string(question))
			c.Close()
		}
	}()
}

// askAt dials a server of answerOn from h, and returns its answer.
func askAt(h *Host, address string) (string, error) {
	c, err := h.DialContext(h.Sim().Context(), "tcp", address)
	if err != nil {
		return "", err
	}
	defer c.Close()
	io.WriteString(c, "?")
	answer, err := io.ReadAll(c)
	return string(answer), err
}

func TestLoopbackReachesTheOwnListener(t *testing.T) {
	RunSeeds(t, 2, func(s *Sim) {
		c := NewCluster(s, 2, newIdle)
		for i := range 2 {
			answerOn(s, c.Host(i).ListenPort(8080), c.Host(i).String())
		}
		for _, name := range []string{"localhost", "LocalHost.", "127.0.0.1", "127.1.2.3", "[::1]", "[::ffff:127.0.0.1]", "0.0.0.0", "[::]", ""} {
			for i := range 2 {
				if got, err := askAt(c.Host(i), name+":8080"); got != fmt.Sprintf("n%d?", i) || err != nil {
					s.Errorf("n%d dials %s:8080, and gets %q, %v", i, name, got, err)
				}
			}
		}

		answerOn(s, c.Host(1).Listen(), "any")
		for _, address := range []string{"localhost", "127.0.0.1", "::1", "[::1]"} {
			if got, err := askAt(c.Host(1), address); got != "any?" {
				s.Errorf("n1 dials %s, and gets %q, %v", address, got, err)
			}
		}
		if _, err := askAt(c.Host(1), ""); !errors.Is(err, syscall.EHOSTUNREACH) {
			s.Errorf("a dial of the empty address returns %v, want EHOSTUNREACH", err)
		}
		s.StrictTCP()
		if _, err := askAt(c.Host(0), "localhost:81"); !errors.Is(err, syscall.ECONNREFUSED) {
			s.Errorf("a dial of a port without a listener returns %v, want ECONNREFUSED", err)
		}
	})
}

func TestLoopbackListenerIsPrivate(t *testing.T) {
	RunSeeds(t, 1, func(s *Sim) {
		s.StrictTCP()
		c := NewCluster(s, 2, newIdle)
		l, err := c.Host(0).run.NetListen(netip.MustParseAddrPort("127.0.0.1:80")) // as net.Listen does under the overlay
		if err != nil {
			s.Fatal(err)
		}
		answerOn(s, l, "n0")
		for _, address := range []string{"n0:80", "10.0.0.0:80", "localhost:80"} {
			if got, err := askAt(c.Host(1), address); !errors.Is(err, syscall.ECONNREFUSED) {
				s.Errorf("n1 dials %s, and gets %q, %v, want ECONNREFUSED", address, got, err)
			}
		}
		conn, err := c.Host(0).DialContext(s.Context(), "tcp", "localhost:80")
		if err != nil {
			s.Fatal(err)
		}
		defer conn.Close()
		if got := conn.RemoteAddr().String(); got != "127.0.0.1:80" {
			s.Errorf("RemoteAddr() = %s, want 127.0.0.1:80", got)
		}
	})
}

func TestNetworkFaultsSpareLoopback(t *testing.T) {
	faults := map[string]func(s *Sim){
		"rule": func(s *Sim) { s.Rule(func(*Packet) Verdict { return Verdict{Drop: true, Late: time.Second} }) },
		"model": func(s *Sim) {
			s.Network(NetworkModel{Latency: time.Second, DialLatency: time.Second, Loss: 0.9, DatagramLoss: 1})
		},
		"break": func(s *Sim) { s.At(s.Now()+time.Second+time.Microsecond, func() { s.Break(0, 0) }) },
	}
	own, both := []int{0}, []int{0, 1}
	for _, f := range []fault.Fault{
		{Kind: fault.Partition, Nodes: own},
		{Kind: fault.OneWay, Nodes: both, To: both},
		{Kind: fault.Slow, Nodes: own, Amount: 1000},
		{Kind: fault.Loss, Amount: 0.9},
		{Kind: fault.Burst, Amount: 0.9},
		{Kind: fault.Bandwidth, Nodes: own, Amount: 100},
		{Kind: fault.HostRate, Nodes: own, Amount: 100},
		{Kind: fault.Firewall, Nodes: own},
		{Kind: fault.Datagrams, Amount: 0.9},
		{Kind: fault.Duplicate, Amount: 0.9},
		{Kind: fault.Reorder, Amount: 0.9},
	} {
		f.For = time.Minute
		faults[f.Kind.String()] = func(s *Sim) {
			s.AllowNoEffect()
			s.Faults(f)
		}
	}
	for name, begin := range faults {
		t.Run(name, func(t *testing.T) {
			RunSeeds(t, 2, func(s *Sim) {
				h := NewCluster(s, 2, newIdle).Host(0)
				answerOn(s, h.ListenPort(80), "n0")
				packets := h.ListenPacket()
				defer packets.Close()
				begin(s)
				s.RunFor(time.Second)

				start := s.Now()
				if got, err := askAt(h, "localhost:80"); got != "n0?" || err != nil {
					s.Errorf("the connection returns %q, %v", got, err)
				}
				to := []*net.UDPAddr{{IP: net.IPv4(127, 0, 0, 1), Port: 53}, {IP: net.IPv6loopback, Port: 53}}
				for i := range 10 {
					if _, err := packets.WriteTo([]byte{byte(i)}, to[i%2]); err != nil {
						s.Fatal(err)
					}
				}
				packets.SetReadDeadline(time.Now().Add(time.Second))
				for i := range 10 {
					b := make([]byte, 1)
					_, from, err := packets.ReadFrom(b)
					if err != nil || b[0] != byte(i) || !from.(*net.UDPAddr).IP.Equal(to[i%2].IP) {
						s.Fatalf("datagram %d arrives as %d from %v, with error %v", i, b[0], from, err)
					}
				}
				if took := s.Now() - start; took > time.Millisecond {
					s.Errorf("the traffic takes %v of virtual time, want at most 1ms", took)
				}
			})
		})
	}
}

func TestHostResolverKnowsLocalhost(t *testing.T) {
	RunSeeds(t, 1, func(s *Sim) {
		got, err := HostResolver().LookupHost(s.Context(), "localhost")
		if err != nil || !slices.Contains(got, "127.0.0.1") {
			s.Errorf("LookupHost(localhost) = %q, %v, want 127.0.0.1", got, err)
		}
	})

	// Package net prefers the machine's hosts file, so the lookup may not have reached the server.
	for kind, want := range map[byte]netip.Addr{1: netip.MustParseAddr("127.0.0.1"), 28: netip.IPv6Loopback()} {
		var server dnsConn
		server.Write(slices.Concat(make([]byte, 14), []byte("\x09localhost\x00"), []byte{0, kind, 0, 1}))
		if got, _ := netip.AddrFromSlice(server.answers[len(server.answers)-want.BitLen()/8:]); got != want {
			t.Errorf("the answer to a query of type %d ends with %v, want %v", kind, got, want)
		}
	}
}

// TestLoopbackEndsWithItsRun crashes a host while it has an open connection and a datagram in flight on loopback.
func TestLoopbackEndsWithItsRun(t *testing.T) {
	own := &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 53}
	RunSeeds(t, 4, func(s *Sim) {
		c := NewCluster(s, 2, newIdle)
		old := c.Host(0)
		answerOn(s, old.ListenPort(80), "old")
		conn, err := old.DialContext(s.Context(), "tcp", "localhost:80")
		if err != nil {
			s.Fatal(err)
		}
		defer conn.Close()
		s.RunFor(time.Second)
		packets := old.ListenPacket()
		packets.WriteTo([]byte("before"), own)
		io.WriteString(conn, "?")
		c.Crash(0)
		c.Start(0)
		answerOn(s, c.Host(0).ListenPort(80), "new")
		packets.WriteTo([]byte("after"), own)

		if got, _ := io.ReadAll(conn); len(got) > 0 {
			s.Errorf("a connection of the crashed run reads %q", got)
		}
		if got, err := askAt(old, "localhost:80"); err == nil {
			s.Errorf("the crashed run dials localhost, and gets %q", got)
		}
		if got, err := askAt(c.Host(0), "localhost:80"); got != "new?" {
			s.Errorf("the new run dials localhost, and gets %q, %v", got, err)
		}
		for i := range 2 {
			packets, b := c.Host(i).ListenPacket(), make([]byte, 10)
			packets.SetReadDeadline(time.Now().Add(time.Second))
			if n, _, err := packets.ReadFrom(b); err == nil {
				s.Errorf("n%d receives the datagram %q of the crashed run", i, b[:n])
			}
		}
	})
}

// Network faults cannot reach hosts that use only loopback, so a test that relies on them has tested nothing.
func TestLoopbackIsNoUseOfTheNetwork(t *testing.T) {
	warnings, _ := warningsOf(t, func(s *Sim, h *Host, _ func(int)) {
		answerOn(s, h.ListenPort(80), "n0")
		s.Faults(fault.Fault{Kind: fault.Partition, Nodes: []int{0}, For: 2 * time.Second})
		s.RunFor(time.Second)
		if _, err := askAt(h, "localhost:80"); err != nil {
			s.Error(err)
		}
	})
	if warnings != 1 {
		t.Errorf("%d warnings, want one that the partition has missed the code under test", warnings)
	}
}
