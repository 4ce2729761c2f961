package grpctransport_test

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/grapevine-go/grapevine/internal/testutil/socketdir"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// TestDialFails checks how failures are reported. A failure to connect is an error from Dial, whereas a rejection
// after connecting is an error from the first Recv.
func TestDialFails(t *testing.T) {
	for _, tt := range []struct {
		name string
		to   func(t *testing.T) transport.Addr
		dial bool
		want codes.Code
	}{
		{"refused", refused, true, codes.Unavailable},
		{"no socket", func(t *testing.T) transport.Addr {
			return transport.MakeAddr("unix", filepath.Join(socketdir.New(t), "none %"))
		}, true, codes.Unavailable},
		{"unknown network", func(*testing.T) transport.Addr { return transport.MakeAddr("pigeon", "coop") }, true, codes.Unavailable},
		{"no gossip service", func(t *testing.T) transport.Addr { return server(t) }, false, codes.Unimplemented},
		{"interceptor denies", func(t *testing.T) transport.Addr {
			n, _ := register(t, plaintext, nil, grpc.StreamInterceptor(
				func(any, grpc.ServerStream, *grpc.StreamServerInfo, grpc.StreamHandler) error {
					return status.Error(codes.PermissionDenied, "not\nyou\x1b[2J")
				}))
			return n.Addr()
		}, false, codes.PermissionDenied},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n := listen(t, nil)
			l, err := n.Dial(t.Context(), tt.to(t))
			if tt.dial {
				if err == nil || status.Code(err) != tt.want || errors.Is(err, transport.ErrClosed) {
					t.Errorf("Dial: got %v, want %v", err, tt.want)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			if _, err := l.Recv(); !errors.Is(err, transport.ErrClosed) || status.Code(err) != tt.want {
				t.Errorf("Recv: got %v, want %v and %v", err, transport.ErrClosed, tt.want)
			} else if strings.ContainsAny(err.Error(), "\n\x1b") {
				t.Errorf("Recv: got %q, want no control characters", err)
			}
			if err := l.Send(nil); !errors.Is(err, transport.ErrClosed) || status.Code(err) != tt.want {
				t.Errorf("Send after that: got %v, want %v and %v", err, transport.ErrClosed, tt.want)
			}
		})
	}
}

// TestReasonOutlivesClose checks that Recv reports why a server rejected a link, even if the sender closes the link
// first. A node does that when Send fails, and Send's error does not include the status.
func TestReasonOutlivesClose(t *testing.T) {
	n, _ := register(t, plaintext, nil, grpc.StreamInterceptor(
		func(any, grpc.ServerStream, *grpc.StreamServerInfo, grpc.StreamHandler) error {
			return status.Error(codes.Unauthenticated, "no token")
		}))
	from := listen(t, nil)
	rounds := 200
	if testing.Short() {
		rounds = 20
	}
	for range rounds { // repeat, because the order of Close and Recv is a race
		l := dial(t, from, n)
		receiving := outcome(recv(l))
		for l.Send(nil) == nil {
		}
		l.Close()
		if err := <-receiving; !errors.Is(err, transport.ErrClosed) || !errors.Is(err, transport.ErrUnauthorized) || status.Code(err) != codes.Unauthenticated {
			t.Fatalf("Recv: got %v, want %v, %v and %v", err, transport.ErrClosed, transport.ErrUnauthorized, codes.Unauthenticated)
		}
	}
}

// refused returns an address that refuses connections.
func refused(t *testing.T) transport.Addr {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	return transport.MakeAddr("tcp", l.Addr().String())
}

// server returns the address of a server without any service.
func server(t *testing.T) transport.Addr {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	serve(t, grpc.NewServer(), l)
	return transport.MakeAddr("tcp", l.Addr().String())
}

func TestDialZeroAddr(t *testing.T) {
	if _, err := listen(t, nil).Dial(t.Context(), transport.Addr{}); err == nil || errors.Is(err, transport.ErrClosed) {
		t.Errorf("Dial of no address: got %v", err)
	}
}

