//go:build seeded

package tcptest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// on calls f on the i'th host, and returns its result. An error ends the run.
func on[T any](s *gossiptest.Sim, c *gossiptest.Cluster[idle], i int, f func() (T, error)) T {
	v, err := c.Ask(i, func(idle) (any, error) { return f() })
	if err != nil {
		s.Fatal(err)
	}
	return v.(T)
}

// servers runs an HTTP server and a gRPC server that know nothing about the simulator.
type servers struct{}

func (servers) Run(ctx context.Context) error {
	web := &http.Server{Addr: ":80", Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		from, _, _ := net.SplitHostPort(r.RemoteAddr)
		fmt.Fprint(w, from, " to ", r.Context().Value(http.LocalAddrContextKey))
	})}
	go web.ListenAndServe()
	defer web.Close()
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", ":9000")
	if err != nil {
		return err
	}
	rpc := grpc.NewServer()
	grpc_health_v1.RegisterHealthServer(rpc, health.NewServer())
	go rpc.Serve(l)
	defer rpc.Stop()
	<-ctx.Done()
	return nil
}

func TestHTTPAndGRPC(t *testing.T) {
	gossiptest.RequireOverlay(t)
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, func(*gossiptest.Host) servers { return servers{} })
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		for host, want := range map[string]string{
			"n1": "10.0.0.0 to 10.0.0.1:80", "10.0.0.1": "10.0.0.0 to 10.0.0.1:80", "localhost": "127.0.0.1 to 127.0.0.1:80",
		} {
			got, err := c.Ask(0, func(servers) (any, error) {
				r, err := client.Get("http://" + host)
				if err != nil {
					return nil, err
				}
				defer r.Body.Close()
				b, err := io.ReadAll(r.Body)
				return string(b), err
			})
			if got != want {
				s.Errorf("GET %s = %q, %v, want %q", host, got, err, want)
			}
		}
		if _, err := c.Ask(0, func(servers) (any, error) {
			conn, err := grpc.NewClient("n1:9000", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
			if err != nil {
				return nil, err
			}
			defer conn.Close()
			return grpc_health_v1.NewHealthClient(conn).Check(s.Context(), &grpc_health_v1.HealthCheckRequest{})
		}); err != nil {
			s.Error(err)
		}
	})
}

func TestUDP(t *testing.T) {
	gossiptest.RequireOverlay(t)
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		c := newHosts(s, 2)
		listen := func(port int) *net.UDPConn {
			return on(s, c, 1, func() (*net.UDPConn, error) { return net.ListenUDP("udp", &net.UDPAddr{Port: port}) })
		}
		server, other := listen(53), listen(0)
		client := on(s, c, 0, func() (net.Conn, error) { return net.Dial("udp", "n1:53") })
		if err := server.SetReadBuffer(1 << 20); err != nil {
			s.Error(err)
		}
		s.Faults(fault.Fault{Kind: fault.Partition, At: s.Now(), For: time.Second, Nodes: []int{0}})
		s.RunFor(0)
		io.WriteString(client, "lost")
		s.RunFor(2 * time.Second)
		io.WriteString(client, "ping")
		b := make([]byte, 10)
		n, from, err := server.ReadFrom(b)
		if string(b[:n]) != "ping" || err != nil || from.String() != client.LocalAddr().String() {
			s.Fatalf("ReadFrom = %q, %v, %v, want ping from %v", b[:n], from, err, client.LocalAddr())
		}
		other.WriteTo([]byte("stranger"), from)
		s.RunFor(time.Second)
		server.WriteTo([]byte("pong"), from)
		if n, err := client.Read(b); string(b[:n]) != "pong" {
			s.Errorf("Read = %q, %v, want pong", b[:n], err)
		}
		other.SetDeadline(time.Now().Add(time.Second))
		if _, _, err := other.ReadFrom(b); !errors.Is(err, os.ErrDeadlineExceeded) {
			s.Errorf("ReadFrom at another port: %v, want a timeout", err)
		}
	})
}

