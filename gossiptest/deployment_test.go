package gossiptest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
)

func inDeployment(t *testing.T, body func(s *gossiptest.Sim, d *gossiptest.Deployment)) {
	t.Helper()
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) { body(s, gossiptest.NewDeployment(s)) })
}

func withSeeds(seeds ...string) grapevine.Config {
	return grapevine.Config{Cluster: "shop", Seeds: seeds}
}

func awaitNode(s *gossiptest.Sim, p *gossiptest.Process[*grapevine.Node]) *grapevine.Node {
	s.Helper()
	n, err := p.Wait(time.Minute)
	nodetest.Must(s, err)
	return n
}

func wantErrorText(s *gossiptest.Sim, err error, part string) {
	s.Helper()
	if !strings.Contains(fmt.Sprint(err), part) {
		s.Errorf("the error is %v, want %q in it", err, part)
	}
}

func TestDeploymentUsesTheSeedsOfTheConfig(t *testing.T) {
	inDeployment(t, func(s *gossiptest.Sim, d *gossiptest.Deployment) {
		d.SetDNS("Gossip.Shop.", "10.1.0.1", "10.1.0.2")
		first := d.Start("10.1.0.1", withSeeds("gossip.shop"))
		_, err := first.Wait(time.Minute)
		if !errors.Is(err, gossiptest.ErrStarting) || s.Now() != time.Minute {
			s.Fatalf("Wait = %v at %v, want ErrStarting after a minute", err, s.Now())
		}
		wantErrorText(s, err, "10.1.0.2:7946")

		d.Start("10.1.0.2", withSeeds("gossip.shop"))
		if n := awaitNode(s, first); len(n.Members()) != 2 || n.Addr() != "10.1.0.1:7946" {
			s.Errorf("the node at %s has the members %v, want two", n.Addr(), n.Members())
		}

		alone := awaitNode(s, d.Start("10.1.0.3:8000", withSeeds()))
		if got := len(alone.Members()); got != 1 {
			s.Errorf("a node without seeds has %d members, want 1", got)
		}
		_, err = alone.Join(s.Context(), "srv=_gossip._tcp.shop")
		wantErrorText(s, err, "no SRV records")
		_, err = alone.Join(s.Context(), "gossip.shop")
		nodetest.Must(s, err)
	})
}

// prober returns a function that dials from a process of its own, and returns the outcome.
func prober(s *gossiptest.Sim, d *gossiptest.Deployment) func(address string) string {
	var tr transport.Transport
	d.Launch("10.9.9.9", func(_ context.Context, h *gossiptest.Host) (idleApp, error) {
		tr = h.Transport()
		return idleApp{}, nil
	})
	return func(address string) string {
		began := s.Now()
		l, err := tr.Dial(s.Context(), transport.MakeAddr("tcp", address+":7946"))
		lookup, isLookup := errors.AsType[*net.DNSError](err)
		switch {
		case err == nil:
			l.Close()
			return "connects"
		case errors.Is(err, syscall.ECONNREFUSED):
			return "refuses"
		case isLookup && lookup.IsNotFound:
			return "is unknown"
		case isLookup:
			return "cannot be looked up"
		case s.Now()-began == time.Second:
			return "is silent"
		}
		return err.Error()
	}
}

type idleApp struct{}

