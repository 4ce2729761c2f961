package gossiptest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
)

// startService starts a node as a service does that replaces everything in the test's configuration except the host.
// Like such a service, it relies on WaitReady as soon as grapevine.Start has returned.
func startService(ctx context.Context, host grapevine.Host, name string) (*grapevine.Node, error) {
	cfg := production(name, "unused")
	cfg.Host = host
	cfg.Setup = func(*grapevine.Node) error { return nil }
	cfg.Configure = func(*gossip.Config) {}
	n, err := grapevine.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return n, n.CheckReady()
}

func TestNetworkHost(t *testing.T) {
	for _, manual := range []bool{false, true} {
		t.Run(fmt.Sprintf("manual=%v", manual), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // also fails if the test's cleanup leaves a node running
				network := gossiptest.NewNetwork(nil, nil)
				if manual {
					network = gossiptest.NewNetwork(gossiptest.NewClock(time.Time{}), nil)
				}
				host := gossiptest.NetworkHost(noLogs{t}, network)
				start := func(name string) *grapevine.Node {
					n, err := startService(t.Context(), host, name)
					if err != nil {
						t.Fatalf("start %s: %v", name, err)
					}
					return n
				}
				checkFlag := func(n *grapevine.Node) {
					t.Helper()
					if got, err := n.GetInfo("flag:x"); string(got) != "on" {
						t.Errorf("the node starts with the flag %q, %v, want on", got, err)
					}
				}
				a := start("a")
				if err := a.Put(t.Context(), "flag:x", []byte("on"), nil); err != nil {
					t.Fatal(err)
				}
				b := start("b")
				checkFlag(b)
				c := gossiptest.StartNode(noLogs{t}, network, production("c", "unused"))
				checkRosters(t, "a=a b=b c=c", a, b, c)

				if err := errors.Join(a.Close(), b.Close(), c.Close()); err != nil {
					t.Fatal(err)
				}
				checkFlag(start("a")) // from the store, although the Name and Dir are the service's own
			})
		})
	}
}

// TestNetworkHostJoinsPlainNodes checks that a service with WaitReady does not wait for a node that never bootstraps.
func TestNetworkHostJoinsPlainNodes(t *testing.T) {
	for name, first := range map[string]func(*testing.T, *gossiptest.Network){
		"StartNode": func(t *testing.T, network *gossiptest.Network) { gossiptest.StartNode(t, network, grapevine.Config{}) },
		"NewNode": func(t *testing.T, network *gossiptest.Network) {
			gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network})
		},
	} {
		for _, manual := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/manual=%v", name, manual), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					network := gossiptest.NewNetwork(nil, nil)
					if manual {
						network = gossiptest.NewNetwork(gossiptest.NewClock(time.Time{}), nil)
					}
					first(t, network)
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					defer cancel()
					n, err := grapevine.Start(ctx, grapevine.Config{WaitReady: true, Host: gossiptest.NetworkHost(noLogs{t}, network)})
					if err != nil {
						t.Fatal(err)
					}
					if err := n.CheckReady(); err != nil || len(n.Members()) != 2 {
						t.Errorf("CheckReady() = %v with %d members, want nil with 2", err, len(n.Members()))
					}
				})
			})
		}
	}
}

// TestNetworkHostOnAnotherGoroutine starts a service whose only entry point blocks until it stops.
func TestNetworkHostOnAnotherGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a := gossiptest.StartNode(t, network, production("a", "unused"))
		result := make(chan error)
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			n, err := startService(ctx, gossiptest.NetworkHost(t, network), "b")
			if err == nil {
				<-ctx.Done()
				err = n.Shutdown(t.Context())
			}
			result <- err
		}()
		time.Sleep(time.Second)
		checkRosters(t, "a=a b=b", a)
		cancel()
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}

func TestNetworkHostReturnsErrors(t *testing.T) {
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	network := gossiptest.NewNetwork(nil, nil)
	for _, tt := range []struct {
		ctx  context.Context
		cfg  grapevine.Config
		want error
	}{
		{ctx: canceled, want: context.Canceled},
		{ctx: t.Context(), cfg: grapevine.Config{Transport: new(gossipfake.Transport)}, want: gossip.ErrConfig},
		{ctx: t.Context(), cfg: grapevine.Config{Setup: func(*grapevine.Node) error { return io.EOF }}, want: io.EOF},
	} {
		tt.cfg.Host = gossiptest.NetworkHost(t, network)
		if _, err := grapevine.Start(tt.ctx, tt.cfg); !errors.Is(err, tt.want) {
			t.Errorf("Start() = %v, want %v", err, tt.want)
		}
	}
	if left, err := network.Resolver().Resolve(t.Context()); len(left) != 0 || err != nil {
		t.Errorf("the network has the endpoints %v, %v, want none", left, err)
	}
}
