package core_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

var merges = flag.Int("merges", 0, "`number` of seeds for each case of TestMergeTimes, which is skipped without this flag")

// A balancing is the way in which a load balancer chooses the node for a connection.
type balancing string

const (
	roundRobin balancing = "round-robin" // one rotation for all clients
	perClient  balancing = "per-client"  // a separate rotation for each client
	atRandom   balancing = "random"
)

// A split is a cluster in two parts, whose only seed is a load balancer in front of all nodes.
type split struct {
	sides     string // the part of each node, such as "aabb", in the order of the balancer's rotation
	balancing balancing
	met       bool // the parts were one cluster before the partition
	indirect  bool // even after the partition, the parts reach each other only through the balancer
}

func (s split) String() string {
	return fmt.Sprintf("%s,%s,met=%t,indirect=%t", s.sides, s.balancing, s.met, s.indirect)
}

// mergeTime partitions the cluster, heals the partition, and returns how long the parts then take to link. It gives
// up after limit nanoseconds, and returns limit.
func (s split) mergeTime(t *testing.T, seed uint64, limit int64) int64 {
	t.Helper()
	n, rng := len(s.sides), rand.New(rand.NewPCG(seed, 0))
	// Pings would take most of the CPU time, and have no part in a merge.
	w := newWorld(n, func(c *core.Config) { c.Seed, c.Resolvers, c.Timers.Ping = rng.Uint64(), 1, 10*second })
	balancer := wire.Addr{Network: "test", Address: "balancer"}
	isAcross := func(i, j int) bool { return s.sides[i-1] != s.sides[j-1] }
	isCut, isHealed := !s.met, false

	turns := make([]int, n+1) // by client; turns[0] is the shared rotation
	route := func(from int, d core.Dial) {
		to := slices.IndexFunc(w.nodes, func(x node) bool { return x.cfg.Addr == d.Addr })
		isBlocked := isCut || isHealed && s.indirect && d.Addr != balancer
		if d.Addr == balancer {
			turns[0]++
			turns[from]++
			to = 1 + map[balancing]int{roundRobin: turns[0], perClient: turns[from], atRandom: rng.IntN(n)}[s.balancing]%n
		}
		d.Addr = addrOf(uint64(to))
		if isBlocked && isAcross(from, to) {
			d.Addr = wire.Addr{} // no node has this address, so the dial fails
		}
		w.connect(from, d)
	}
	w.manualDials = true
	routed := make([]core.DialID, n+1) // the ID of each node's latest dial
	w.watch = func(i int, _ core.Input, out *core.Outputs) {
		for _, d := range append(w.takeDials(i), out.Dials...) { // the dials of stepEarly bypass w.watch
			if d.ID > routed[i] {
				routed[i] = d.ID
				route(i, d)
			}
		}
	}
	// run drops closed connections as it goes, because the world searches all connections at every step.
	run := func(d int64) {
		for end := w.now + d; w.now < end; {
			w.run(min(5*second, end-w.now))
			w.conns = slices.DeleteFunc(w.conns, func(c conn) bool { return !c.ends[0].up && !c.ends[1].up })
		}
	}
	eachPairAcross := func(f func(i, j int)) {
		for i := 1; i <= n; i++ {
			for j := i + 1; j <= n; j++ {
				if isAcross(i, j) {
					f(i, j)
				}
			}
		}
	}

	// Each node first joins through a fixed node, so that there are exactly two parts.
	for _, k := range rng.Perm(n) {
		i := k + 1
		for j := 1; j <= n; j++ {
			if w.nodes[j].up && (s.met || !isAcross(i, j)) {
				w.nodes[i].seeds = []wire.Addr{addrOf(uint64(j))}
			}
		}
		w.start(i)
		w.describe(i)
		run(second + rng.Int64N(30*second))
		w.nodes[i].seeds = []wire.Addr{balancer}
		w.command(i, core.Command{Op: core.OpResolvers, Resolvers: 1})
	}
	run(60*second + rng.Int64N(1200*second))
	if s.met {
		isCut = true
		eachPairAcross(w.sever)
		run(hour + 300*second) // suspected members are dialed for an hour
	}

	isCut, isHealed = false, true
	healedAt := w.now
	for isLinked := false; !isLinked; {
		if w.now-healedAt >= limit {
			return limit
		}
		run(5 * second)
		eachPairAcross(func(i, j int) { isLinked = isLinked || w.linkOf(i, j) != 0 })
	}
	took := w.now - healedAt
	run(30 * second)
	for i := 2; i <= n; i++ {
		agree(t, w, 1, i)
	}
	return took
}