func (idleApp) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func TestDeploymentMachinesRefuseOrAreSilent(t *testing.T) {
	inDeployment(t, func(s *gossiptest.Sim, d *gossiptest.Deployment) {
		const ip = "10.1.0.1"
		probe := prober(s, d)
		want := func(when, address, want string) {
			s.Helper()
			if got := probe(address); got != want {
				s.Errorf("%s: %s %s, want: %s", when, address, got, want)
			}
		}
		want("at first", ip, "is silent")
		want("at first", "127.0.0.1", "refuses")
		d.Index(ip)
		d.Index("127.0.0.1")
		want("after Index", ip, "is silent")
		want("after Index", "localhost", "refuses")
		d.PowerOn(ip)
		want("after PowerOn", ip, "refuses")

		p := d.Start(ip, withSeeds())
		want("after Start", ip, "connects")
		for _, rejected := range []string{ip, "10.9.9.9"} {
			end := d.Reject(rejected)
			want("after Reject of "+rejected, ip, "refuses")
			end()
			end()
		}
		heal := d.Partition(ip)
		want("after Partition", ip, "is silent")
		heal()
		heal()
		want("after the faults", ip, "connects")

		nodetest.Must(s, p.Stop())
		want("after Stop", ip, "refuses")
		d.Start(ip, withSeeds()).Crash()
		want("after Crash", ip, "refuses")
		nodetest.Must(s, awaitNode(s, d.Start(ip, withSeeds())).Close())
		want("after Close", ip, "refuses")
		d.Start(ip, withSeeds())
		d.PowerOff(ip)
		want("after PowerOff", ip, "is silent")
	})
}

func TestEndOfAFaultTurnsNoMachineOn(t *testing.T) {
	const ip = "10.1.0.1"
	for _, kind := range []fault.Kind{fault.Silence, fault.PowerLoss} {
		inDeployment(t, func(s *gossiptest.Sim, d *gossiptest.Deployment) {
			probe := prober(s, d)
			wantAfterFault := func(machine, want string, meanwhile func()) {
				s.Faults(fault.Fault{Kind: kind, At: s.Now(), For: 2 * time.Second, Nodes: []int{d.Index(ip)}})
				s.RunFor(time.Second)
				meanwhile()
				s.RunFor(2 * time.Second)
				if got := probe(ip); got != want {
					s.Errorf("after a fault of kind %v, a machine that %s %s, want %q", kind, machine, got, want)
				}
			}
			wantAfterFault("was never on", "is silent", func() {})
			d.PowerOn(ip)
			wantAfterFault("was turned on", "refuses", func() {})
			wantAfterFault("was turned off meanwhile", "is silent", func() { d.PowerOff(ip) })
			wantAfterFault("was turned off before", "is silent", func() {})
			d.Start(ip, withSeeds()).Crash()
			wantAfterFault("has had a process since", "refuses", func() {})
		})
	}
}

func TestDeploymentNamesUnderResolverFaults(t *testing.T) {
	for kind, want := range map[fault.Kind]string{
		fault.ResolverError: "cannot be looked up", fault.ResolverEmpty: "is unknown", fault.ResolverStale: "is silent",
	} {
		t.Run(kind.String(), func(t *testing.T) {
			inDeployment(t, func(s *gossiptest.Sim, d *gossiptest.Deployment) {
				probe := prober(s, d)
				d.SetDNS("web", "10.1.0.1")
				s.Faults(fault.Fault{Kind: kind, At: time.Second, For: time.Minute})
				s.RunFor(2 * time.Second)
				d.SetDNS("web", "127.0.0.1")
				during := probe("web")
				s.RunFor(time.Minute)
				after := probe("web")
				d.SetDNS("web")
				if removed := probe("web"); during != want || after != "refuses" || removed != "is unknown" {
					s.Errorf("the name %s during the fault, %s after it, and %s once it is removed", during, after, removed)
				}
			})
		})
	}
}

func TestDeploymentRejectBreaksLinks(t *testing.T) {
	inDeployment(t, func(s *gossiptest.Sim, d *gossiptest.Deployment) {
		a := awaitNode(s, d.Start("10.1.0.1", withSeeds()))
		awaitNode(s, d.Start("10.1.0.2", withSeeds("10.1.0.1")))
		d.Reject("10.1.0.2")
		s.RunFor(100 * time.Millisecond)
		if links := a.Status().Links; len(links) > 0 {
			s.Errorf("the peer has the links %v, want none", links)
		}
	})
}

