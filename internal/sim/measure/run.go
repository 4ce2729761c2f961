// Package measure measures the traffic and propagation delay of the gossip protocol in a simulated cluster, with or
// without faults.
//
// [Run] cold-starts a [sim.Swarm] with three seeds, lets it stabilize for a minute, and warms up the broadcast
// trees of the nodes that will write. It then runs the scenario that [Options] selects and returns a [Result].
// Trials are deterministic: the same Options give the same Result, apart from real time and memory use.
//
// The measurements use these conventions:
//   - Times are multiples of the one-way latency, so they apply equally to a data center and to a global network.
//   - An update has 100 bytes of key and value.
//   - The control bytes (protocol overhead) of a frame are its size plus 16, minus the key, the value and 24 bytes
//     for each entry in it.
//   - A node is included in an update's statistics if it runs from half a second before the write until the end of
//     the trial. A node that starts later must still receive the update eventually.
package measure

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// Run measures the scenario that opts describes. It returns an error if opts is invalid or a trial fails. The error
// for a failed trial includes the seed and the virtual time.
func Run(opts Options) (Result, error) {
	if err := opts.Check(); err != nil {
		return Result{}, err
	}
	opts = opts.withDefaults()
	begin := time.Now()
	t := &tally{res: Result{Nodes: opts.Nodes, Seed: opts.Seed, Placed: opts.Placed}}
	for i := range opts.Trials {
		skews := []time.Duration{0}
		if opts.Skew != 0 {
			skews = []time.Duration{opts.Skew, -opts.Skew}
		}
		for _, skew := range skews {
			if err := newTrial(opts, i, skew, t).run(); err != nil {
				return t.result(), err
			}
		}
	}
	pairs := t.copies.of + t.first.of + t.join.of // number of (update, recipient) pairs that were measured
	if opts.Cold {
		pairs = t.cold.of
	}
	if pairs == 0 && opts.Skew == 0 {
		return t.result(), errNothing
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	t.res.HeapMB = int(m.HeapSys >> 20)
	t.res.WallMS = int(time.Since(begin).Milliseconds())
	return t.result(), nil
}

// errNothing is returned if no delivery was measured, because an all-zero Result would look like a perfect one.
var errNothing = errors.New("measure: no update was measured: none was written, or no other node stayed up to receive it; " +
	"use more nodes, fewer faults, a higher rate or more virtual time")

// trial is a single simulation of the scenario.
type trial struct {
	Options
	n    int // index of the trial, starting at 0
	skew time.Duration
	*tally
	s       *sim.Swarm
	rec     *recorder
	log     *eventLog
	rand    *rand.Rand // chooses which nodes act and when, independently of the Swarm's randomness
	origins []int      // the writing nodes, in round-robin order
	turns   int        // round-robin position in origins
	failed  error      // first error of the trial itself, as opposed to s.Err
}

func newTrial(o Options, n int, skew time.Duration, t *tally) *trial {
	seed := o.Seed + uint64(n)
	r := &trial{Options: o, n: n, skew: skew, tally: t, rand: rand.New(rand.NewPCG(seed, 0x6d656173))}
	all := o.Nodes
	if !o.Restart {
		all += o.Join
	}
	if o.Sponsor != "" {
		all += o.Updates
	}
	zones := make([]int, all)
	for i := range zones {
		zones[i] = i % o.Zones
	}
	r.rec = newRecorder(o.Nodes, all, func(node int) int { return zones[node] })
	so := sim.Options{
		Nodes: all, Seed: seed, Latency: o.Latency, Jitter: o.Jitter, MaxPeers: o.MaxPeers, Parents: func(int) int { return o.Eager },
		DialLatency: time.Duration(o.Dial * float64(o.Latency)), Sentinel: 10 * time.Second, OnEvent: r.rec.record,
	}
	if o.Zones > 1 {
		distances := make([][]time.Duration, o.Zones)
		for i := range distances {
			distances[i] = slices.Repeat([]time.Duration{3 * o.Latency}, o.Zones)
			distances[i][i] = o.Latency / 10
		}
		so.Distance = sim.Zones(zones, distances)
		if o.Labels {
			so.Zone = func(node int) string { return fmt.Sprint("zone-", zones[node]) }
		}
	}
	if o.Events != nil {
		r.log = newEventLog(o.Events)
		so.OnEvent = func(e sim.Event) {
			r.log.write(newEventLine(e))
			r.rec.record(e)
		}
	}
	r.s = sim.New(so)
	r.origins = r.rand.Perm(o.Nodes)[:min(o.Updates, o.Nodes)]
	return r
}

// run executes the trial, and adds its measurements to the tally.
func (t *trial) run() error {
	which := fmt.Sprintf("seed %d", t.s.Seed())
	if t.skew != 0 {
		t.s.SetClock(t.origins[0], t.skew, 0)
		which += fmt.Sprintf(", the clock of n%d is off by %v", t.origins[0], t.skew)
	}
	if t.log != nil {
		t.log.begin(0, "network", which)
	}
	steps := []func(){t.cold}
	if t.Placed {
		steps[0] = t.place
	}
	if !t.Cold {
		if !t.Placed {
			steps = append(steps, t.settle)
		}
		switch {
		case t.Kill > 0:
			steps = append(steps, t.warmUp, t.kill)
		case t.Churn > 0:
			steps = append(steps, t.warmUp, t.churn)
		case t.Partition > 0:
			steps = append(steps, t.warmUp, t.partition)
		case t.skew != 0:
			steps = append(steps, t.clocks)
		case t.Rate > 0:
			steps = append(steps, t.load)
		case t.Join > 0:
			steps = append(steps, t.join)
		case t.Sponsor != "":
			steps = append(steps, t.sponsor)
		default:
			steps = append(steps, t.warmUp, t.measureUndisturbed)
		}
	}
	for _, step := range steps {
		step()
		if t.err() != nil {
			return t.err()
		}
	}
	g := t.graph()
	t.res.DegreeMax = max(t.res.DegreeMax, g.degree())
	t.res.CutVertices = max(t.res.CutVertices, g.cutVertices())
	t.res.Events += t.s.Stats().Steps
	t.trace = t.trace*31 + t.s.Trace()
	if t.Done != nil {
		t.Done(t.s)
	}
	if t.log != nil {
		return errors.Join(t.s.Err(), t.log.close())
	}
	return t.s.Err()
}

// fail records err unless an error is already recorded. It does not stop the current phase.
func (t *trial) fail(err error) { t.failed = cmp.Or(t.failed, err) }

func (t *trial) err() error { return cmp.Or(t.failed, t.s.Err()) }

func (t *trial) beginPhase(name string) {
	if t.Progress != nil {
		t.Progress(t.n, name)
	}
	if t.log != nil {
		t.log.begin(t.s.Now(), "phase", name)
	}
}

func (t *trial) span(n float64) time.Duration { return time.Duration(n * float64(t.Latency)) }

func (t *trial) graph() graph { return newGraph(t.s.Len(), t.s.Running, t.s.Links) }

// cold starts all nodes at random times within the first Options.Latency, and waits until they all know each other.
func (t *trial) cold() {
	t.beginPhase("cold start")
	for i := range t.Nodes {
		t.s.After(time.Duration(t.rand.Int64N(int64(t.Latency)+1)), func() { t.s.Start(i) })
	}
	if t.Cold {
		t.startLosses()
	}
	if t.Cold && t.Kill > 0 {
		dead := t.rand.Perm(t.Nodes)[:t.Kill]
		for _, i := range dead {
			t.rec.willCrash[i] = true
		}
		t.s.RunFor(t.span(6))
		for _, i := range dead {
			t.killNode(i)
		}
	}
	// Counting entries is a cheap first test. If nodes have crashed, their descriptors inflate the count, so the
	// survivors are also checked individually.
	know := func() bool {
		for i := range t.Nodes {
			if !t.rec.willCrash[i] && t.s.Count(i) < t.Nodes-t.Kill {
				return false
			}
		}
		if t.Kill == 0 || !t.Cold {
			return t.s.Converged()
		}
		return t.survivorsKnowEachOther()
	}
	if err := t.s.RunUntil(know, time.Minute); err != nil {
		t.fail(fmt.Errorf("measure: waiting for all nodes to discover each other: %w", err))
		return
	}
	t.res.ColdTime = max(t.res.ColdTime, latencies(t.s.Now(), t.Latency))
	nodes := t.Nodes
	if t.Cold {
		nodes -= t.Kill
	}
	t.tally.cold.add(float64(t.rec.coldCopies), float64(nodes*(nodes-1)))
	t.coldFrames.add(float64(cmp.Or(t.rec.connected, t.rec.frames)), float64(t.Nodes))
}

func (t *trial) place() {
	t.beginPhase("place")
	t.s.Place()
}

// survivorsKnowEachOther reports whether every node that survives the cold start has the descriptor of every other
// survivor.
func (t *trial) survivorsKnowEachOther() bool {
	for i := range t.Nodes {
		for j := range t.Nodes {
			if !t.rec.willCrash[i] && !t.rec.willCrash[j] {
				if _, ok := t.s.Get(i, descriptorKey+strconv.Itoa(j+1)); !ok {
					return false
				}
			}
		}
	}
	return true
}

func (t *trial) killNode(node int) {
	if t.Silent {
		t.s.Silence(node)
	} else {
		t.s.Crash(node)
	}
}

// settle lets the cluster stabilize for a minute and measures the idle traffic during the last 30 seconds.
func (t *trial) settle() {
	t.beginPhase("settle")
	const half = 30 * time.Second
	t.s.RunFor(half)
	t.beginPhase("idle")
	before := t.s.Stats()
	t.s.RunFor(half)
	after := t.s.Stats()
	t.res.DegreeMax = max(t.res.DegreeMax, t.graph().degree())
	ends := 0
	for i := range t.Nodes {
		ends += len(t.s.Links(i))
	}
	t.idle.add(float64(after.Bytes-before.Bytes+frameCost*(after.Frames-before.Frames)), float64(ends)*half.Seconds())
}
