package comparetest

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	ml "github.com/hashicorp/memberlist"
)

// TestPlans plays random plans on both libraries. The bridge is materially worse if any of these holds:
//
//   - Its deliveries of single broadcasts or of bursts are later or fewer than the type tolerance allows.
//   - Members that Alive refuses read more than twice as many broadcasts, plus three per run.
//   - It delivers more replaced or repeated broadcasts than the function disorder allows.
//   - It has a fault that memberlist does not have. The faults are in the type outcome.
//
// One run of each says little, because memberlist is random. So while the bridge looks worse on a plan, the plan is played
// until there are 10 and then 40 runs of each, and the verdict is on all of them. A fault that memberlist never has counts
// even once. One that it has by chance counts if the bridge has it more often, by at least half of the runs.
func TestPlans(t *testing.T) {
	n, first := 4, uint64(1798450000000) // "make search ONLY=bridge_plans SEED=new" draws new seeds
	if testing.Short() {
		n = 1
	}
	if v := os.Getenv("GRAPEVINE_PLANS"); v != "" {
		if _, err := fmt.Sscanf(v, "%d,%d", &n, &first); err != nil {
			t.Fatalf("GRAPEVINE_PLANS is %q, want N,SEED: %v", v, err)
		}
	}
	var onPlain, onBridge delays
	repeated, failed := 0, 0
	for seed := first; seed < first+uint64(n); seed++ {
		isGood := t.Run(fmt.Sprint(seed), func(t *testing.T) {
			pl := drawPlan(seed)
			defer func() {
				if t.Failed() {
					t.Logf("GRAPEVINE_PLANS=1,%d plays this plan again: %+v", seed, pl)
				}
			}()
			p, b := both(t, 1, pl.play)
			onPlain, onBridge = append(onPlain, p[0].single...), append(onBridge, b[0].single...)
			for _, runs := range []int{10, 40} {
				if len(pl.compare(p, b)) > 0 {
					moreP, moreB := both(t, runs-len(p), pl.play)
					p, b = append(p, moreP...), append(b, moreB...)
				}
			}
			repeated += min(len(p)-1, 1)
			for _, why := range pl.compare(p, b) {
				t.Error(why)
			}
		})
		if !isGood {
			failed++
		}
	}
	t.Logf("%d plans from seed %d, %d played repeatedly, %d worse; memberlist: %v; bridge: %v", n, first, repeated, failed, onPlain, onBridge)
}

// A plan is a configuration and a sequence of steps.
type plan struct {
	seed                 uint64
	members              int
	profile              string
	hasLabel, hasKey     bool
	hasSidecar           bool // CIDRsAllowed is set, and streams come from another address
	timeoutEndsStreams   bool
	rebroadcast          rebroadcast
	declaresIDs          bool
	inbox                int // 0 means that the application has none
	workTime, directTime time.Duration
	steps                []string
}

var profiles = map[string]func() *ml.Config{"LAN": ml.DefaultLANConfig, "WAN": ml.DefaultWANConfig, "local": ml.DefaultLocalConfig}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

func drawPlan(seed uint64) plan {
	rng := rand.New(rand.NewPCG(seed, 0))
	pl := plan{
		seed: seed, members: pick(rng, 2, 3, 4, 5, 5, 6, 8, 12), profile: pick(rng, "LAN", "LAN", "LAN", "local", "WAN"),
		hasLabel: rng.IntN(3) == 0, hasKey: rng.IntN(3) == 0, hasSidecar: rng.IntN(4) == 0, timeoutEndsStreams: rng.IntN(5) == 0,
		rebroadcast: pick(rng, rebroadcastsNow, rebroadcastsNow, rebroadcastsLater, reencodes, neverRebroadcasts),
		inbox:       pick(rng, 0, 0, 32, 256), workTime: pick[time.Duration](rng, 1, 3, 10) * time.Millisecond,
		directTime: pick[time.Duration](rng, 0, 300, 2000) * time.Millisecond,
	}
	names := slices.Sorted(maps.Keys(steps))
	for range 6 {
		pl.steps = append(pl.steps, pick(rng, names...))
	}
	pl.declaresIDs = rng.IntN(4) == 0
	return pl
}