// TestRawRead reads as gRPC does from version 1.83 on.
func TestRawRead(t *testing.T) {
	gossiptest.RequireOverlay(t)
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newHosts(s, 2)
		l := on(s, c, 1, func() (net.Listener, error) { return net.Listen("tcp", ":80") })
		a := on(s, c, 0, func() (net.Conn, error) { return net.Dial("tcp", "n1:80") })
		b := on(s, c, 1, l.Accept)
		io.WriteString(a, "x")
		a.Close()
		raw, _ := b.(*net.TCPConn).SyscallConn()
		for _, want := range []string{"x", ""} {
			if err := raw.Read(func(fd uintptr) bool {
				p := make([]byte, 10)
				if n, err := syscall.Read(int(fd), p); err != nil || string(p[:n]) != want {
					s.Errorf("syscall.Read = %d, %v, want %q", n, err, want)
				}
				return true
			}); err != nil {
				s.Error(err)
			}
		}
	})
}

func TestNamesAndInterfaces(t *testing.T) {
	gossiptest.RequireOverlay(t)
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		got := on(s, newHosts(s, 2), 1, func() (string, error) {
			_, err := net.LookupHost("n2")
			_, errTXT := net.LookupTXT("n1")
			return fmt.Sprintln(net.LookupHost("n0")) + fmt.Sprintln(net.LookupIP("n1")) + fmt.Sprintln(net.LookupAddr("10.0.0.1")) +
				fmt.Sprintln(net.InterfaceAddrs()) + fmt.Sprintln(err) + fmt.Sprintln(errTXT), nil
		})
		const want = "[10.0.0.0] <nil>\n[10.0.0.1] <nil>\n[n1] <nil>\n[127.0.0.1/8 10.0.0.1/16] <nil>\nlookup n2: no such host\nlookup n1: no such host\n"
		if got != want {
			s.Errorf("got\n%swant\n%s", got, want)
		}
	})
}

// TestIsolation dials real sockets of the test from a run, in which they must not exist.
func TestIsolation(t *testing.T) {
	gossiptest.RequireOverlay(t)
	for network, tc := range map[string]struct{ address, want string }{
		"tcp":  {"127.0.0.1:0", "connection refused"},
		"unix": {filepath.Join(t.TempDir(), "s"), "simulates only TCP and unicast UDP"},
	} {
		l, err := net.Listen(network, tc.address)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
			check := func(who, want string) {
				if _, err := net.Dial(network, l.Addr().String()); err == nil || !strings.Contains(err.Error(), want) {
					s.Errorf("%s dials %s: %v, want %q", who, network, err, want)
				}
			}
			on(s, newHosts(s, 1), 0, func() (bool, error) {
				check("a host", tc.want)
				go check("its goroutine", tc.want)
				time.AfterFunc(time.Second, func() { check("its timer", tc.want) })
				return true, nil
			})
			check("the test", "gossiptest")
			s.RunFor(2 * time.Second)
		})
	}
}

// TestBoundAddress checks that a listener on the loopback interface is reachable only from its own host.
func TestBoundAddress(t *testing.T) {
	gossiptest.RequireOverlay(t)
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newHosts(s, 2)
		on(s, c, 1, func() (net.Listener, error) { return net.Listen("tcp", "localhost:80") })
		on(s, c, 1, func() (net.Conn, error) { return net.Dial("tcp", ":80") })
		if _, err := c.Ask(0, func(idle) (any, error) { return net.Dial("tcp", "n1:80") }); !errors.Is(err, syscall.ECONNREFUSED) {
			s.Errorf("dial from another host: %v, want ECONNREFUSED", err)
		}
		for address, want := range map[string]error{"127.0.0.1:80": syscall.EADDRINUSE, "10.0.0.0:81": syscall.EADDRNOTAVAIL} {
			if _, err := c.Ask(1, func(idle) (any, error) { return net.Listen("tcp", address) }); !errors.Is(err, want) {
				s.Errorf("listen at %s: %v, want %v", address, err, want)
			}
		}
	})
}
