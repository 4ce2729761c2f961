package lifecycletest

import (
	"context"
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// A subnetHost is a host of a subnet. Its node is nil if the host only provides an address.
type subnetHost struct{ *gossip.Gossip }

func (h subnetHost) Run(ctx context.Context) error {
	if h.Gossip != nil {
		return h.Gossip.Run(ctx)
	}
	<-ctx.Done()
	return nil
}

// newSubnet returns n hosts that are down. A host that is started runs a node with the default timers, whose seeds are all hosts.
func newSubnet(s *gossiptest.Sim, n int, model gossiptest.NetworkModel, configure func(host int, cfg *gossip.Config)) *gossiptest.Cluster[subnetHost] {
	s.SkipCheck()
	s.MaxSteps(math.MaxInt)
	model.DialTimeout = 2 * time.Minute // so that the node's own timeouts apply
	s.Network(model)

	var seeds []transport.Addr
	list := resolver.Func(func(context.Context) ([]transport.Addr, error) { return slices.Clone(seeds), nil })
	c := gossiptest.NewCluster(s, n, func(h *gossiptest.Host) subnetHost {
		cfg := h.Config()
		if h.Run() == 1 {
			seeds = append(seeds, cfg.Transport.Addr())
			return subnetHost{}
		}
		cfg.Interval, cfg.Resolvers = 0, []resolver.Resolver{list}
		configure(h.Index(), &cfg)
		return subnetHost{nodetest.New(s, cfg)}
	})
	for i := range n {
		c.Crash(i)
	}
	return c
}

func hostRange(from, to int) (all []int) {
	for i := from; i < to; i++ {
		all = append(all, i)
	}
	return all
}

// silence makes the hosts in the given range drop all packets.
func silence(s *gossiptest.Sim, from, to int) {
	s.Faults(fault.Fault{Kind: fault.Silence, At: s.Now(), For: 3 * time.Hour, Nodes: hostRange(from, to)})
}

func TestStartFindsLiveSeedAmongSilentOnes(t *testing.T) {
	distant := gossiptest.NetworkModel{Latency: 75 * time.Millisecond, DialLatency: 450 * time.Millisecond}
	for i, tt := range []struct {
		name         string
		live, silent int
		model        gossiptest.NetworkModel
		client       func(*gossip.Config)
	}{
		{name: "30 of 33", live: 3, silent: 30},
		{name: "6 of 7", live: 1, silent: 6},
		{name: "139 of 140", live: 1, silent: 139},
		{name: "distant", live: 3, silent: 30, model: distant},
		{name: "dial-only", live: 3, silent: 30, client: dialOnly},
		{name: "two peers", live: 3, silent: 30, client: func(c *gossip.Config) { c.MaxPeers = 2 }},
		{name: "another zone", live: 3, silent: 30, client: func(c *gossip.Config) { c.Zone = "far" }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if i > 0 {
				nodetest.SkipIfShort(t, "repeats the first case with other settings")
			}
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				client := tt.live + tt.silent
				c := newSubnet(s, client+1, tt.model, func(host int, cfg *gossip.Config) {
					if host == client && tt.client != nil {
						tt.client(cfg)
					}
				})
				silence(s, tt.live, client)
				for i := range tt.live {
					c.Start(i)
				}
				nodetest.MustAdd(t, c.App(0).Gossip, "config", "x")
				s.RunFor(10 * time.Second)

				for start := range 20 {
					c.Start(client)
					g := c.App(client)
					joined, err := hook.Of(g).WaitJoined(s.Context())
					if _, missing := g.GetInfo("config"); !joined || err != nil || missing != nil {
						s.Errorf("start %d: WaitJoined = %t, %v, and GetInfo = %v, want the data", start, joined, err, missing)
					}
					_, err = g.Leave(s.Context())
					nodetest.Must(s, err)
					c.Crash(client)
					s.RunFor(2 * time.Second)
				}
			})
		})
	}
}

// An unroutedTransport fails every dial immediately while isDown returns true, like a machine that has no route yet.
type unroutedTransport struct {
	transport.Transport
	isDown func() bool
}

func (t unroutedTransport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	if t.isDown() {
		return nil, errors.New("network is unreachable")
	}
	return t.Transport.Dial(ctx, to)
}