// An outcome is the result of one run of a plan.
type outcome struct {
	single, bursts delays
	arrivals       arrivals
	leaks          int // the broadcasts that refused members have read; memberlist attaches some to its responses to their probes

	// These are the faults, with descriptions. memberlist has those in chancy now and then, and the others never.
	certain, chancy []string
}

func distinct(all []string) []string { return slices.Compact(slices.Sorted(slices.Values(all))) }

// compare returns the ways in which the bridge is materially worse.
func (pl plan) compare(onPlain, onBridge []outcome) (worse []string) {
	sum := func(all []outcome) (s outcome) {
		for _, o := range all {
			s.leaks, s.arrivals = s.leaks+o.leaks, s.arrivals.plus(o.arrivals)
			s.single, s.bursts = append(s.single, o.single...), append(s.bursts, o.bursts...)
			s.certain, s.chancy = append(s.certain, o.certain...), append(s.chancy, distinct(o.chancy)...)
		}
		return s
	}
	p, b, interval := sum(onPlain), sum(onBridge), profiles[pl.profile]().GossipInterval
	worse = append(worse, forSingles.lateness(p.single, b.single, interval), forBursts.lateness(p.bursts, b.bursts, interval))
	worse = append(worse, disorder(p.arrivals, b.arrivals))
	if b.leaks > 2*p.leaks+3*len(onPlain) {
		worse = append(worse, fmt.Sprintf("refused members have read %d broadcasts, and on memberlist %d", b.leaks, p.leaks))
	}
	for _, fault := range distinct(b.certain) {
		if !slices.Contains(p.certain, fault) {
			worse = append(worse, fault)
		}
	}
	for _, fault := range distinct(b.chancy) {
		is := func(s string) bool { return s == fault }
		if 2*(count(b.chancy, is)-count(p.chancy, is)) >= len(onPlain) {
			worse = append(worse, fmt.Sprintf("%s: in %d runs, and on memberlist in %d", fault, count(b.chancy, is), count(p.chancy, is)))
		}
	}
	return slices.DeleteFunc(worse, func(s string) bool { return s == "" })
}

// A game is one run of a plan.
type game struct {
	*world
	outcome
	rng           *rand.Rand
	all           []*proc // the cluster under test, including the processes that have stopped
	other         []*proc // another cluster on the same network, with the same label and key
	vetoed        []*proc
	sent, inBurst []sent
	wasSplit      bool // whether there has been a partition
	mayMerge      bool // whether the other cluster has taken an address that memberlist was still using
}

func (pl plan) play(w *world) outcome {
	w.profile = profiles[pl.profile]
	if pl.hasSidecar {
		w.source = "127.0.0.6"
	}
	if pl.timeoutEndsStreams {
		w.lifetime = func(dialTimeout time.Duration) time.Duration { return dialTimeout }
	}
	w.tune = pl.tune
	g := &game{world: w, rng: rand.New(rand.NewPCG(pl.seed, 1)), all: w.cluster("a", pl.members), other: w.cluster("b", 1)}
	for _, name := range pl.steps {
		up := running(g.all)
		g.rng.Shuffle(len(up), func(i, j int) { up[i], up[j] = up[j], up[i] })
		if len(up) < 2 {
			name = "join"
		}
		w.tracef("step %q on %s", name, up[0].name)
		steps[name](g, up)
		g.chat(3 * time.Second)
		time.Sleep(15 * time.Second)
	}
	g.check()
	return g.outcome
}

