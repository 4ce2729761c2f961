package grpcresolver_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/grpcresolver"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// A service is a cluster in which hosts 0 and 1 are clients and hosts 2 to 4 are backends. Calls travel outside the
// simulated network, to servers that never stop, so only the resolver decides which backends answer.
type service struct {
	*gossiptest.Cluster[*gossip.Gossip]
	s    *gossiptest.Sim
	key  gossip.Key[string]
	conn *grpc.ClientConn // the client on host 0
}

func identity(addr string) string { return addr }

func newService(s *gossiptest.Sim, opts *gossip.KeyOptions) service {
	key := gossip.NewKey("api", gossip.JSON[string](), opts)
	c := gossiptest.NewCluster(s, 5, func(h *gossiptest.Host) *gossip.Gossip {
		g, err := gossip.New(nodetest.ConfigWithStore(h))
		if err == nil && h.Index() >= 2 {
			err = key.For(fmt.Sprint(h.Index())).Put(context.Background(), g, fmt.Sprintf("%d.%d", h.Index(), h.Run()), &gossip.WriteOptions{NoWait: true})
		}
		if err != nil {
			s.Fatal(err)
		}
		return g
	})
	return service{Cluster: c, s: s, key: key}.dial(grpcresolver.New(c.App(0), key, identity))
}

