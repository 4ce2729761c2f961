package networktest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
)

// whoAmI waits for the duration in its request, and then names the callee and the caller as the callee sees it.
var whoAmI = calls.NewMethod("who", gossip.JSON[time.Duration](), gossip.JSON[string](), nil)

var servesWhoAmI = podSetup(func(n *grapevine.Node) error {
	return whoAmI.Handle(n, func(ctx context.Context, from calls.Caller, d time.Duration) (string, error) {
		return fmt.Sprint(n.GetNodeID(), from), sleep(ctx, d)
	})
})

// ask calls whoAmI, and checks that the call has reached the pod to, which has seen p as the caller.
func (p *pod) ask(to *pod, work, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	caller := calls.Caller{NodeID: p.GetNodeID(), Name: p.name}
	if p.tls != nil {
		caller.Identities = []string{p.name}
	}
	got, err := whoAmI.Call(ctx, p, to.GetNodeID(), work)
	if want := fmt.Sprint(to.GetNodeID(), caller); err == nil && got != want {
		return fmt.Errorf("the handler says %q, want %q", got, want)
	}
	return err
}

func (p *pod) isLinkedTo(other *pod) bool {
	return slices.ContainsFunc(p.Status().Links, func(l gossip.LinkStatus) bool { return l.Peer.NodeID == other.GetNodeID() })
}

// hubsAndOthers splits all into the pods to which leaf has a link, and the rest.
func (p *pod) hubsAndOthers(all []*pod) (hubs, others []*pod) {
	for _, other := range all {
		if p.isLinkedTo(other) {
			hubs = append(hubs, other)
		} else {
			others = append(others, other)
		}
	}
	return hubs, others
}

// certificates gives each pod a certificate with its own name, which is also valid for the load balancer.
func certificates(t testing.TB) podOption {
	ca := testca.New(t)
	return func(p *pod, _ *grapevine.Config) {
		template := testca.Named(p.name)
		for id := range 10 { // no test has more machines
			host, _, _ := net.SplitHostPort(address(id).String())
			template.IPAddresses = append(template.IPAddresses, net.ParseIP(host))
		}
		p.tls = ca.Mutual(t, template)
	}
}

// behind lets a pod reach the cluster only through a load balancer, which leads its n-th dial to choose(n).
func behind(choose func(n int) *pod) podOption {
	return func(p *pod, c *grapevine.Config) {
		var dials atomic.Int64
		p.balancer, c.Resolvers = func() *pod { return choose(int(dials.Add(1))) }, seeds(balancerID)
	}
}

// keepAsking starts a call every 100 ms until stop is called, and counts the outcomes.
func keepAsking(from, to *pod, work, limit time.Duration) (outcomes *census, stop func()) {
	outcomes = new(census)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for sleep(ctx, 100*time.Millisecond) == nil {
			wg.Go(func() {
				if err := from.ask(to, work, limit); err != nil {
					outcomes.add(err.Error())
				} else {
					outcomes.add("ok")
				}
			})
		}
	})
	return outcomes, func() { cancel(); wg.Wait() }
}

func TestAllMembersCallEachOther(t *testing.T) {
	for _, tt := range []struct {
		name                     string
		isBalanced, isUndeclared bool
		isStuck, hasCertificates bool
	}{
		{name: "dial-only"},
		{name: "dial-only with certificates", hasCertificates: true},
		{name: "round robin", isBalanced: true},
		{name: "balancer never returns to the hub", isBalanced: true, isStuck: true},
		{name: "balancer and certificates", isBalanced: true, isStuck: true, hasCertificates: true},
		{name: "behind NAT without saying so", isUndeclared: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				d.with = []podOption{servesWhoAmI}
				if tt.hasCertificates {
					d.with = append(d.with, certificates(d.tb))
				}
				hubs := d.grow(4)
				var only atomic.Pointer[pod]
				opts := []podOption{dialOnlyPod}
				if tt.isUndeclared {
					opts = []podOption{func(p *pod, _ *grapevine.Config) { p.isDialOnly = true }}
				}
				var leaves []*pod
				for i := range 2 {
					if tt.isBalanced {
						opts = append(opts, behind(func(n int) *pod {
							if p := only.Load(); p != nil {
								return p
							}
							return hubs[2*i+n%2] // the two leaves have no hub in common
						}))
					}
					leaves = append(leaves, d.grow(1, opts...)...)
				}
				if tt.isStuck {
					only.Store(d.grow(1)[0])
				}
				for _, from := range d.running() {
					for _, to := range d.running() {
						isReachable := true
						switch {
						case from == to || from.isLinkedTo(to):
							isReachable = from != to
						case tt.isUndeclared:
							isReachable = !to.isDialOnly
						case tt.hasCertificates && from.balancer != nil: // only a hub of the callee may name the caller
							isReachable = false
							if err := from.ask(to, 0, time.Second); calls.MayHaveRun(err) {
								t.Errorf("%s calls %s through a relay that the callee cannot trust: %v", from.name, to.name, err)
							}
						}
						if isReachable {
							if err := from.ask(to, 0, time.Second); err != nil {
								t.Errorf("%s calls %s: %v", from.name, to.name, err)
							}
						}
					}
				}
				for _, leaf := range leaves {
					if linked, _ := leaf.hubsAndOthers(d.running()); len(linked) == 0 {
						t.Errorf("%s has no link", leaf.name)
					}
				}
				t.RunFor(time.Minute)
				d.wantOnlyGossipLinks()
			})
		})
	}
}

