package ratelimit_test

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"sort"
	"time"

	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// This file sends the same requests to a cluster and to an oracle, which is one central token bucket for each tenant.

// unscored is a tenant whose requests only load the limiter.
const unscored = "unscored"

// A score compares the decisions of a cluster with those of the oracle. All fields count requests.
type score struct {
	offered  int
	admitted int // by the cluster
	expected int // admitted by the oracle
	inVain   int // refused by the cluster after a wait for Retry-After
}

// percent returns the cluster's admissions as a percentage of the oracle's.
func (s score) percent() float64 { return 100 * float64(s.admitted) / float64(s.expected) }

// A trial is a schedule of requests to one cluster. Its times count from the call of play.
type trial struct {
	*cluster
	limit  int
	period time.Duration

	// rand is separate from the simulator's, so that a change to the nodes does not change the requests.
	rand *rand.Rand

	now     time.Duration
	actions []action // in the order of time
	central map[string]centralBucket

	scoreFrom time.Duration // earlier requests are not scored
	score     score
}

type action struct {
	at time.Duration
	do func()
}

type centralBucket struct {
	used float64
	at   time.Duration
}

// A setting describes the cluster of a trial.
type setting struct {
	nodes     int
	latency   time.Duration // one way
	allowance float64       // 0 means the default
}

func (c setting) String() string {
	return fmt.Sprintf("%d nodes, %v, allowance %v", c.nodes, c.latency, cmp.Or(c.allowance, 0.25))
}

func newTrial(s *gossiptest.Sim, c setting, limit int, period time.Duration) *trial {
	s.SkipCheck()
	s.MaxSteps(math.MaxInt)
	s.Network(gossiptest.NetworkModel{Latency: c.latency})
	tr := &trial{cluster: newCluster(s, c.nodes, limit, period, rarePings), limit: limit, period: period,
		rand: rand.New(rand.NewPCG(s.Seed(), 0)), central: make(map[string]centralBucket)}
	if c.allowance != 0 {
		tr.setAllowance(c.allowance, tr.all()...)
	}
	return tr
}

// play runs the actions, including those that they schedule.
func (tr *trial) play() score {
	for len(tr.actions) > 0 {
		next := tr.actions[0]
		tr.actions = tr.actions[1:]
		if next.at > tr.now {
			tr.s.RunFor(next.at - tr.now)
			tr.now = next.at
		}
		next.do()
	}
	return tr.score
}

// at schedules an action. Whole milliseconds save steps of the simulator.
func (tr *trial) at(at time.Duration, do func()) {
	at = at.Truncate(time.Millisecond)
	i := sort.Search(len(tr.actions), func(i int) bool { return tr.actions[i].at > at })
	tr.actions = slices.Insert(tr.actions, i, action{at, do})
}

func (tr *trial) upTo(d time.Duration) time.Duration { return time.Duration(tr.rand.Int64N(int64(d))) }

// send makes one request, and reports whether the cluster has admitted it.
func (tr *trial) send(tenant string, cost, node int) bool {
	isAdmitted := tr.App(node).limiter.AllowN(tenant, cost)
	tr.compare(tenant, cost, isAdmitted)
	return isAdmitted
}

// compare passes a request to the oracle, and scores the cluster's decision.
func (tr *trial) compare(tenant string, cost int, isAdmitted bool) {
	b := tr.central[tenant]
	used := max(b.used-float64(tr.limit)*(tr.now-b.at).Seconds()/tr.period.Seconds(), 0)
	isExpected := used+float64(cost) <= float64(tr.limit)+1e-9
	if isExpected {
		used += float64(cost)
	}
	tr.central[tenant] = centralBucket{used, tr.now}

	if tenant == unscored || tr.now < tr.scoreFrom {
		return
	}
	tr.score.offered++
	if isAdmitted {
		tr.score.admitted++
	}
	if isExpected {
		tr.score.expected++
	}
}

// A route returns the node for a client's next request.
type route func() int

func (tr *trial) sticky() route {
	i := tr.rand.IntN(tr.Len())
	return func() int { return i }
}

func (tr *trial) inTurn() route {
	i := tr.rand.IntN(tr.Len())
	return func() int {
		i++
		return i % tr.Len()
	}
}

func (tr *trial) atRandom() route { return func() int { return tr.rand.IntN(tr.Len()) } }

// background keeps every node reporting, as in production. An idle node would report its first request immediately.
func (tr *trial) background(until time.Duration) {
	for node := range tr.Len() {
		for at := tr.upTo(250 * time.Millisecond); at < until; at += 200 * time.Millisecond {
			tr.at(at, func() { tr.App(node).limiter.Allow(fmt.Sprint("background ", node, at)) })
		}
	}
}

// spread schedules n requests evenly over the given length of time.
func (tr *trial) spread(tenant string, n int, from, length time.Duration, node route) {
	for i := range n {
		tr.at(from+length*time.Duration(i)/time.Duration(n), func() { tr.send(tenant, 1, node()) })
	}
}

// bursts gives each of five tenants one burst of n requests.
func (tr *trial) bursts(n int, length time.Duration, newRoute func() route) {
	tr.background(6 * time.Second)
	for i := range 5 {
		tr.spread(fmt.Sprint(i), n, time.Duration(i+1)*time.Second+tr.upTo(250*time.Millisecond), length, newRoute())
	}
}

func (tr *trial) every(tenant string, gap, from, until time.Duration, cost int, node route) {
	for at := from; at < until; at += gap {
		tr.at(at, func() { tr.send(tenant, cost, node()) })
	}
}

func (tr *trial) poisson(tenant string, perSecond float64, until time.Duration, cost int, node route) {
	for at := time.Duration(0); at < until; at += time.Duration(tr.rand.ExpFloat64() / perSecond * float64(time.Second)) {
		tr.at(at, func() { tr.send(tenant, cost, node()) })
	}
}

// storm runs workers of one tenant. Each pauses for a second after a success, and retries after about 100 ms otherwise.
func (tr *trial) storm(workers int, until time.Duration) {
	node := tr.atRandom()
	var work func()
	work = func() {
		pause := 50*time.Millisecond + tr.upTo(100*time.Millisecond)
		if tr.send("a", 1, node()) {
			pause = time.Second
		}
		if tr.now+pause < until {
			tr.at(tr.now+pause, work)
		}
	}
	for range workers {
		tr.at(tr.upTo(time.Second), work)
	}
}

// obey runs a client that sends a page of n requests to one node every second. If the last one is refused, the client waits for
// its Retry-After instead.
func (tr *trial) obey(tenant string, n int, until time.Duration, node route) {
	hasWaited := false
	var work func()
	work = func() {
		a := tr.App(node())
		var r reply
		for i := range n {
			r = get(ratelimit.Handler(a.limiter, as(tenant), succeed()), a.Clock().Now())
			tr.compare(tenant, 1, r.code == http.StatusOK)
			if i == 0 && hasWaited && r.code != http.StatusOK {
				tr.score.inVain++
			}
		}
		hasWaited = r.code != http.StatusOK
		if next := tr.now + max(r.retry, time.Second); next < until {
			tr.at(next, work)
		}
	}
	tr.at(tr.upTo(time.Second), work)
}