// dial returns a copy of v whose client uses the given resolver.
func (v service) dial(builder resolver.Builder) service {
	s := v.s
	var servers sync.Map
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		l := bufconn.Listen(1 << 12)
		server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			stream.SetTrailer(metadata.Pairs("backend", addr))
			return stream.SendMsg(new(emptypb.Empty))
		}))
		servers.Store(server, nil)
		go server.Serve(l)
		return l.DialContext(ctx)
	}
	conn, err := grpc.NewClient("gossip:///api", grpc.WithResolvers(builder),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`),
		grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() {
		conn.Close()
		for server := range servers.Range {
			server.(*grpc.Server).Stop()
		}
	})
	v.conn = conn
	return v
}

// waitReady waits until all nodes are ready. A node that is cut off before then still counts as joining, so calls wait for it.
func (v service) waitReady() {
	for i := range v.Len() {
		nodetest.Must(v.s, v.App(i).WaitReady(v.s.Context()))
	}
}

func (v service) call() (backend string, err error) {
	var md metadata.MD
	err = v.conn.Invoke(v.s.Context(), "/test/Who", new(emptypb.Empty), new(emptypb.Empty), grpc.Trailer(&md))
	return strings.Join(md.Get("backend"), ""), err
}

// expect waits for d, and checks that calls reach exactly the latest runs of the given hosts.
func (v service) expect(d time.Duration, hosts ...int) {
	v.s.Helper()
	v.s.RunFor(d)
	var want []string
	for _, i := range hosts {
		want = append(want, fmt.Sprintf("%d.%d", i, v.Host(i).Run()))
	}
	answered, began := make(map[string]bool), v.s.Now()
	for range 8 {
		if backend, err := v.call(); err == nil {
			answered[backend] = true
		}
	}
	// A call that has waited for the list races with gRPC's connections to the backends, and may have outlasted the fault.
	if waited := v.s.Now() - began; waited != 0 {
		v.s.Fatalf("calls waited for %v, want them to return immediately", waited)
	}
	if got := slices.Sorted(maps.Keys(answered)); !slices.Equal(got, want) {
		v.s.Fatalf("calls reached %v, want %v", got, want)
	}
}

// wantError checks that a call fails with an error that mentions one of the texts.
func (v service) wantError(texts ...string) {
	v.s.Helper()
	_, err := v.call()
	if err == nil || !slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(err.Error(), text) }) {
		v.s.Errorf("call() = %v, want an error that mentions one of %q", err, texts)
	}
}

func (v service) cutOff(d time.Duration, hosts ...int) {
	v.s.Faults(fault.Fault{Kind: fault.Partition, At: v.s.Now(), For: d, Nodes: hosts})
}

func (v service) leave(i int) {
	if _, err := v.App(i).Leave(v.s.Context()); err != nil {
		v.s.Fatal(err)
	}
}

func (v service) drain(draining bool, hosts ...int) {
	for _, i := range hosts {
		if err := v.App(i).SetDraining(draining); err != nil {
			v.s.Fatal(err)
		}
	}
}

// serveLocally makes host 0 a backend too.
func (v service) serveLocally() {
	if err := v.key.For("0").Put(context.Background(), v.App(0), fmt.Sprint("0.", v.Host(0).Run()), &gossip.WriteOptions{NoWait: true}); err != nil {
		v.s.Fatal(err)
	}
}

func (v service) crash(hosts ...int) {
	for _, i := range hosts {
		v.Crash(i)
	}
}

func TestBackends(t *testing.T) {
	for name, then := range map[string]func(v service){
		"leave": func(v service) {
			v.leave(2)
			v.expect(time.Second, 3, 4)
			v.leave(3)
			v.leave(4)
			v.expect(time.Second)
		},
		"crash and restart": func(v service) {
			v.Crash(3)
			v.expect(15*time.Second, 2, 4)
			v.Start(3)
			v.expect(5*time.Second, 2, 3, 4)
		},
		"only the local backend remains": func(v service) {
			v.serveLocally()
			v.crash(2, 3, 4)
			v.expect(15*time.Second, 0)
		},
		"cut off with a local backend": func(v service) {
			v.serveLocally()
			v.cutOff(30*time.Second, 0)
			v.expect(20*time.Second, 0)
			v.expect(30*time.Second, 0, 2, 3, 4)
		},
		"all backends die, and one returns": func(v service) {
			v.crash(2, 3, 4)
			v.expect(20 * time.Second)
			v.wantError(`no backend under the key "api"`, "no children to pick from") // the latter is from recent gRPC; see New
			v.Start(3)
			v.expect(10*time.Second, 3)
		},
		"the client is the last survivor, until a peer returns": func(v service) {
			v.crash(1, 2, 3, 4)
			v.expect(time.Minute, 2, 3, 4)
			v.Start(1)
			v.expect(25 * time.Second)
		},
		"all backends die before the cut": func(v service) {
			v.crash(2, 3, 4)
			v.expect(20 * time.Second)
			v.cutOff(time.Minute, 0)
			v.expect(20 * time.Second)
		},
		"draining backends die": func(v service) {
			v.drain(true, 2, 3, 4)
			v.crash(2, 3)
			v.expect(20*time.Second, 4)
			v.Crash(4)
			v.expect(20 * time.Second)
		},
		"draining": func(v service) {
			v.drain(true, 2)
			v.expect(time.Second, 3, 4)
			v.drain(true, 3, 4)
			v.expect(time.Second, 2, 3, 4)
			v.drain(false, 3)
			v.expect(time.Second, 3)
			v.Crash(3)
			v.expect(15*time.Second, 2, 4)
		},
		"limit": func(v service) {
			v = v.dial(grpcresolver.NewWithLimit(v.App(0), v.key, identity, 30*time.Second))
			v.conn.Connect()
			v.expect(time.Second, 2, 3, 4)
			v.crash(1, 2, 3, 4)
			v.expect(30*time.Second, 2, 3, 4)
			v.expect(15 * time.Second)
			v.Start(3)
			v.expect(10*time.Second, 3)
		},
		"client cut off": func(v service) {
			v.cutOff(40*time.Second, 0)
			for range 30 {
				v.expect(2*time.Second, 2, 3, 4)
			}
		},
		"all clients cut off": func(v service) {
			v.cutOff(40*time.Second, 0, 1) // to the clients, this looks the same as the death of all backends
			v.expect(30 * time.Second)
			v.expect(40*time.Second, 2, 3, 4)
		},
		"crash before the cut": func(v service) {
			v.Crash(3)
			v.expect(30*time.Second, 2, 4)
			v.cutOff(time.Minute, 0)
			v.expect(30*time.Second, 2, 4)
		},
		"crash and leave during the cut": func(v service) {
			v.cutOff(30*time.Second, 0)
			v.expect(10*time.Second, 2, 3, 4)
			v.leave(2)
			v.Crash(3)
			v.expect(15*time.Second, 2, 3, 4)
			v.expect(time.Minute, 4)
		},
		"chaos": func(v service) {
			// If the client's only peers are backends, then it either hears from a backend or is cut off, and always lists one.
			v.leave(1)
			v.Crash(1)
			for _, f := range (fault.Chaos{From: v.s.Now()}).Schedule(v.Len(), v.s.Seed()) {
				if f.Kind.OfNetwork() || !f.Concerns(0) { // the client must keep its node
					v.s.Faults(f)
				}
			}
			for range 30 {
				v.s.RunFor(time.Second)
				if _, err := v.call(); err != nil {
					v.s.Fatalf("call during chaos: %v", err)
				}
			}
			v.expect(time.Minute, 2, 3, 4)
		},
	} {
		for kind, opts := range map[string]*gossip.KeyOptions{"ephemeral": {Ephemeral: true, TTL: 12 * time.Second}, "permanent": nil} {
			if opts == nil && name != "leave" && name != "crash and restart" && !strings.Contains(name, "die") {
				continue // in the other cases, an entry that also expires is the harder one to handle
			}
			t.Run(name+"/"+kind, func(t *testing.T) {
				if testing.Short() && (opts == nil || name != "client cut off" && name != "draining" && name != "all backends die, and one returns") {
					t.Skip("simulates minutes of cluster time")
				}
				gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
					v := newService(s, opts)
					if _, err := v.call(); err != nil {
						s.Fatalf("call while the node is joining: %v", err)
					}
					v.expect(3*time.Second, 2, 3, 4)
					then(v)
				})
			})
		}
	}
}

func TestFirstCallWhileCutOff(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		v := newService(s, nil)
		v.waitReady()
		v.cutOff(time.Minute, 0)
		s.RunFor(20 * time.Second)
		v.conn.Connect()
		v.expect(time.Second, 2, 3, 4)
	})
}

// TestFirstCallOmitsDeadBackends checks that a new channel ignores the permanent entries of backends that ended while gossip
// worked, whether or not it still works.
func TestFirstCallOmitsDeadBackends(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		v := newService(s, nil)
		v.waitReady()
		for i := 2; i <= 4; i++ { // a restart does not replace these entries
			nodetest.Must(s, v.key.For(fmt.Sprint("old-", i)).Put(s.Context(), v.App(i), fmt.Sprint("old.", i), nil))
		}
		s.RunFor(time.Second)
		v.leave(2)
		v.crash(3, 4)
		s.RunFor(30 * time.Second)
		v.wantError("no backend")

		v.Start(4)
		s.RunFor(30 * time.Second)
		v.cutOff(time.Minute, 0)
		s.RunFor(20 * time.Second)
		v = v.dial(grpcresolver.New(v.App(0), v.key, identity))
		v.conn.Connect()
		v.expect(time.Second, 4)
	})
}

// TestLimitOmitsEarlierLosses checks that a new channel does not start the limit again for a backend that is long dead.
func TestLimitOmitsEarlierLosses(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		v := newService(s, nil)
		v.waitReady()
		v.crash(1, 2, 3, 4)
		s.RunFor(time.Minute)
		v.dial(grpcresolver.NewWithLimit(v.App(0), v.key, identity, 30*time.Second)).wantError("no backend")
		v.dial(grpcresolver.NewWithLimit(v.App(0), v.key, identity, -1)).wantError("negative limit")
	})
}

// TestRefusalReachesCalls checks that calls report why the peers refuse the client's node, even if they start to
// refuse it only after it has found itself alone.
func TestRefusalReachesCalls(t *testing.T) {
	for _, outage := range []time.Duration{0, 10 * time.Second} {
		gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
			c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *gossip.Gossip {
				cfg := nodetest.ConfigWithStore(h)
				cfg.ClusterID = fmt.Sprint("cluster-", h.Index())
				return nodetest.New(s, cfg)
			})
			key := gossip.NewKey("api", gossip.JSON[string](), nil)
			v := service{Cluster: c, s: s}.dial(grpcresolver.New(c.App(0), key, identity))
			if outage > 0 {
				v.cutOff(outage, 0)
				v.wantError("no link to a peer")
				s.RunFor(outage + 30*time.Second)
			}
			for range 3 {
				v.wantError(gossip.ErrOtherCluster.Error())
				s.RunFor(time.Second)
			}
		})
	}
}

func TestUnusableResolver(t *testing.T) {
	running, stopped := gossiptest.NewNode(t, nil), gossiptest.NewNode(t, nil)
	nodetest.Must(t, stopped.Stop())
	key := gossip.NewKey("api", gossip.JSON[string](), nil)
	for want, builder := range map[string]resolver.Builder{
		gossip.ErrBadKey.Error():  grpcresolver.New(running.Gossip, gossip.NewKey("", gossip.JSON[string](), nil), identity),
		gossip.ErrStopped.Error(): grpcresolver.New(stopped.Gossip, key, identity),
		"nil node":                grpcresolver.New(nil, key, identity),
		"negative limit":          grpcresolver.NewWithLimit(running.Gossip, key, identity, -1),
	} {
		conn, err := grpc.NewClient("gossip:///api", grpc.WithResolvers(builder), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		for range 2 {
			err = conn.Invoke(t.Context(), "/test/Who", new(emptypb.Empty), new(emptypb.Empty))
			if s, ok := status.FromError(err); !ok || s.Code() != codes.Unavailable || !strings.Contains(s.Message(), want) {
				t.Errorf("Invoke() = %v, want the status Unavailable with %q in it", err, want)
			}
		}
	}
}

// TestMistakeOfAddr checks that a mistake of the function addr omits only the backend concerned, and is named.
func TestMistakeOfAddr(t *testing.T) {
	for _, m := range nodetest.Mistakes()[:2] {
		t.Run(m.Name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				v := newService(s, &gossip.KeyOptions{Ephemeral: true})
				failFor := func(prefix string) service {
					return v.dial(grpcresolver.New(v.App(0), v.key, func(addr string) string {
						if strings.HasPrefix(addr, prefix) {
							m.Make()
						}
						return addr
					}))
				}
				v.waitReady()
				one := failFor("3.")
				one.conn.Connect()
				one.expect(time.Second, 2, 4)
				failFor("").wantError("the function addr of grpcresolver.New " + m.Rule)
			})
		})
	}
}