func TestDeploymentReplacesTheProcessAtAnAddress(t *testing.T) {
	inDeployment(t, func(s *gossiptest.Sim, d *gossiptest.Deployment) {
		cfg := grapevine.Config{Cluster: "shop", Dir: "data"}
		old := d.Start("10.1.0.1", cfg)
		nodetest.Must(s, awaitNode(s, old).Put(s.Context(), "k", nil, &gossip.WriteOptions{Stored: true}))
		next := d.Start("10.1.0.1", cfg)
		old.Crash()
		wantErrorText(s, old.Stop(), "has crashed")
		before := awaitNode(s, next)

		s.Faults(fault.Fault{Kind: fault.Crash, At: s.Now(), For: time.Second, Nodes: []int{d.Index("10.1.0.1")}})
		s.RunFor(2 * time.Second)
		after := awaitNode(s, next)
		if _, err := after.GetInfo("k"); err != nil || after == before {
			s.Errorf("after a crash, GetInfo = %v, and the node is the same: %v; want a new node with the entry", err, after == before)
		}
	})
}

func TestProcessEndsWhileItStarts(t *testing.T) {
	inDeployment(t, func(s *gossiptest.Sim, d *gossiptest.Deployment) {
		failing := d.Start("10.1.0.1", grapevine.Config{})
		if _, err := failing.Wait(time.Minute); !errors.Is(err, gossip.ErrConfig) || !errors.Is(failing.Stop(), gossip.ErrConfig) {
			s.Errorf("Wait = %v, want ErrConfig from it and from Stop", err)
		}

		stopped := d.Start("10.1.0.1", withSeeds("10.1.0.2"))
		s.RunFor(time.Second)
		if err := stopped.Stop(); !errors.Is(err, context.Canceled) {
			s.Errorf("Stop = %v, want the error of a canceled Start", err)
		}

		crashed := d.Start("10.1.0.1", withSeeds("10.1.0.2"))
		at := s.Now() + time.Second
		s.At(at, crashed.Crash)
		_, err := crashed.Wait(time.Minute)
		wantErrorText(s, err, "has crashed")
		if s.Now() != at {
			s.Errorf("Wait has returned at %v, want %v", s.Now(), at)
		}
	})
}

// The first host of the Cluster must still bootstrap its nodes, and they must not wait for the deployment's.
func TestDeploymentBesideACluster(t *testing.T) {
	inDeployment(t, func(s *gossiptest.Sim, d *gossiptest.Deployment) {
		awaitNode(s, d.Start("10.1.0.1", withSeeds()))
		c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *grapevine.Node {
			n, err := grapevine.Start(s.Context(), grapevine.Config{Cluster: "shop", Host: h})
			nodetest.Must(s, err)
			return n
		})
		if got := c.App(1).Members(); len(got) != 2 {
			s.Errorf("the members are %v, want the two hosts of the cluster", got)
		}
	})
}

func TestDeploymentInFailureReports(t *testing.T) {
	for want, body := range map[string]func(*gossiptest.Sim){
		"n0 is 10.1.0.1:7946": func(s *gossiptest.Sim) {
			awaitNode(s, gossiptest.NewDeployment(s).Start("10.1.0.1", withSeeds("10.1.0.2")))
		},
		`invalid address "web-0"`: func(s *gossiptest.Sim) { gossiptest.NewDeployment(s).Start("web-0", withSeeds()) },
		"another Deployment": func(s *gossiptest.Sim) {
			gossiptest.NewDeployment(s).PowerOn("10.1.0.1")
			gossiptest.NewDeployment(s).PowerOn("10.1.0.1:7946")
		},
	} {
		if report := gossiptest.Failure(t, 1, body); !strings.Contains(report, want) {
			t.Errorf("the report lacks %q:\n%s", want, report)
		}
	}
}

func TestDeploymentExample(t *testing.T) { gossiptest.RunSeeds(t, 2, rollingUpdate) }
