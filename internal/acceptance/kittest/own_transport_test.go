package kittest

// These tests run nodes on a transport of the application, which uses the connections of the simulated hosts.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// listenOn returns a transport on h that dials with Host.Dial, unless opts has a Dialer.
func listenOn(h *gossiptest.Host, opts streamtransport.Options) transport.Transport {
	if opts.Dialer == nil {
		opts.Dialer = h.Dial
	}
	opts.AllowPlaintext = true
	tr, err := streamtransport.Listen("", &opts)
	nodetest.Must(h.Sim(), err)
	return tr
}

// advertising returns a transport on h that advertises the given address.
func advertising(h *gossiptest.Host, network, address string) transport.Transport {
	return listenOn(h, streamtransport.Options{
		Listener: h.Listen(), Advertise: transport.MakeAddr(network, address),
		Dialer: func(ctx context.Context, to transport.Addr) (net.Conn, error) {
			return h.DialContext(ctx, "tcp", to.String())
		},
	})
}

func TestCrashEndsWaitOnOwnTransport(t *testing.T) {
	waitInStart := func(h *gossiptest.Host, cfg grapevine.Config) error {
		cfg.Host, cfg.Cluster, cfg.WaitReady = h, "test", true
		_, err := grapevine.Start(h.Sim().Context(), cfg)
		return err
	}
	for name, wait := range map[string]func(*gossiptest.Host, transport.Transport) error{
		"Start": func(h *gossiptest.Host, tr transport.Transport) error {
			return waitInStart(h, grapevine.Config{Transport: tr})
		},
		"Configure, with a Dir": func(h *gossiptest.Host, tr transport.Transport) error {
			return waitInStart(h, grapevine.Config{Dir: "/data", Configure: func(c *gossip.Config) { c.Transport = tr }})
		},
		"system clock": func(h *gossiptest.Host, tr transport.Transport) error {
			return waitInStart(h, grapevine.Config{Transport: tr, Configure: func(c *gossip.Config) { c.Clock = nil }})
		},
		"WaitReady": func(h *gossiptest.Host, tr transport.Transport) error {
			cfg := h.Config()
			cfg.Transport = tr
			g := nodetest.New(h.Sim(), cfg)
			stop := g.Start(h.Sim().Context())
			return errors.Join(g.WaitReady(h.Sim().Context()), stop())
		},
	} {
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				var result atomic.Pointer[error]
				c := gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) gossiptest.App {
					if h.Index() == 0 {
						return nodetest.New(s, h.Config())
					}
					result.Store(new(wait(h, listenOn(h, streamtransport.Options{Listener: h.Listen()}))))
					return runFunc(func(context.Context) error { return nil })
				})
				c.Crash(0) // the added host has to wait for this seed
				s.At(s.Now(), func() { c.Add() })
				s.RunFor(3 * time.Second)
				if err := result.Load(); err != nil {
					s.Fatalf("before the crash, the wait has returned %v", *err)
				}
				c.Crash(1)
				s.RunFor(time.Second)
				if err := result.Load(); err == nil {
					s.Error("the wait has outlasted the crash of its host")
				} else if !errors.Is(*err, transport.ErrClosed) {
					s.Errorf("the wait has returned %v, want ErrClosed", *err)
				}
			})
		})
	}
}

// Each seed must be the address that its node advertises, or the nodes stay unready after they have all restarted.
func TestSeedsSuitOwnTransport(t *testing.T) {
	transports := map[string]func(h *gossiptest.Host) transport.Transport{
		"name": func(h *gossiptest.Host) transport.Transport { return advertising(h, "tcp", h.String()+":80") },
		"other network": func(h *gossiptest.Host) transport.Transport {
			return advertising(h, "ws", fmt.Sprintf("10.0.0.%d:%d", h.Index(), 8000+h.Index()))
		},
		"only one port": func(h *gossiptest.Host) transport.Transport {
			return listenOn(h, streamtransport.Options{Listener: h.ListenPort(7946)})
		},
	}
	starts := map[string]func(*gossiptest.Host, transport.Transport, *atomic.Pointer[gossip.Gossip]) runFunc{
		"Start": func(h *gossiptest.Host, tr transport.Transport, node *atomic.Pointer[gossip.Gossip]) runFunc {
			return func(ctx context.Context) error {
				n, err := grapevine.Start(ctx, grapevine.Config{Host: h, Cluster: "test", Transport: tr, WaitReady: true,
					Setup: func(n *grapevine.Node) error { node.Store(n.Gossip); return nil }})
				if err != nil {
					return err
				}
				return n.Run(ctx)
			}
		},
		"New with a store": func(h *gossiptest.Host, tr transport.Transport, node *atomic.Pointer[gossip.Gossip]) runFunc {
			cfg := h.Config()
			cfg.Transport, cfg.Store = tr, h.Store()
			node.Store(nodetest.New(h.Sim(), cfg))
			return node.Load().Run
		},
	}
	for name, listen := range transports {
		for way, start := range starts {
			t.Run(name+"/"+way, func(t *testing.T) {
				gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
					var nodes [3]atomic.Pointer[gossip.Gossip]
					c := gossiptest.NewCluster(s, len(nodes), func(h *gossiptest.Host) runFunc { return start(h, listen(h), &nodes[h.Index()]) })
					areReady := func() (err error) {
						for i := range nodes {
							err = errors.Join(err, nodes[i].Load().CheckReady())
						}
						return err
					}
					s.RunFor(0)
					s.Eventually(10*time.Second, "the new nodes are ready", areReady)
					for i := range nodes {
						c.Crash(i)
					}
					for i := range nodes {
						c.Start(i)
					}
					s.RunFor(0)
					s.Eventually(10*time.Second, "the restarted nodes are ready", areReady)
				})
			})
		}
	}
}

// An application may translate the addresses of Host.Resolver itself, so they must not depend on the nodes.
func TestWrappedResolverListsHosts(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		var got atomic.Value
		gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) *gossip.Gossip {
			cfg := h.Config()
			cfg.Transport = advertising(h, "tcp", "n0:80")
			cfg.Resolvers = []resolver.Resolver{resolver.Func(func(ctx context.Context) ([]transport.Addr, error) {
				addrs, err := h.Resolver().Resolve(ctx)
				if err == nil {
					got.Store(addrs[0])
				}
				return addrs, err
			})}
			return nodetest.New(s, cfg)
		})
		s.RunFor(time.Second)
		if want := transport.MakeAddr("sim", "n0"); got.Load() != want {
			s.Errorf("the resolver lists %v, want %v", got.Load(), want)
		}
	})
}

func TestAddressOfNoHostNamesTheRemedy(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *gossip.Gossip {
			cfg := h.Config()
			cfg.Transport = advertising(h, "tcp", fmt.Sprintf("pod-%d.invalid:80", h.Index()))
			return nodetest.New(s, cfg)
		})
		c.Crash(0)
		c.Crash(1)
		c.Start(1)
		s.RunFor(time.Second)
		if got, want := fmt.Sprint(c.App(1).Status().Attempts), `advertise the name of a simulated host, such as "n1:80"`; !strings.Contains(got, want) {
			s.Errorf("the attempts are %s, want %q", got, want)
		}
	})
}
