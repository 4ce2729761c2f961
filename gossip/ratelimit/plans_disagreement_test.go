package ratelimit_test

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// A disagreement holds the choices of a plan in which the pods disagree about limits and use.
type disagreement struct {
	ownLimits bool          // the tenants get the plan's limit with SetTenantLimit
	isHuge    bool          // the built-in limit is far higher than the plan's, instead of far lower
	lateness  time.Duration // a pod learns the plan's limit no earlier than this after its start, and only then gets requests

	unlearnedAt time.Duration // when a pod has last had only the built-in limit
	cutOffAt    time.Duration // when a pod has last been cut off, or recovering from that
}

func newDisagreement(s *gossiptest.Sim) *disagreement {
	d := &disagreement{ownLimits: pick(s, true, false), isHuge: pick(s, true, false), lateness: pick(s, 0, time.Second/2, 2*time.Second)}
	s.Logf("%+v", *d)
	return d
}

// builtIn returns the limit with which a pod starts.
func (d *disagreement) builtIn(p *plan) (limit int, period time.Duration) {
	if d.isHuge {
		return 1e9, time.Second
	}
	return p.limits[0] / 10, p.period
}

// lowerSlowly raises the limit tenfold, and then lowers it on one pod after another, or by a deploy. Afterward, no tenant
// may have to wait for much more than one period.
func (p *plan) lowerSlowly() {
	low := p.limit
	p.limit = 10 * low
	p.s.Logf("the limit becomes %d, and then slowly %d", p.limit, low)
	for _, i := range p.serving {
		p.setLimit(i)
	}
	p.serve(time.Second)
	p.limit = low
	if spread := pick(p.s, 0, 5*time.Second, 20*time.Second); spread == 0 {
		p.replaceAll(len(p.serving) < p.Len())
	} else {
		for _, i := range p.serving {
			p.serve(spread / time.Duration(len(p.serving)))
			p.setLimit(i)
		}
	}
	for _, t := range p.tenants {
		// What was admitted within the last moments may be owed in addition. A steady tenant that has since moved to a pod that
		// refuses it still owes that.
		last := p.s.Now()
		if t.demand.steady && len(t.admittedAt) > 0 {
			last = t.admittedAt[len(t.admittedAt)-1]
		}
		owed := low + t.cost*(1+t.admittedSince(last-2*reportDelay))
		most := time.Duration(float64(owed)/t.rateOf(low)*float64(time.Second)) + 3*time.Second // and contention must decay
		for _, i := range p.serving {
			if got := p.App(i).limiter.Delay(t.name, t.cost); got > most {
				p.s.Fatalf("%s: must wait for %v on pod %d, want at most %v", t.name, got, i+1, most)
			}
		}
	}
}

// cutOff separates the oldest pod, and perhaps others, from the pods that get requests. Some tenants are active only
// during that time. A deploy often follows.
func (p *plan) cutOff() {
	if len(p.serving) < 2 {
		return
	}
	all, lasting := slices.Clone(p.serving), p.tenants
	cut := all[:pick(p.s, 1, 1, len(all)/2)]
	p.s.Logf("the pods with the indexes %v are cut off", cut)
	brief := p.newTenants()
	p.tenants, p.serving = slices.Concat(lasting, brief), slices.Clone(all[len(cut):])
	for _, i := range all {
		p.setLimit(i)
	}
	p.Partition(cut...)
	p.cutOffAt = p.end + time.Hour
	p.serve(2 * time.Second)
	for _, t := range brief {
		t.hasPaused = true
	}
	p.tenants, p.returning = lasting, slices.Concat(p.returning, brief)
	p.serve(pick(p.s, 0, 5*time.Second, 20*time.Second))
	p.Heal()
	p.awaitContact(all)
	p.serve(time.Duration(3+len(all)) * time.Second) // a pod asks one member a second
	p.serving, p.cutOffAt = all, p.s.Now()
	if pick(p.s, true, false) {
		p.deploy()
	}
}

// awaitContact serves requests until each of the given pods has received a new write from all of them.
func (p *plan) awaitContact(pods []int) {
	prefix := fmt.Sprint("probe:", p.s.Now(), ":")
	for _, i := range pods {
		must(p.s, p.App(i).AddInfo(fmt.Sprint(prefix, i), nil, 0))
	}
	deadline := p.s.Now() + 2*time.Minute
	for _, i := range pods {
		for len(maps.Collect(p.App(i).Infos(prefix))) < len(pods) {
			p.serve(step)
			if p.s.Now() > deadline {
				p.s.Fatal("the partition has not healed after two minutes")
			}
		}
	}
}

// excuse takes from t.settled what the guide says that a pod may forget.
func (t *tenant) excuse() {
	now := t.s.Now()
	if isLearning := now-t.unlearnedAt < 2*reportDelay; isLearning || now-t.cutOffAt < 2*reportDelay {
		t.settled.used = min(t.settled.used, float64(t.lowest)) // reports and repairs do not pass on debt
	}
	if t.isHuge && now-t.unlearnedAt <= step {
		t.recent = slices.DeleteFunc(t.recent, func(a admission) bool { return a.at > now-crashLoss }) // the pod refills these
	}
}

// admittedSince returns the number of requests that were admitted from the given time on.
func (t *tenant) admittedSince(at time.Duration) int {
	i, _ := slices.BinarySearch(t.admittedAt, at)
	return len(t.admittedAt) - i
}