// A node whose network comes late has tried its only live seed in vain. The dials to join would need 40 s on average to
// pick that seed again.
func TestSeedsAreSearchedAgainIfNetworkComesLate(t *testing.T) {
	for i, tt := range []struct {
		name     string
		late     time.Duration
		silent   int
		unrouted bool // whether dials fail immediately until then, instead of timing out
		dialOnly bool
	}{
		{name: "5s", late: 5 * time.Second, silent: 30},
		{name: "2s", late: 2 * time.Second, silent: 30},
		{name: "10s", late: 10 * time.Second, silent: 30},
		{name: "dial-only", late: 5 * time.Second, silent: 30, dialOnly: true},
		{name: "250 seeds", late: 5 * time.Second, silent: 249},
		{name: "no route for 2s", late: 2 * time.Second, silent: 30, unrouted: true},
		{name: "no route for 20s", late: 20 * time.Second, silent: 30, unrouted: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if i > 0 {
				nodetest.SkipIfShort(t, "repeats the first case with other settings")
			}
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				client := tt.silent + 1
				var upAt time.Duration
				c := newSubnet(s, client+1, gossiptest.NetworkModel{}, func(host int, cfg *gossip.Config) {
					if host != client {
						cfg.Resolvers = nil // so that the seed does not find the client
						return
					}
					cfg.DialOnly = tt.dialOnly
					if tt.unrouted {
						cfg.Transport = unroutedTransport{cfg.Transport, func() bool { return s.Now() < upAt }}
					}
				})
				silence(s, 1, client)
				c.Start(0)

				for start := range 10 {
					upAt = s.Now() + tt.late
					s.Faults(fault.Fault{Kind: fault.Partition, At: s.Now(), For: tt.late, Nodes: []int{client}})
					c.Start(client)
					ctx, cancel := context.WithTimeout(s.Context(), tt.late+12*time.Second)
					err := c.App(client).WaitReady(ctx)
					cancel()
					if err != nil {
						s.Errorf("start %d: 12s after the network has come, WaitReady = %v", start, err)
					}
					_, err = c.App(client).Leave(s.Context())
					nodetest.Must(s, err)
					c.Crash(client)
					s.RunFor(2 * time.Second)
				}
			})
		})
	}
}

// A node that is really alone concludes so as early as it would without a search, and stops searching after 15 s.
func TestSearchOfSeedsEnds(t *testing.T) {
	const silent = 40
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newSubnet(s, silent+1, gossiptest.NetworkModel{}, func(int, *gossip.Config) {})
		silence(s, 1, silent+1)
		began := s.Now()
		c.Start(0)
		if joined, err := hook.Of(c.App(0)).WaitJoined(s.Context()); joined || err != nil || s.Now()-began > 5100*time.Millisecond {
			s.Errorf("WaitJoined = %t, %v after %v, want false after 5s", joined, err, s.Now()-began)
		}

		s.RunFor(10 * time.Second)
		before := c.App(0).Stats().Dials
		s.RunFor(time.Minute)
		if got := c.App(0).Stats().Dials - before; got > 60 {
			s.Errorf("the node dials %d times a minute, want at most 60", got)
		}
	})
}

// The search reaches every seed, but the nodes of another cluster must neither end it nor fail the start.
func TestSearchOfSeedsIgnoresAnotherCluster(t *testing.T) {
	const strangers, client = 10, 40
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newSubnet(s, client+1, gossiptest.NetworkModel{}, func(host int, cfg *gossip.Config) {
			if host < strangers {
				cfg.ClusterID = "other"
			}
			if host != client {
				cfg.Resolvers = nil
			}
		})
		silence(s, strangers+1, client)
		for i := range strangers + 1 {
			c.Start(i)
		}
		for start := range 10 {
			c.Start(client)
			if err := c.App(client).WaitReady(s.Context()); err != nil || len(c.App(client).Status().Links) == 0 {
				s.Errorf("start %d: WaitReady = %v, want nil and a link", start, err)
			}
			c.Crash(client)
			s.RunFor(10 * time.Second)
		}

		// With one stranger and no member, only the few dials to join can get a refusal.
		for i := 1; i <= strangers; i++ {
			c.Crash(i)
		}
		silence(s, 1, strangers+1)
		refused := 0
		for range 10 {
			c.Start(client)
			if _, err := hook.Of(c.App(client)).WaitJoined(s.Context()); errors.Is(err, gossip.ErrOtherCluster) {
				refused++
			}
			c.Crash(client)
		}
		if refused == 10 {
			s.Errorf("all %d starts failed with ErrOtherCluster", refused)
		}
	})
}

// On a short list, the dials to join reach every seed. A probe that comes first must not hide that the cluster ID is wrong.
func TestSearchOfSeedsDoesNotHideWrongClusterID(t *testing.T) {
	const client = 5
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newSubnet(s, client+1, gossiptest.NetworkModel{}, func(host int, cfg *gossip.Config) {
			if host == client {
				cfg.ClusterID = "misspelled"
			} else {
				cfg.ClusterID, cfg.Resolvers = "production", nil
			}
		})
		silence(s, 1, client)
		c.Start(0)
		for start := range 20 {
			s.RunFor(time.Second)
			c.Start(client)
			if err := c.App(client).WaitReady(s.Context()); !errors.Is(err, gossip.ErrOtherCluster) {
				s.Errorf("start %d: WaitReady = %v, want ErrOtherCluster", start, err)
			}
			c.Crash(client)
		}
	})
}

// In a cold start over a slow network, every seed is alive. Probes would only add to the load.
func TestColdStartDoesNotSearchSeeds(t *testing.T) {
	nodetest.SkipIfShort(t, "starts 50 nodes")
	const size = 50
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		slow := gossiptest.NetworkModel{Latency: 400 * time.Millisecond, DialLatency: 800 * time.Millisecond}
		c := newSubnet(s, size, slow, func(int, *gossip.Config) {})
		for i := range size {
			c.Start(i)
		}
		s.RunFor(2500 * time.Millisecond)

		var dials uint64
		for i := range size {
			dials += c.App(i).Stats().Dials
		}
		if dials > 4*size {
			s.Errorf("%d nodes have dialed %d times, want at most %d", size, dials, 4*size)
		}
	})
}
