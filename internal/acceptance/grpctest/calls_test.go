package grpctest_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"testing"

	"google.golang.org/grpc"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// TestCallsOverSockets makes concurrent calls that fill a frame, and one that needs many, over each kind of transport.
func TestCallsOverSockets(t *testing.T) {
	shortrun.Skip(t, "uses real sockets and real time")
	const loopback, smallestFrame = "127.0.0.1:0", 64 << 10
	ca := testca.New(t)
	mutual := func(name string) *tls.Config { return ca.Mutual(t, testca.Named(name)) }
	for _, tt := range []struct {
		name       string
		configure  func(t *testing.T, cfg *grapevine.Config) error
		identities string
	}{
		{name: "stream", identities: "[]", configure: func(_ *testing.T, cfg *grapevine.Config) (err error) {
			cfg.Transport, err = streamtransport.Listen(loopback, &streamtransport.Options{MaxFrame: smallestFrame})
			return err
		}},
		{name: "TLS", identities: "[two]", configure: func(_ *testing.T, cfg *grapevine.Config) error {
			cfg.Listen, cfg.TLS = loopback, mutual(cfg.Name)
			cfg.Configure = func(c *gossip.Config) { c.Admission.NodeID = gossip.MakeNodeID }
			return nil
		}},
		{name: "shared key", configure: func(_ *testing.T, cfg *grapevine.Config) error {
			cfg.Listen, cfg.Keys = loopback, [][]byte{bytes.Repeat([]byte("k"), 32)}
			return nil
		}},
		{name: "gRPC with TLS", identities: "[two]", configure: func(_ *testing.T, cfg *grapevine.Config) (err error) {
			cfg.Transport, err = grpctransport.Listen(loopback, &grpctransport.Options{MaxFrame: smallestFrame, TLS: mutual(cfg.Name)})
			return err
		}},
		{name: "shared gRPC server", identities: "[]", configure: func(t *testing.T, cfg *grapevine.Config) error {
			l, err := net.Listen("tcp", loopback)
			if err != nil {
				return err
			}
			server := grpc.NewServer()
			t.Cleanup(server.GracefulStop) // hangs if a call connection outlives its node
			cfg.Transport, err = grpctransport.Register(server, transport.MakeAddr("tcp", l.Addr().String()), &grpctransport.Options{AllowPlaintext: true})
			go server.Serve(l)
			return err
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var seeds []string
			start := func(name string) *grapevine.Node {
				cfg := grapevine.Config{Cluster: "test", Name: name, Seeds: seeds}
				if err := tt.configure(t, &cfg); err != nil {
					t.Fatal(err)
				}
				cfg.Configure = nodetest.Seeder(t, cfg.Configure)
				n, err := grapevine.Start(t.Context(), cfg)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() {
					if err := n.Close(); err != nil {
						t.Error(err)
					}
				})
				seeds = append(seeds, n.Addr())
				return n
			}
			one := start("one")
			caller := calls.For(start("two").Gossip)
			if err := calls.For(one.Gossip).Handle("echo", func(_ context.Context, from calls.Caller, req []byte) ([]byte, error) {
				if from.NodeID != gossip.MakeNodeID("two") || tt.identities != "" && fmt.Sprint(from.Identities) != tt.identities {
					return nil, fmt.Errorf("the caller is %+v", from)
				}
				return req, nil
			}, &calls.Options{MaxSize: 1 << 20}); err != nil {
				t.Fatal(err)
			}
			results := make(chan error)
			for i := range 32 {
				go func() {
					req := bytes.Repeat([]byte{byte(i)}, calls.MaxPayload)
					if i == 0 {
						req = bytes.Repeat([]byte("parts"), 1<<20/5)
					}
					got, err := caller.Call(t.Context(), one.GetNodeID(), "echo", req)
					if err == nil && !bytes.Equal(got, req) {
						err = errors.New("the response differs from the request")
					}
					results <- err
				}()
			}
			for range 32 {
				if err := <-results; err != nil {
					t.Error(err)
				}
			}
			if got := caller.Stats().Dials; got != 1 {
				t.Errorf("Dials = %d, want 1", got)
			}
		})
	}
}