func (pl plan) tune(p *proc) {
	p.rebroadcast, p.workTime, p.directTime = pl.rebroadcast, pl.workTime, pl.directTime
	if pl.inbox > 0 {
		p.inbox = make(chan string, pl.inbox)
	}
	p.declaresIDs = pl.declaresIDs
	if pl.hasLabel {
		p.conf.Label = "shop"
	}
	if pl.hasKey {
		p.conf.SecretKey = secretKey
	}
	if pl.hasSidecar {
		p.conf.CIDRsAllowed, _ = ml.ParseCIDRs([]string{"10.0.0.0/8"})
	}
	if p.name[0] != 'x' {
		p.conf.Alive = veto{}
	}
}

// chat has the running members broadcast for a while. Two of them also keep replacing the value of a key.
func (g *game) chat(length time.Duration) {
	up := running(g.all)
	keepUpdating([]*proc{up[0], up[len(up)-1]}, 250*time.Millisecond, length)
	g.sent = append(g.sent, chatter(up, up, 250*time.Millisecond, length)...)
}

// seconds draws a duration of 1 to most seconds.
func (g *game) seconds(most int) time.Duration {
	return time.Duration(1+g.rng.IntN(most)) * time.Second
}

func (g *game) add(name, ip string, seed *proc) {
	g.all = append(g.all, g.start(g.kind, name, ip, seed))
}

// reunite joins the members again, because only the bridge has healed earlier partitions.
func reunite(up []*proc) {
	for _, p := range up[1:] {
		p.join(up[0])
	}
	time.Sleep(5 * time.Second)
}

// reuniteIfSplit gives both libraries the same cluster before a step. A member that has stayed alone on memberlist has no peer to
// wait for in Leave, and keeps its broadcasts in its queue, where they are neither repeated nor lost.
func (g *game) reuniteIfSplit(up []*proc) {
	if g.wasSplit {
		reunite(up)
	}
}

// leave makes the first of the members leave within a timeout that may be too short.
func (g *game) leave(up []*proc) {
	g.reuniteIfSplit(up)
	p := up[0]
	if timeout := pick[time.Duration](g.rng, 500, 1000, 5000) * time.Millisecond; p.leave(timeout) != nil {
		g.chancy = append(g.chancy, fmt.Sprintf("Leave(%v) has timed out on %s", timeout, p.name))
	}
}

// reuse gives the address of p, which has stopped, to a new member of the other cluster. It may also take the name.
func (g *game) reuse(p *proc) {
	name := pick(g.rng, p.name, fmt.Sprint("b", len(g.procs)))
	if slices.ContainsFunc(g.other, func(o *proc) bool { return o.name == name }) {
		name = fmt.Sprint("b", len(g.procs))
	}
	g.other = append(g.other, g.start(g.kind, name, p.ip, g.other[0]))
}

// failTCP applies a fault to one or more members while the others keep broadcasting.
func failTCP(fault func(g *game, ips []string)) func(*game, []*proc) {
	return func(g *game, up []*proc) {
		fault(g, ips(up[:pick(g.rng, 1, 1, len(up)/2, len(up))]))
		g.chat(g.seconds(20))
		g.setRule(nil)
	}
}

