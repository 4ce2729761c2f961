package ratelimit_test

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

const maxHosts = 23

// TestPlans sends the requests of several tenants to a cluster that is deployed, scaled, crashed and given new limits at
// random. It compares the results with exact buckets that see all requests; see tenant.check for the promises.
// "make search ONLY=ratelimit_plans" runs 600 plans.
func TestPlans(t *testing.T) {
	shortrun.Skip(t, "simulates many nodes or tenants")
	gossiptest.RunSeeds(t, 5, func(s *gossiptest.Sim) {
		p := newPlan(s, nil)
		p.run(p.deploy, p.scaleUp, p.scaleDown, p.crash, p.changeLimit)
	})
}

// TestPlansWithDisagreement is like TestPlans, but the pods also learn their limits late or at different times, and are
// cut off. In half of the plans, the tenants have their own limits.
func TestPlansWithDisagreement(t *testing.T) {
	shortrun.Skip(t, "simulates many nodes or tenants")
	gossiptest.RunSeeds(t, 3, func(s *gossiptest.Sim) {
		p := newPlan(s, newDisagreement(s))
		p.run(p.deploy, p.deploy, p.scaleUp, p.scaleDown, p.crash, p.changeLimit, p.lowerSlowly, p.cutOff)
	})
}

// run performs random operations until the plan ends.
func (p *plan) run(operations ...func()) {
	for p.s.Now() < p.end {
		pick(p.s, operations...)()
		p.serveUpTo(8 * time.Second)
	}
	p.tenants, p.returning = append(p.tenants, p.returning...), nil
	p.serve(5 * time.Second)
	for _, t := range p.tenants {
		t.checkTotals()
	}
}

func pick[T any](s *gossiptest.Sim, choices ...T) T { return choices[s.Rand().IntN(len(choices))] }

// A pod is a node with a limiter, which leaves the cluster when it stops.
type pod struct {
	*gossip.Gossip
	limiter *ratelimit.Limiter
	limit   int // 0 until the pod has learned it
	started time.Duration
}

func (p *pod) Run(ctx context.Context) error {
	stop := p.Start(context.WithoutCancel(ctx))
	<-ctx.Done()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_ = p.Shutdown(ctx) // fails on a host that has crashed
	return stop()
}

// A plan is one random history of a cluster.
type plan struct {
	*gossiptest.Cluster[*pod]
	s   *gossiptest.Sim
	end time.Duration

	*disagreement // may be nil

	period  time.Duration
	limits  []int // the limits among which the plan changes
	limit   int   // of the pods that start now
	serving []int // the hosts that get requests

	addrs      sync.Map      // of the running pods, by host
	highest    int           // the highest limit of any running pod
	lowest     int           // likewise
	pastLimits []pastLimit   // the earlier values of highest, in order
	changedAt  time.Duration // when the limits of the pods have last differed or changed

	tenants   []*tenant
	returning []*tenant // are silent from the first operation until the last has ended
}

// A pastLimit was the highest limit until the given time.
type pastLimit struct {
	limit int
	until time.Duration
}

func newPlan(s *gossiptest.Sim, d *disagreement) *plan {
	s.MaxSteps(math.MaxInt)
	limit, size := pick(s, 10, 30, 100, 600), pick(s, 2, 3, 3, 5, 5, 8, maxHosts-3)
	p := &plan{s: s, end: time.Minute, disagreement: d, limits: []int{limit, limit * 6 / 5, 2 * limit},
		period: pick(s, time.Second, time.Second, 10*time.Second, time.Minute, time.Hour, 24*time.Hour)}
	p.limit = pick(s, p.limits...)
	s.Logf("%d pods with a limit of %d in %v", size, p.limit, p.period)
	s.Network(gossiptest.NetworkModel{Latency: pick(s, time.Millisecond, 5*time.Millisecond, 20*time.Millisecond)})
	p.Cluster = gossiptest.NewCluster(s, size+3, func(h *gossiptest.Host) *pod {
		cfg := h.Config()
		cfg.Interval = 0
		cfg.Resolvers = []resolver.Resolver{resolver.Func(p.resolve)}
		p.addrs.Store(h.Index(), cfg.Transport.Addr())
		g := nodetest.New(s, cfg)
		if d != nil {
			limit, period := d.builtIn(p)
			return &pod{g, newLimiter(s, g, "api", limit, period), 0, s.Now()}
		}
		return &pod{g, newLimiter(s, g, "api", p.limit, p.period), p.limit, s.Now()}
	})
	s.RunFor(3 * time.Second)
	for i := range p.Len() {
		p.serving = append(p.serving, i)
		if i >= size {
			p.stop(i)
		}
	}
	s.RunFor(time.Second)

	lasting, returning := p.newTenants(), p.newTenants()
	p.tenants = slices.Concat(lasting, returning)
	if d != nil {
		for _, i := range p.serving {
			p.setLimit(i)
		}
	}
	p.serve(4 * time.Second)
	p.tenants, p.returning = lasting, returning
	for _, t := range returning {
		t.hasPaused = true
	}
	return p
}

// resolve lists the running pods, like a headless service.
func (p *plan) resolve(context.Context) (addrs []transport.Addr, _ error) {
	for i := range maxHosts {
		if addr, ok := p.addrs.Load(i); ok {
			addrs = append(addrs, addr.(transport.Addr))
		}
	}
	return addrs, nil
}