// wantOnlyGossipLinks checks that the network has no other connections than the gossip links.
func (d *deployment) wantOnlyGossipLinks() {
	d.t.Helper()
	within(d.t, 2*time.Second, "only gossip links are open", func() error {
		ends := 0
		for _, p := range d.running() {
			ends += len(p.Status().Links)
		}
		open := len(d.connections())
		if 2*open != ends {
			return fmt.Errorf("%d connections are open for %d links", open, ends/2)
		}
		return nil
	})
}

func TestQueryReachesNewDialOnlyPods(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.with = []podOption{servesWhoAmI}
		hubs := d.grow(5)
		for n := range 8 {
			d.start(dialOnlyPod)
			t.RunFor(20 * time.Millisecond) // the pod has not named its hubs yet
			answers, q := 0, whoAmI.Query(t.Context(), hubs[n%len(hubs)], 0, nil)
			for range q.Answers() {
				answers++
			}
			if err := q.Wait(); err != nil || answers != len(d.running()) {
				t.Errorf("%d of %d pods have answered: %v", answers, len(d.running()), err)
			}
		}
	})
}

func TestAdmissionSeesTheCallerBehindARelay(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.with = []podOption{servesWhoAmI, certificates(d.tb)}
		hubs := d.grow(2)
		other := d.grow(1, dialOnlyPod)[0]
		strict := d.grow(1, dialOnlyPod, func(_ *pod, c *grapevine.Config) {
			configure := c.Configure
			c.Configure = func(c *gossip.Config) { configure(c); c.Admission.Names = []string{hubs[0].name, hubs[1].name} }
		})[0]
		must(t, hubs[0].ask(strict, 0, time.Second))
		for _, pair := range [][2]*pod{{other, strict}, {strict, other}} {
			if err := pair[0].ask(pair[1], 0, time.Minute); !errors.Is(err, gossip.ErrNotMember) || calls.MayHaveRun(err) {
				t.Errorf("%s calls %s: %v, want ErrNotMember", pair[0].name, pair[1].name, err)
			}
		}
		if strict.log.Count(`"call connection refused"`) == 0 || !strings.Contains(strict.log.String(), "name="+other.name) {
			t.Errorf("the log does not name the refused caller:\n%s", &strict.log)
		}
	})
}

// The router of a dial-only pod changes its uplink. The old connections go silent, and new ones work.
func TestCallsRecoverWithGossip(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.with = []podOption{servesWhoAmI}
		all := d.grow(3)
		leaf := d.grow(1, dialOnlyPod)[0]
		hubs, others := leaf.hubsAndOthers(all)
		var wg sync.WaitGroup
		for _, pair := range [][2]*pod{{leaf, hubs[0]}, {leaf, others[0]}, {hubs[1], leaf}, {others[0], leaf}} {
			from, to := pair[0], pair[1]
			wg.Go(func() {
				began := time.Now()
				if err := from.ask(to, time.Hour, time.Hour); !calls.MayHaveRun(err) || time.Since(began) > 9*time.Second {
					t.Errorf("after %v, the long call of %s to %s returns %v", time.Since(began), from.name, to.name, err)
				}
			})
			wg.Go(func() {
				outcomes, stop := keepAsking(from, to, 0, time.Second)
				t.RunFor(20 * time.Second)
				// Gossip notices after two to three seconds, and a call connection by itself after ten.
				stop()
				if outcomes.others("ok") > 35 {
					t.Errorf("calls of %s to %s: %v", from.name, to.name, outcomes)
				}
			})
		}
		t.RunFor(5 * time.Second)
		for _, c := range d.connections() {
			if c.from == leaf.id {
				c.forget()
			}
		}
		wg.Wait()
	})
}