// Two parts must merge even if the rotation of the balancer matches the order in which the nodes probe it. Merging
// takes about a minute, with an exponential tail. The limit is far out in that tail, so only parts that are stuck
// reach it, whatever the seed.
func TestPartsBehindBalancerMerge(t *testing.T) {
	const limit = hour / 2
	for _, tt := range []struct {
		split
		seeds uint64
	}{
		{split{sides: "aabb", balancing: roundRobin}, shortrun.Size[uint64](12, 4)},
		{split{sides: "abab", balancing: roundRobin, met: true}, shortrun.Size[uint64](4, 1)},
		{split{sides: "abab", balancing: roundRobin, indirect: true}, shortrun.Size[uint64](6, 2)},
		{split{sides: "abab", balancing: perClient, indirect: true}, 1},
		{split{sides: "abbbb", balancing: roundRobin}, 1},
		{split{sides: "aabbb", balancing: atRandom}, 1},
	} {
		t.Run(tt.String(), func(t *testing.T) {
			for seed := range tt.seeds {
				if tt.mergeTime(t, seed, limit) >= limit {
					t.Errorf("seed %d: the parts have not merged after %v", seed, time.Duration(limit))
				}
			}
		})
	}
}

// After a probe has found another partition, the node must dial through the balancer only if a dial to the
// advertised address has failed recently. If the balancer sends that dial to this partition, the node must repeat
// it, but only once.
func TestRouteToOtherPartition(t *testing.T) {
	w, p, balancer := behindBalancer(t, nil)
	// next returns the node's next dial, which must be to addr.
	next := func(addr wire.Addr) core.Dial {
		t.Helper()
		for end := w.now + hour; len(w.nodes[1].dials) == 0 && w.now < end; {
			w.idle(p, second)
		}
		dials := w.takeDials(1)
		if len(dials) != 1 || dials[0].Addr != addr {
			t.Fatalf("the node dials %v, want only %v", dials, addr)
		}
		return dials[0]
	}
	w.answerProbe(t, 1, next(balancer), 30)
	w.do(1, core.Input{Kind: core.InDialFailed, Dial: next(addrOf(30)).ID})

	w.answerProbe(t, 1, next(balancer), 30)
	for range 2 {
		q := w.answer(t, 1, next(balancer), 20)
		if why := q.recv().Hello.Reason; why != wire.Heal {
			t.Fatalf("the balancer is dialed for reason %v, want %v", why, wire.Heal)
		}
		q.hello(wire.Hello{ClusterID: "test", Reason: wire.Heal, Verdict: wire.Refused, Refusal: wire.DuplicateLink})
		q.close()
	}

	for end := w.now + 120*second; w.now < end; {
		w.answerProbe(t, 1, next(balancer), 20)
	}
	w.answerProbe(t, 1, next(balancer), 30)
	next(addrOf(30))
}

// TestMergeTimes prints the distribution of the time that two parts behind a load balancer take to merge. Run it
// with -v and -merges after a change to the probing of seeds.
func TestMergeTimes(t *testing.T) {
	if *merges == 0 {
		t.Skip("needs -merges")
	}
	var all []split
	for _, sides := range []string{"aabb", "abab", "aaabbb", "ababab", "abbbbb", "aabbbbbb"} {
		for _, b := range []balancing{roundRobin, perClient, atRandom} {
			all = append(all, split{sides: sides, balancing: b}, split{sides: sides, balancing: b, met: true})
		}
		all = append(all, split{sides: sides, balancing: roundRobin, indirect: true})
	}
	for _, s := range all {
		t.Run(s.String(), func(t *testing.T) {
			var took []time.Duration
			for seed := range uint64(*merges) {
				took = append(took, time.Duration(s.mergeTime(t, seed, hour)))
			}
			slices.Sort(took)
			n := len(took)
			merged, _ := slices.BinarySearch(took, time.Hour)
			t.Logf("%v: median %v, 90%% within %v, longest %v; %d of %d not within an hour", s, took[n/2], took[n*9/10], took[n-1], n-merged, n)
		})
	}
}