// serve sends the tenants' requests for the given time.
func (p *plan) serve(d time.Duration) {
	for end := p.s.Now() + d; p.s.Now() < end; p.s.RunFor(step) {
		p.observeLimits()
		for _, t := range p.returning {
			t.settle()
		}
		for _, t := range p.tenants {
			t.settle()
			t.send()
		}
	}
}

func (p *plan) serveUpTo(d time.Duration) { p.serve(time.Duration(p.s.Rand().Int64N(int64(d)))) }

// observeLimits updates p.highest and the fields that follow from the limits of the pods.
func (p *plan) observeLimits() {
	previous := p.highest
	p.highest, p.lowest = 0, math.MaxInt
	for i := range p.Len() {
		if p.Up(i) {
			p.highest = max(p.highest, p.App(i).limit)
			if p.App(i).limit != previous {
				p.changedAt = p.s.Now()
			}
			if p.App(i).limit == 0 {
				p.unlearnedAt = p.s.Now()
			} else {
				p.lowest = min(p.lowest, p.App(i).limit)
			}
		}
	}
	if p.highest != previous {
		p.pastLimits = append(p.pastLimits, pastLimit{previous, p.s.Now()})
	}
}

// start starts up to n pods together, and sends each requests as soon as it is ready.
func (p *plan) start(n int) {
	var starting []int
	for _, i := range p.s.Rand().Perm(p.Len()) {
		if !p.Up(i) && len(starting) < n {
			p.s.Logf("pod %d starts with a limit of %d", i+1, p.limit)
			p.Start(i)
			starting = append(starting, i)
		}
	}
	for deadline := p.s.Now() + time.Minute; len(starting) > 0; p.serve(step) {
		starting = slices.DeleteFunc(starting, func(i int) bool {
			isReady := p.App(i).CheckReady() == nil
			if p.App(i).limit == 0 {
				if isReady = isReady && p.s.Now() >= p.App(i).started+p.lateness; isReady {
					p.setLimit(i)
				}
			}
			if isReady {
				p.serving = append(p.serving, i)
			}
			return isReady
		})
		if p.s.Now() > deadline {
			p.s.Fatalf("host %d is not ready after a minute: %v", starting[0], p.App(starting[0]).CheckReady())
		}
	}
}

func (p *plan) withdraw(i int) {
	p.addrs.Delete(i)
	p.serving = slices.DeleteFunc(p.serving, func(j int) bool { return j == i })
}

func (p *plan) stop(i int) {
	p.s.Logf("pod %d stops", i+1)
	p.withdraw(i)
	if err := p.Stop(i); err != nil {
		p.s.Fatal(err)
	}
}

// deploy replaces every pod, in half of the cases by one with another limit.
func (p *plan) deploy() {
	p.limit = pick(p.s, p.limit, pick(p.s, p.limits...))
	surge := len(p.serving) == 1 || len(p.serving) < p.Len() && pick(p.s, true, false)
	p.replaceAll(surge)
}

// replaceAll replaces one pod after another. With surge, it starts the new pod first.
func (p *plan) replaceAll(surge bool) {
	old := slices.Clone(p.serving)
	if p.disagreement != nil && pick(p.s, true, false) {
		slices.Reverse(old) // the oldest pod, from which the new ones copy, goes last
	}
	for _, i := range old {
		if surge {
			p.start(1)
			p.serve(time.Second) // a short preStop hook
			p.stop(i)
		} else {
			p.stop(i)
			p.start(1)
			p.serve(time.Second)
		}
	}
}

func (p *plan) scaleUp() { p.start(1 + p.s.Rand().IntN(p.Len())) }

func (p *plan) scaleDown() {
	for range p.s.Rand().IntN(len(p.serving)) {
		p.stop(pick(p.s, p.serving...))
	}
}

func (p *plan) crash() {
	if len(p.serving) > 1 {
		i := pick(p.s, p.serving...)
		p.s.Logf("pod %d crashes", i+1)
		p.withdraw(i)
		p.Crash(i)
		for _, t := range slices.Concat(p.tenants, p.returning) {
			t.forget(i)
		}
	}
}

// changeLimit changes the limit on one pod after another.
func (p *plan) changeLimit() {
	p.limit = pick(p.s, p.limits...)
	p.s.Logf("the limit becomes %d", p.limit)
	for _, i := range p.serving {
		p.setLimit(i)
		p.serveUpTo(200 * time.Millisecond)
	}
}

// setLimit gives the current limit to a pod.
func (p *plan) setLimit(i int) {
	p.App(i).limit = p.limit
	if p.disagreement == nil || !p.ownLimits {
		must(p.s, p.App(i).limiter.SetLimit(p.limit, p.period))
		return
	}
	for _, t := range slices.Concat(p.tenants, p.returning) {
		must(p.s, p.App(i).limiter.SetTenantLimit(t.name, p.limit, p.period))
	}
}

// newTenants returns a tenant for each combination of demand and routing.
func (p *plan) newTenants() (all []*tenant) {
	for _, d := range demands {
		for _, r := range routings {
			t := &tenant{plan: p, name: fmt.Sprintf("%s, %s, %d", d.name, r.name, p.s.Rand().IntN(1e6)), demand: d, routing: r,
				cost: pick(p.s, 1, 1, max(p.limits[0]/10, 1)), host: -1}
			all = append(all, t)
		}
	}
	return all
}
