package ratelimit_test

import (
	"slices"
	"time"
)

const (
	step = 20 * time.Millisecond // between two chances of a tenant to send

	// The guide's terms for the bound.
	reportDelay = time.Second     // after this time, all nodes know of a request
	crashLoss   = time.Second / 2 // a node that crashes may not have reported the requests of this time
	warmUp      = 5 * time.Second // a new node may admit from full buckets for this time
)

// An exactBucket is a token bucket that is never late. Its use may exceed its limit.
type exactBucket struct {
	used float64
	at   time.Duration
}

func (b *exactBucket) refill(rate float64, now time.Duration) {
	if now > b.at {
		b.used, b.at = max(b.used-rate*(now-b.at).Seconds(), 0), now
	}
}

// take charges n tokens, if the bucket has them.
func (b *exactBucket) take(n, limit, rate float64, now time.Duration) bool {
	b.refill(rate, now)
	if b.used+n > limit {
		return false
	}
	b.used += n
	return true
}

// A demand says how many requests a tenant sends in the current step.
type demand struct {
	name             string
	isModest, steady bool // stays below half of the limit with bursts below a fifth; always wants more than the limit
	requests         func(t *tenant) int
}

var demands = []demand{
	{name: "modest", isModest: true, requests: func(t *tenant) (n int) {
		if t.s.Rand().IntN(pick(t.s, 2, 50)) == 0 { // sometimes saves up for a burst
			for t.budget.take(float64(t.cost), float64(t.limits[0])/5, t.rateOf(t.limits[0])/2, t.s.Now()) {
				n++
			}
		}
		return n
	}},
	{name: "pages", isModest: true, requests: func(t *tenant) int {
		n := 1 + t.s.Rand().IntN(t.limits[0]/5/t.cost)
		if t.s.Now() < t.next || !t.budget.take(float64(n*t.cost), float64(t.limits[0])/2, t.rateOf(t.limits[0])/4, t.s.Now()) {
			return 0
		}
		t.next = t.s.Now() + time.Second
		return n
	}},
	{name: "greedy", steady: true, requests: func(t *tenant) int {
		perSecond := max(3*t.rateOf(t.limits[2]), float64(t.limits[2])/3) / float64(t.cost)
		return int(perSecond*step.Seconds() + t.s.Rand().Float64())
	}},
	{name: "floods", requests: func(t *tenant) int {
		if t.s.Rand().IntN(200) > 0 {
			return 0
		}
		return len(t.serving) * t.limits[2] / t.cost
	}},
}

// A routing says how often a tenant changes to another host, as a mean number of steps. Zero means for each request.
type routing struct {
	name  string
	steps int
}

var routings = []routing{{"sticky", 1 << 30}, {"moving", 100}, {"spread", 0}}

type admission struct {
	at   time.Duration
	host int
}

// A tenant sends requests, and judges the results without help from the limiter.
type tenant struct {
	*plan
	name    string
	demand  demand
	routing routing
	cost    int // of each request

	host      int
	budget    exactBucket   // restrains a modest tenant
	next      time.Duration // when the next page may be loaded
	hasPaused bool

	offered, admitted int
	admittedAt        []time.Duration
	ideal             exactBucket // decides all requests under the lowest limit
	idealAdmitted     int

	settled exactBucket // is charged with each admitted request once it is older than reportDelay
	recent  []admission // the other admitted requests
}

func (t *tenant) rateOf(limit int) float64 { return float64(limit) / t.period.Seconds() }

// send makes the requests of one step.
func (t *tenant) send() {
	if !slices.Contains(t.serving, t.host) || t.s.Rand().IntN(max(t.routing.steps, 1)) == 0 {
		t.host = pick(t.s, t.serving...)
	}
	before := t.admitted
	for range t.demand.requests(t) {
		if t.routing.steps == 0 {
			t.host = pick(t.s, t.serving...)
		}
		t.offered++
		if t.ideal.take(float64(t.cost), float64(t.limits[0]), t.rateOf(t.limits[0]), t.s.Now()) {
			t.idealAdmitted++
		}
		if t.App(t.host).limiter.AllowN(t.name, t.cost) {
			t.admitted++
			t.admittedAt = append(t.admittedAt, t.s.Now())
			t.recent = append(t.recent, admission{t.s.Now(), t.host})
		}
	}
	if t.admitted > before {
		t.check(t.recent[len(t.recent)-(t.admitted-before):])
	}
}

// refill refills b up to the given time, at the rate of the highest limit of each moment.
func (t *tenant) refill(b *exactBucket, until time.Duration) {
	for _, past := range t.pastLimits {
		b.refill(t.rateOf(past.limit), min(past.until, until))
	}
	b.refill(t.rateOf(t.highest), until)
}

// settle moves old requests from t.recent to t.settled, and follows a change of the limit.
func (t *tenant) settle() {
	for ; len(t.recent) > 0 && t.recent[0].at < t.s.Now()-reportDelay; t.recent = t.recent[1:] {
		t.refill(&t.settled, t.recent[0].at)
		t.settled.used += float64(t.cost)
	}
	t.refill(&t.settled, t.s.Now()-reportDelay)
	if t.s.Now()-t.changedAt < 2*reportDelay { // a change forgives any debt beyond one period
		t.settled.used = min(t.settled.used, float64(2*t.lowest))
	}
	if t.disagreement != nil {
		t.excuse()
	}
}

// forget drops the requests that a crashed host may not have reported.
func (t *tenant) forget(host int) {
	t.recent = slices.DeleteFunc(t.recent, func(a admission) bool { return a.host == host && a.at > t.s.Now()-crashLoss })
}

// check checks the guide's bound after the cluster has admitted some requests.
func (t *tenant) check(latest []admission) {
	now, limit, rate := t.s.Now(), float64(t.highest), t.rateOf(t.highest)
	known := t.settled
	t.refill(&known, now)
	isWarm := func(a admission) bool { return now-t.App(a.host).started > warmUp }
	if known.used > limit+rate+1 && slices.ContainsFunc(latest, isWarm) {
		t.s.Fatalf("%s: admitted although it had used %.1f of %v a second ago", t.name, known.used, limit)
	}
	hosts := map[int]bool{}
	for _, a := range t.recent {
		hosts[a.host] = true
	}
	most := 2*limit + float64(len(hosts))*(limit/4+float64(t.cost)+rate)
	if got := float64(len(t.recent) * t.cost); got > most && now-t.changedAt > reportDelay {
		t.s.Fatalf("%s: got %v in a second from %d pods with a limit of %v, want at most %v", t.name, got, len(hosts), limit, most)
	}
}

// checkTotals checks that the tenant has not been refused too often.
func (t *tenant) checkTotals() {
	if refused := t.offered - t.admitted; t.demand.isModest && 100*refused >= max(t.offered, 1) {
		t.s.Errorf("%s: refused %d of %d requests, want under 1%%", t.name, refused, t.offered)
	}
	if t.demand.steady && !t.hasPaused && t.admitted < t.idealAdmitted*9/10-1 {
		t.s.Errorf("%s: admitted %d requests, want at least 90%% of the %d that an exact bucket admits", t.name, t.admitted, t.idealAdmitted)
	}
}