func TestDeadLinkSparesConnectionsThatWork(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.with = []podOption{servesWhoAmI}
		all := d.grow(2)
		links := d.connections()
		t.At(t.Now()+time.Second, func() {
			for _, c := range links {
				c.forget()
			}
		})
		must(t, all[0].ask(all[1], 20*time.Second, time.Minute))
		if all[0].log.Count("ping timeout")+all[1].log.Count("ping timeout") == 0 {
			t.Error("the gossip link has not timed out")
		}
	})
}

func TestRelayLosesPower(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.with = []podOption{servesWhoAmI}
		all := d.grow(4)
		leaves := d.grow(2, dialOnlyPod)
		hubs, _ := leaves[0].hubsAndOthers(all)
		for _, hub := range hubs { // one of them is the relay
			outcomes, stop := keepAsking(leaves[1], leaves[0], 0, time.Second)
			t.RunFor(time.Second)
			d.kill(hub)
			t.RunFor(20 * time.Second)
			stop()
			if outcomes.others("ok") > 55 {
				t.Errorf("calls while %s lost power: %v", hub.name, outcomes)
			}
		}
	})
}

// The relay or the callee loses power and returns at once with its disk, while its old connections still look open.
func TestCallsResumeAfterARestart(t *testing.T) {
	for _, restartsHub := range []bool{true, false} {
		deploy(t, func(t *gossiptest.Sim, d *deployment) {
			d.with = []podOption{servesWhoAmI}
			hubOpts, leafOpts := []podOption{podName("hub"), podDisk()}, []podOption{podName("leaf"), podDisk(), dialOnlyPod}
			hub, leaf, caller := d.grow(1, hubOpts...)[0], d.grow(1, leafOpts...)[0], d.grow(1, dialOnlyPod)[0]
			ask := func() error { return errors.Join(caller.ask(leaf, 0, time.Second), hub.ask(leaf, 0, time.Second)) }
			must(t, ask())
			if restartsHub {
				d.kill(hub)
				hub = d.start(hubOpts...)
			} else {
				d.kill(leaf)
				leaf = d.start(leafOpts...)
			}
			within(t, 8*time.Second, "calls succeed again", ask)
		})
	}
}

func TestDeployOfRelaysFailsNoCall(t *testing.T) {
	for _, isBalanced := range []bool{false, true} {
		deploy(t, func(t *gossiptest.Sim, d *deployment) {
			d.with = []podOption{servesWhoAmI}
			hubs, opts := d.grow(3), []podOption{dialOnlyPod}
			if isBalanced {
				opts = append(opts, behind(func(n int) *pod {
					ready := slices.DeleteFunc(d.running(), func(p *pod) bool { return p.isDialOnly })
					return ready[n%len(ready)]
				}))
			}
			leaves := d.grow(2, opts...)
			outcomes, stop := keepAsking(leaves[0], leaves[1], 1500*time.Millisecond, 5*time.Second)
			for _, old := range hubs {
				d.start()
				t.RunFor(3 * time.Second)
				began := time.Now()
				d.remove(old) // a pod whose only hub has left would back off for a second if the load balancer led it there again
				if err := d.shutDown(old); err != nil || time.Since(began) > 2*time.Second {
					t.Errorf("after %v, Shutdown returns %v", time.Since(began), err)
				}
			}
			t.RunFor(3 * time.Second)
			stop()
			if outcomes.others("ok") > 0 || outcomes.get("ok") < 100 {
				t.Errorf("with a load balancer: %v; calls: %v", isBalanced, outcomes)
			}
		})
	}
}

