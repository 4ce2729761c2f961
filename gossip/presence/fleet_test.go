package presence_test

import (
	"context"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// A pod is a node with a roster.
type pod struct {
	*grapevine.Node
	roster   *presence.Roster[string]
	sessions []*presence.Session[string] // opened by fleet.play
}

func (p *pod) Run(ctx context.Context) error {
	<-ctx.Done()
	return p.Close()
}

// A fleet is a simulated cluster with the timers of production. Its helpers use the room "r".
type fleet struct {
	*gossiptest.Cluster[*pod]
	s *gossiptest.Sim
}

type fleetConfig struct {
	hosts   int
	options *presence.Options
	tune    func(host int, c *grapevine.Config) // may be nil
}

func withFleet(t *testing.T, cfg fleetConfig, f func(fleet)) {
	gossiptest.RunSeeds(t, min(seeds(), 3), func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, cfg.hosts, func(h *gossiptest.Host) *pod {
			p := new(pod)
			nodeCfg := grapevine.Config{
				Cluster: "test", Name: h.String(), Host: h,
				Configure: func(c *gossip.Config) { c.Interval = 0 },
				Setup: func(n *grapevine.Node) (err error) {
					p.roster, err = presence.New(n.Gossip, "room", gossip.JSON[string](), cfg.options)
					return err
				},
			}
			if cfg.tune != nil {
				cfg.tune(h.Index(), &nodeCfg)
			}
			var err error
			if p.Node, err = grapevine.Start(s.Context(), nodeCfg); err != nil {
				s.Fatal(err)
			}
			return p
		})
		s.RunFor(15 * time.Second)
		f(fleet{c, s})
	})
}

func (f fleet) check(err error) {
	f.s.Helper()
	if err != nil {
		f.s.Fatal(err)
	}
}

func (f fleet) enter(host int, user, value string) *presence.Session[string] {
	f.s.Helper()
	session, err := f.App(host).roster.Enter(f.s.Context(), "r", user, value)
	f.check(err)
	return session
}

// setClock moves the wall clock of a host by d, for the rest of the test.
func (f fleet) setClock(host int, d time.Duration) {
	f.s.Faults(fault.Fault{Kind: fault.Clock, Nodes: []int{host}, Amount: d.Seconds(), At: f.s.Now(), For: 24 * time.Hour})
	f.s.RunFor(time.Millisecond)
}

// want checks a user's value on all hosts that are up. The value "" means that the user is absent.
func (f fleet) want(when, user, value string) {
	f.s.Helper()
	for host := range f.Len() {
		if !f.Up(host) {
			continue
		}
		if got := f.App(host).roster.List("r")[user]; got != value {
			f.s.Errorf("%s, host %d lists %s as %q, want %q", when, host, user, got, value)
		}
	}
}
