package grpctest_test

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// A healthServer serves gRPC's health service on a simulated host.
type healthServer struct{ listener net.Listener }

func (s healthServer) Run(ctx context.Context) error {
	server := grpc.NewServer()
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	context.AfterFunc(ctx, server.Stop)
	if err := server.Serve(s.listener); ctx.Err() == nil {
		return err
	}
	return nil
}

// callHealth returns a test in which the host n1 calls target with a client of grpc.NewClient.
func callHealth(target string) func(*gossiptest.Sim) {
	return func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) healthServer { return healthServer{h.Listen()} })
		conn, err := grpc.NewClient(target, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
				return c.Host(1).DialContext(ctx, "tcp", address)
			}))
		if err != nil {
			s.Fatal(err)
		}
		defer conn.Close()
		ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
		defer cancel()
		if _, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{}); err != nil {
			s.Error(err)
		}
	}
}

// TestNewClientInASimulation checks that the report of a lookup outside the simulation names the remedies, and that they work.
// Each case has its own process, because it replaces net.DefaultResolver, and because a hang ends the process.
func TestNewClientInASimulation(t *testing.T) {
	const child = "GRPCTEST_LOOKS_UP_A_HOST"
	failing := func(*testing.T) *net.Resolver {
		return &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
			return nil, errors.New("the test has no DNS server")
		}}
	}
	silent := func(t *testing.T) *net.Resolver {
		server, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { server.Close() })
		return &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
			conn, err := net.DialUDP("udp", nil, server.LocalAddr().(*net.UDPAddr))
			return patientConn{conn}, err
		}}
	}
	simulated := func(*testing.T) *net.Resolver { return gossiptest.HostResolver() }
	for _, tt := range []struct {
		name, target string
		resolver     func(*testing.T) *net.Resolver
		advice       string // "" if the test passes
	}{
		{"silent", "n0:80", silent, "gRPC is asking a DNS server outside the simulation"},
		{"failing", "n0:80", failing, "gRPC has found no address for its target"},
		{"passthrough", "passthrough:///n0:80", failing, ""},
		{"HostResolver", "n0:80", simulated, ""},
		{"localhost", "localhost:80", simulated, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if os.Getenv(child) != "" {
				net.DefaultResolver = tt.resolver(t)
				gossiptest.RunSeeds(t, 1, callHealth(tt.target))
				return
			}
			if testing.Short() && tt.name == "silent" {
				t.Skip("the kit reports a hang after five seconds")
			}
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.timeout=5m", "-test.run=^TestNewClientInASimulation$/^"+tt.name+"$")
			cmd.Env = append(os.Environ(), child+"=1", "GOSSIPTEST_SAVE=0", "TMPDIR="+t.TempDir())
			out, err := cmd.CombinedOutput()
			if (err == nil) != (tt.advice == "") {
				t.Fatalf("the test ends with error %v:\n%s", err, out)
			}
			if text := string(out); err != nil && (!strings.Contains(text, tt.advice) || !strings.Contains(text, "passthrough:///")) {
				t.Errorf("want %q and the remedy:\n%s", tt.advice, text)
			}
		})
	}
}

// A patientConn never times out. On a busy machine, the lookup would otherwise fail before the kit has reported the hang.
type patientConn struct{ *net.UDPConn }

func (patientConn) SetDeadline(time.Time) error { return nil }
