package kittest

// These simulations have checks and faults that do less than they appear to. Each mistake is followed by its correct lookalikes.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"github.com/grapevine-go/grapevine/resolver"
)

func holds() error { return nil }

func TestInvariantOfOneInstant(t *testing.T) {
	const want = `only one instant.*misuse_checks_test.go:\d+: "%s" was added at 1s`
	checkUsages(t, bothModes, []usage{
		{"Always at the end", advisory, fmt.Sprintf(want, "late"), simulate(1, func(s *gossiptest.Sim, _ cluster) {
			s.Always("early", holds)
			s.RunFor(time.Second)
			s.Always("late", holds)
		})},
		{"Never before another check", advisory, fmt.Sprintf(want, "never late"), simulate(1, func(s *gossiptest.Sim, _ cluster) {
			s.RunFor(time.Second)
			s.Never("late", func() (bool, any) { return false, nil })
			s.Always("later", holds)
			s.Eventually(time.Second, "done", holds)
		})},
		{"only the last phase", silent, "", simulate(1, func(s *gossiptest.Sim, _ cluster) {
			s.RunFor(time.Second)
			s.Always("stable", holds)
			s.RunFor(time.Millisecond)
		})},
		{"after each step of a loop", silent, "", simulate(1, func(s *gossiptest.Sim, _ cluster) {
			for i := range 2 {
				s.RunFor(time.Second)
				s.Always(fmt.Sprint("entry ", i, " stays"), holds)
			}
		})},
		{"no wait with one seed", silent, "", simulate(1, func(s *gossiptest.Sim, _ cluster) {
			s.Always("stable", holds)
			s.RunFor(time.Duration(s.Seed()%2) * time.Second)
		})},
	})
}

func TestConvergenceOfEmptyViews(t *testing.T) {
	keys := func(prefix string) func(*gossip.Gossip) []string {
		return func(g *gossip.Gossip) []string { return slices.Sorted(maps.Keys(maps.Collect(g.Infos(prefix)))) }
	}
	orders, misspelled := keys("order:"), keys("orders:")
	// afterWrite checks convergence after a write, which only the first seed makes if isRare is set.
	afterWrite := func(isRare bool, view func(*gossip.Gossip) any) func(*testing.T) {
		return simulate(2, func(s *gossiptest.Sim, c cluster) {
			if !isRare || s.Seed()%2 == 1 {
				_ = c.App(0).AddInfo("order:1", nil, 0) // the node is running
			}
			s.RunFor(time.Second)
			c.Converged(time.Second, view)
		})
	}
	type state struct {
		Orders []string
		Total  int
	}
	const want = `only empty views in 2 of 2 runs.*misuse_checks_test.go:\d+: `
	checkUsages(t, bothModes, []usage{
		{"slice", advisory, want, afterWrite(false, func(g *gossip.Gossip) any { return misspelled(g) })},
		{"map", advisory, want, afterWrite(false, func(g *gossip.Gossip) any { return maps.Collect(g.Infos("orders:")) })},
		{"struct", advisory, want, afterWrite(false, func(g *gossip.Gossip) any { return &state{Orders: misspelled(g)} })},
		{"several views", advisory, want, afterWrite(false, func(g *gossip.Gossip) any { return []any{misspelled(g), ""} })},
		{"entry without a value", silent, "", afterWrite(false, func(*gossip.Gossip) any { return map[string][]byte{"order:1": nil} })},
		{"empty with one seed", silent, "", afterWrite(true, func(g *gossip.Gossip) any { return orders(g) })},
		{"struct with a number", silent, "", afterWrite(false, func(g *gossip.Gossip) any { return state{Total: len(orders(g))} })},
		{"count of zero", silent, "", afterWrite(false, func(g *gossip.Gossip) any { return len(misspelled(g)) })},
		{"no error", silent, "", afterWrite(false, func(g *gossip.Gossip) any { return g.Status().StoreError })},
		{"deletion", silent, "", simulate(2, func(s *gossiptest.Sim, c cluster) {
			_ = c.App(0).Put(s.Context(), "order:1", nil, nil) // the node is running
			c.Converged(5*time.Second, func(g *gossip.Gossip) any { return orders(g) })
			_ = c.App(0).Delete(s.Context(), "order:1", nil)
			s.RunFor(time.Second)
			c.Converged(time.Second, func(g *gossip.Gossip) any { return orders(g) })
		})},
	})
}