// steps has the steps of plans. Each gets the running members in a random order, of which there are at least two, except
// for "join".
var steps = map[string]func(g *game, up []*proc){
	"join":  func(g *game, up []*proc) { g.add(fmt.Sprint("n", len(g.procs)), "", up[0]) },
	"leave": func(g *game, up []*proc) { g.leave(up) },
	"crash": func(g *game, up []*proc) { up[0].crash(g.rng.IntN(2) == 0) },
	"restart": func(g *game, up []*proc) {
		up[0].crash(g.rng.IntN(2) == 0)
		time.Sleep(g.seconds(10))
		g.add(up[0].name, up[0].ip, up[1])
	},
	"move": func(g *game, up []*proc) {
		g.leave(up)
		g.add(up[0].name, "", up[1])
	},
	"metadata": func(g *game, up []*proc) { up[0].setMeta(fmt.Sprint("meta", g.rng.Int())) },
	"late reuse": func(g *game, up []*proc) {
		up[0].crash(g.rng.IntN(2) == 0)
		until(10*time.Minute, func() bool { return count(up[1:], func(p *proc) bool { return p.lists(up[0].name) }) == 0 })
		time.Sleep(2*up[0].conf.GossipToTheDeadTime + g.seconds(30))
		g.reuse(up[0])
	},
	"early reuse": func(g *game, up []*proc) {
		reunite(up) // a split cluster has fewer ways to merge
		up[0].crash(g.rng.IntN(2) == 0)
		time.Sleep(g.seconds(20))
		g.mayMerge = true
		g.reuse(up[0])
	},
	"veto": func(g *game, up []*proc) {
		g.vetoed = append(g.vetoed, g.start(g.kind, fmt.Sprint("x", len(g.procs)), "", up[0]))
	},
	"partition": func(g *game, up []*proc) {
		g.reuniteIfSplit(up)
		g.wasSplit = true
		g.partition(ips(up[:pick(g.rng, 1, len(up)/2)])...)
		g.chat(g.seconds(12))
		g.setRule(nil)
	},
	"packet loss": func(g *game, _ []*proc) {
		g.setLoss(pick(g.rng, 0.05, 0.3))
		g.chat(g.seconds(10))
		g.setLoss(0)
	},
	"drop TCP":   failTCP(func(g *game, ips []string) { g.blockTCP(drop, ips...) }),
	"reject TCP": failTCP(func(g *game, ips []string) { g.blockTCP(reject, ips...) }),
	"forget TCP": failTCP(func(g *game, ips []string) {
		for _, ip := range ips {
			g.forget(ip)
		}
	}),
	"burst": func(g *game, up []*proc) {
		g.reuniteIfSplit(up)
		if g.rng.IntN(4) == 0 {
			g.forget(up[1].ip)
		}
		g.inBurst = append(g.inBurst, burst(up[0], up, pick(g.rng, 50, 300), pick(g.rng, 30, 200))...)
		time.Sleep(30 * time.Second)
	},
	"replaced burst": func(g *game, up []*proc) {
		g.reuniteIfSplit(up)
		for _, keys := range []int{pick(g.rng, 20, 200), 5} {
			for k := range keys {
				up[0].update(k, 30)
			}
			time.Sleep(g.seconds(3))
		}
		time.Sleep(30 * time.Second)
	},
	"reliable messages": func(g *game, up []*proc) {
		go func() {
			for range 15 {
				_ = up[1].list.SendReliable(up[0].asNode(), []byte("!request")) // only the delay that it causes matters
				time.Sleep(200 * time.Millisecond)
			}
		}()
	},
}

// check measures the deliveries and looks for faults.
func (g *game) check() {
	hasMerged := func() bool { return g.other[0].list.NumMembers() > len(g.other) }
	if until(3*time.Minute, func() bool { return agree(g.all) || hasMerged() }) == never {
		g.chancy = append(g.chancy, "the member lists do not converge")
	} else if !hasMerged() && until(3*time.Minute, func() bool { return areLinked(g.all) }) == never {
		g.certain = append(g.certain, "a bridge stays legacy")
		for _, p := range running(g.all) {
			g.tracef("the legacy members of %s are %q", p.name, p.legacy())
		}
	}
	g.single, g.bursts, g.arrivals = measure(g.sent), measure(g.inBurst), countArrivals(g.all)
	reads := func(p *proc) bool { return slices.ContainsFunc(g.sent, func(s sent) bool { return p.has(s.msg) }) }
	switch {
	case !g.mayMerge && (hasMerged() || count(g.other, reads) > 0):
		g.certain = append(g.certain, "the other cluster has merged or has read a broadcast")
	case hasMerged():
		g.chancy = append(g.chancy, "the clusters have merged")
	}
	for _, p := range g.vetoed {
		g.leaks += count(g.sent, func(s sent) bool { return p.has(s.msg) })
	}
	for _, p := range running(g.all) {
		members := p.members()
		withLock(&p.mu, func() {
			g.certain = append(g.certain, p.violations...)
			if !maps.Equal(p.view, members) {
				g.certain = append(g.certain, p.name+": the events do not add up to Members")
			}
		})
	}
}