func TestDialerReturnsNil(t *testing.T) {
	n := listen(t, &grpctransport.Options{Dialer: func(context.Context, transport.Addr) (net.Conn, error) { return nil, nil }})
	if _, err := n.Dial(t.Context(), n.Addr()); err == nil || !strings.Contains(err.Error(), "neither a connection nor an error") {
		t.Errorf("Dial = %v, want an error that blames the Dialer", err)
	}
}

// TestDialSilence dials a server that accepts the connection but never responds.
func TestDialSilence(t *testing.T) {
	for _, tt := range []struct {
		name    string
		timeout time.Duration
		took    time.Duration
		want    error
	}{
		{"deadline", time.Second, time.Second, context.DeadlineExceeded},
		{"ended", 0, 0, context.DeadlineExceeded},
		{"no deadline", time.Hour, 20 * time.Second, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMemory()
				n := listen(t, &grpctransport.Options{Listener: newMemory(), Dialer: m.dial})
				silent := outcome(func() error {
					for {
						c, err := m.Accept()
						if err != nil {
							return err
						}
						defer c.Close()
					}
				})
				ctx, cancel := context.WithTimeout(t.Context(), tt.timeout)
				defer cancel()
				begin := time.Now()
				_, err := n.Dial(ctx, n.Addr())
				if err == nil || tt.want != nil && !errors.Is(err, tt.want) || errors.Is(err, transport.ErrClosed) {
					t.Errorf("Dial: got %v, want %v", err, tt.want)
				}
				if got := time.Since(begin); got != tt.took {
					t.Errorf("Dial took %v, want %v", got, tt.took)
				}
				n.Close()
				m.Close()
				<-silent
			})
		})
	}
}

// TestLinkOutlivesDialContext checks that canceling the context after Dial has returned does not affect the link.
func TestLinkOutlivesDialContext(t *testing.T) {
	bubble(t, func(t *testing.T, n *grpctransport.Transport, _ *memory) {
		ctx, cancel := context.WithCancel(t.Context())
		dialed, err := n.Dial(ctx, n.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer dialed.Close()
		echo(t, accept(t, n))
		cancel()
		synctest.Wait()
		exchange(t, dialed)
	})
}

// TestMetadata checks that outgoing metadata in the context of Dial reaches the server.
func TestMetadata(t *testing.T) {
	var got []string
	n := listen(t, &grpctransport.Options{ServerOptions: []grpc.ServerOption{grpc.StreamInterceptor(
		func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
			got = metadata.ValueFromIncomingContext(s.Context(), "token")
			return handle(srv, s)
		})}})
	l, err := n.Dial(metadata.AppendToOutgoingContext(t.Context(), "token", "open sesame"), n.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	accept(t, n)
	if len(got) != 1 || got[0] != "open sesame" {
		t.Errorf("token = %q", got)
	}
}

// TestBacklog dials one more link than the accept backlog can hold.
func TestBacklog(t *testing.T) {
	bubble(t, func(t *testing.T, n *grpctransport.Transport, _ *memory) {
		var first transport.Link
		for range grpctransport.Backlog {
			l := dial(t, n, n)
			synctest.Wait() // so that they arrive in order
			if first == nil {
				first = l
			}
		}
		surplus := dial(t, n, n)
		if _, err := surplus.Recv(); !errors.Is(err, transport.ErrClosed) || status.Code(err) != codes.ResourceExhausted {
			t.Errorf("Recv: got %v, want %v and %v", err, transport.ErrClosed, codes.ResourceExhausted)
		}
		echo(t, accept(t, n))
		exchange(t, first)
		dial(t, n, n) // fits, because accepting the first link freed a slot
		for range grpctransport.Backlog {
			accept(t, n)
		}
	})
}

// TestBubble checks that a link keeps working over hours of virtual time.
func TestBubble(t *testing.T) {
	bubble(t, func(t *testing.T, n *grpctransport.Transport, _ *memory) {
		dialed, accepted := connect(t, n, n)
		echo(t, accepted)
		begin := time.Now()
		tick := time.NewTicker(time.Hour)
		defer tick.Stop()
		for range 10 {
			exchange(t, dialed)
			<-tick.C
		}
		if got, want := time.Since(begin), 10*time.Hour; got != want {
			t.Errorf("it took %v, want %v", got, want)
		}
	})
}