// A pod behind a load balancer cannot reach the advertised address of its hub. Once the hub has responded that it has no route, the pod
// must not wait for a dial of that address to time out.
func TestHubWithoutARouteIsNotDialed(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.with = []podOption{servesWhoAmI}
		hub := d.grow(1)[0]
		caller := d.grow(1, dialOnlyPod, behind(func(int) *pod { return hub }))[0]
		callee := d.grow(1, dialOnlyPod, behind(func(int) *pod {
			time.Sleep(100 * time.Millisecond) // the time for which the hub will have no route
			return hub
		}))[0]
		for _, c := range d.connections() {
			if c.from == callee.id {
				c.Close()
			}
		}
		t.RunFor(10 * time.Millisecond)
		if hub.isLinkedTo(callee) {
			t.Fatal("the hub still has a link to the callee")
		}
		if err := caller.ask(callee, 0, 3*time.Second); err != nil {
			t.Errorf("the call to a pod that is about to return to its hub fails: %v", err)
		}
	})
}

// Both ends of a relayed connection lose power, so neither closes it.
func TestRelayForgetsVanishedPeers(t *testing.T) {
	for _, wait := range []time.Duration{0, 3 * time.Minute} {
		deploy(t, func(t *gossiptest.Sim, d *deployment) {
			d.with = []podOption{servesWhoAmI}
			hub, leaves := d.grow(1)[0], d.grow(2, dialOnlyPod)
			links := d.connections()
			must(t, leaves[0].ask(leaves[1], 0, time.Second))
			t.RunFor(time.Second)
			relayed := slices.DeleteFunc(d.connections(), func(c *conn) bool { return slices.Contains(links, c) })
			for _, c := range relayed {
				c.forget()
			}
			t.RunFor(wait)
			if wait == 0 {
				began := time.Now()
				if err := d.shutDown(hub); time.Since(began) > 5*time.Second || err != nil && !errors.Is(err, gossip.ErrTooFewPeers) {
					t.Errorf("after %v, Shutdown returns %v", time.Since(began), err)
				}
			}
			if len(relayed) != 2 || !relayed[0].hasEnded() || !relayed[1].hasEnded() {
				t.Errorf("after %v, the hub has not closed its %d connections", wait, len(relayed))
			}
		})
	}
}

func TestCallsToADialOnlyPodDoNotDelayGossip(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		d.rate, d.with = 2*mbit, []podOption{podSetup(func(n *grapevine.Node) error {
			return n.Handle("store", func(context.Context, calls.Caller, []byte) ([]byte, error) { return nil, nil }, nil)
		})}
		hub, leaf := d.grow(1)[0], d.grow(1, dialOnlyPod)[0]
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		var stored atomic.Int64
		for range 20 {
			wg.Go(func() {
				for piece := make([]byte, 60_000); ctx.Err() == nil; {
					if _, err := hub.Call(ctx, leaf.GetNodeID(), "store", piece); err == nil {
						stored.Add(1)
					}
				}
			})
		}
		for i := range 10 {
			t.RunFor(time.Second)
			key := fmt.Sprint("k", i)
			must(t, hub.Put(ctx, key, nil, nil))
			within(t, 50*time.Millisecond, "the write arrives", func() error { _, err := leaf.GetInfo(key); return err })
		}
		cancel()
		wg.Wait()
		if stored.Load() < 30 {
			t.Errorf("only %d calls have succeeded, so the line was not full", stored.Load())
		}
	})
}

// A new firewall rule drops the new connections to or from one of two linked pods. The link stays up.
func TestLinkedPodsCallEachOtherAfterAFirewallRule(t *testing.T) {
	for _, tt := range []struct {
		name            string
		blocksDialer    bool // the rule drops the connections that the dialer of the link opens, or else those of its peer
		hasCertificates bool
	}{
		{name: "the dialer of the link cannot dial", blocksDialer: true},
		{name: "the dialer of the link cannot dial, with certificates", blocksDialer: true, hasCertificates: true},
		{name: "the acceptor of the link cannot dial"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				d.with = []podOption{servesWhoAmI}
				if tt.hasCertificates {
					d.with = append(d.with, certificates(d.tb))
				}
				all := d.grow(2)
				blocked, other := all[0], all[1]
				if isDialer := len(blocked.Outgoing()) > 0; isDialer != tt.blocksDialer {
					blocked, other = other, blocked
				}
				d.dropDials(func(from, _ int) bool { return from == blocked.id })
				for range 2 { // the second round needs new connections, because idle ones are closed
					for _, pair := range [][2]*pod{{blocked, other}, {other, blocked}} {
						if err := pair[0].ask(pair[1], 0, time.Second); err != nil {
							t.Errorf("%s calls %s: %v", pair[0].name, pair[1].name, err)
						}
					}
					t.RunFor(time.Minute)
					d.wantOnlyGossipLinks()
				}
			})
		})
	}
}