func TestFaultThatIgnoresItsNodes(t *testing.T) {
	injectInto := func(hosts int, kind fault.Kind, nodes, to []int) func(*testing.T) {
		return simulate(hosts, func(s *gossiptest.Sim, _ cluster) {
			s.Strict()
			s.Faults(fault.Fault{Kind: kind, For: 50 * time.Millisecond, Nodes: nodes, To: to, Amount: 0.5})
			s.Quiet()
		})
	}
	inject := func(kind fault.Kind, nodes, to []int) func(*testing.T) { return injectInto(3, kind, nodes, to) }
	usages := []usage{
		{"links of one host", advisory, "loss ignored its Nodes", inject(fault.Loss, []int{0}, nil)},
		{"all links but one", advisory, "loss ignored its Nodes", inject(fault.Loss, []int{0}, []int{1, 2})},
		{"both ends of one link", advisory, "loss ignored its Nodes", inject(fault.Loss, []int{0, 1}, nil)},
		{"one direction of the only link", advisory, "both directions", injectInto(2, fault.Loss, []int{0}, []int{1})},
		{"one end of the only link", silent, "", injectInto(2, fault.Loss, []int{0}, nil)},
		{"partition from one host", advisory, "partition ignored its To", inject(fault.Partition, []int{0}, []int{1})},
		{"no nodes", silent, "", inject(fault.Loss, nil, nil)},
		{"all nodes", silent, "", inject(fault.Loss, []int{0, 1, 2}, nil)},
		{"from all to all", silent, "", inject(fault.Loss, []int{0, 1, 2}, []int{0, 1, 2})},
		{"partition from all others", silent, "", inject(fault.Partition, []int{0}, []int{1, 2})},
		{"kind that uses To", silent, "", inject(fault.OneWay, []int{0}, []int{1})},
	}
	for _, kind := range []fault.Kind{fault.Loss, fault.Burst, fault.Datagrams, fault.Duplicate, fault.Reorder} {
		usages = append(usages, usage{kind.String() + " on one link", advisory, "nodes 0 to 1 .*affected every link", inject(kind, []int{0}, []int{1})})
	}
	checkUsages(t, bothModes, usages)
}

func TestPartitionOfOtherTransport(t *testing.T) {
	// run starts two nodes on a network in memory, and then a client on host 2, which calls host 0.
	run := func(f func(s *gossiptest.Sim, nodes cluster)) func(*testing.T) {
		return func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				s.Strict()
				other := gossiptest.NewNetwork(nil, nil)
				nodes := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *gossip.Gossip {
					cfg := h.Config()
					cfg.Transport, cfg.Resolvers = other.Listen(h.String()), []resolver.Resolver{other.Resolver()}
					return newBare(t, cfg)
				})
				gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) runFunc {
					return func(ctx context.Context) error {
						h.Send(0, nil)
						<-ctx.Done()
						return nil
					}
				})
				f(s, nodes)
				s.RunFor(time.Second)
				s.Quiet()
			})
		}
	}
	isolate := func(host int) func(*gossiptest.Sim, cluster) {
		return func(s *gossiptest.Sim, _ cluster) {
			s.Faults(fault.Fault{Kind: fault.Partition, At: s.Now(), For: time.Second, Nodes: []int{host}})
		}
	}
	const want = "network faults missed the nodes.*transport of their own"
	checkUsages(t, bothModes, []usage{
		{"Partition", advisory, want, run(func(_ *gossiptest.Sim, nodes cluster) { nodes.Partition(0) })},
		{"Faults", advisory, want, run(isolate(0))},
		{"Chaos", advisory, want, run(func(s *gossiptest.Sim, _ cluster) { s.Chaos(fault.Chaos{Kinds: []fault.Kind{fault.Loss}}) })},
		{"hosts without nodes", advisory, "partition faults missed.*no host used the simulated network", func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				idle := func(ctx context.Context) error {
					<-ctx.Done()
					return nil
				}
				gossiptest.NewCluster(s, 2, func(*gossiptest.Host) runFunc { return idle }).Partition(0)
			})
		}},
		{"no network fault", silent, "", run(func(_ *gossiptest.Sim, nodes cluster) { nodes.Crash(1) })},
		{"partition of the client", silent, "", run(isolate(2))},
		{"wrapper of the host's transport", silent, "", func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *gossip.Gossip {
					cfg := h.Config()
					cfg.Transport = opaqueTransport{cfg.Transport}
					return newBare(t, cfg)
				}).Partition(0)
				s.RunFor(time.Second)
			})
		}},
	})
}

func TestMissingOverlay(t *testing.T) {
	v, want := binding, "needs the runtime overlay"
	if seeded.Enabled() {
		v, want = silent, ""
	}
	checkUsages(t, bothModes, []usage{
		{"Interleave", v, want, simulate(1, func(s *gossiptest.Sim, _ cluster) {
			s.Interleave(0, func() {})
			s.RunFor(time.Millisecond)
		})},
		{"PowerOff for good", min(v, advisory), want, simulate(1, func(_ *gossiptest.Sim, c cluster) {
			c.Host(0).Dir()
			c.PowerOff(0)
		})},
	})
}
