package sim_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// refuteTime is how long a member has to refute a suspicion, after which it has failed.
const refuteTime = 5 * time.Second

// A suspicionLog follows which members each node suspects.
type suspicionLog struct {
	s     *sim.Swarm
	since map[[2]int]time.Duration // by observer and member, for the suspicions that are not refuted
	ended func(observer, member int, lasted time.Duration)
}

// newSuspicionLog places a cluster, and lets its links become quiet.
func newSuspicionLog(opts sim.Options) *suspicionLog {
	l := &suspicionLog{since: map[[2]int]time.Duration{}, ended: func(int, int, time.Duration) {}}
	opts.OnChange = l.observe
	l.s = sim.New(opts)
	l.s.Place()
	l.s.RunFor(20*time.Second + time.Duration(rand.New(rand.NewPCG(opts.Seed, 1)).Int64N(int64(5*time.Second))))
	return l
}

func (l *suspicionLog) observe(ch sim.Change) {
	kind, rest, _ := strings.Cut(ch.Key, ":")
	if kind != "node" && kind != "suspect" {
		return
	}
	name, _, _ := strings.Cut(rest, ":")
	id, _ := strconv.Atoi(name)
	pair := [2]int{ch.Node, id - 1}
	at, was := l.since[pair]
	e, _ := l.s.Entry(ch.Node, "node:"+name)
	_, is := l.s.Get(ch.Node, "suspect:"+name+":"+strconv.FormatInt(e.Version.Wall, 10))
	switch {
	case is && !was:
		l.since[pair] = ch.At
	case was && !is:
		delete(l.since, pair)
		l.ended(pair[0], pair[1], ch.At-at)
	}
}

// timeToFail silences the given nodes, and returns the time after which all others consider them failed.
func (l *suspicionLog) timeToFail(t *testing.T, victims []int) time.Duration {
	t.Helper()
	began, isVictim := l.s.Now(), map[int]bool{}
	for _, i := range victims {
		isVictim[i] = true
		l.s.Silence(i)
	}
	want := len(victims) * (l.s.Len() - len(victims))
	for {
		l.s.RunFor(time.Second)
		got, latest := 0, time.Duration(0)
		for pair, at := range l.since {
			if !isVictim[pair[0]] && isVictim[pair[1]] {
				got, latest = got+1, max(latest, at)
			}
		}
		if got == want {
			return latest + refuteTime - began
		}
		if l.s.Now()-began > 3*time.Minute {
			t.Fatalf("seed %d: after 3 minutes, the survivors hold %d of %d suspicions", l.s.Seed(), got, want)
		}
	}
}

// skipIfLarge skips a test of 100 nodes in a short run, and one of 1,000 without GRAPEVINE_FULL.
func skipIfLarge(t *testing.T, nodes int) {
	if nodes >= 100 && testing.Short() {
		t.Skip("too slow for a short run")
	}
	if nodes >= 1000 && os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("set GRAPEVINE_FULL=1 to simulate 1,000 nodes")
	}
}

func TestLoneSurvivorDropsTheDead(t *testing.T) {
	for _, tt := range []struct{ nodes, dialOnly int }{{nodes: 8}, {nodes: 40, dialOnly: 10}, {nodes: 200}, {nodes: 1000}} {
		t.Run(fmt.Sprintf("%d nodes", tt.nodes), func(t *testing.T) {
			skipIfLarge(t, tt.nodes)
			opts := quietOptions(tt.nodes, 1, quietOn)
			opts.DialOnly = func(node int) bool { return node >= tt.nodes-tt.dialOnly }
			var victims []int
			for i := 1; i < tt.nodes; i++ {
				victims = append(victims, i)
			}
			got := newSuspicionLog(opts).timeToFail(t, victims)
			t.Log(got)
			if got > 70*time.Second {
				t.Errorf("the last member fails after %v, want at most 70 s", got)
			}
		})
	}
}

// detectionBound is the time that docs/benchmarks.md gives for hosts that vanish together.
func detectionBound(dead int) time.Duration {
	if dead == 1 {
		return 10 * time.Second
	}
	return 13*time.Second + time.Duration(dead)*time.Second/20
}

// Only the two ends of a run of dead members on the ring are watched by a survivor. The dead form one run in every other
// trial, and are scattered in the rest.
func TestNeighborsFailTogether(t *testing.T) {
	for _, tt := range []struct{ nodes, dead int }{{16, 1}, {5, 3}, {16, 3}, {16, 13}, {100, 33}, {100, 90}, {100, 98}, {1000, 333}, {1000, 998}} {
		t.Run(fmt.Sprintf("%d of %d", tt.dead, tt.nodes), func(t *testing.T) {
			skipIfLarge(t, tt.nodes)
			trials := 48 / tt.nodes
			if os.Getenv("GRAPEVINE_FULL") != "" {
				trials = 1600 / tt.nodes
			}
			var times []time.Duration
			for seed := range uint64(max(trials, 1)) {
				l := newSuspicionLog(quietOptions(tt.nodes, seed, quietOn))
				order := l.s.Ring()
				if seed%2 == 1 {
					order = rand.New(rand.NewPCG(seed, 2)).Perm(tt.nodes)
				}
				times = append(times, l.timeToFail(t, order[:tt.dead]))
			}
			slices.Sort(times)
			t.Logf("%d trials: median %v, longest %v", len(times), times[len(times)/2], slices.Max(times))
			if got, want := slices.Max(times), detectionBound(tt.dead); got > want {
				t.Errorf("all survivors know after %v, want at most %v", got, want)
			}
		})
	}
}

// A few nodes are cut off, and come back with suspicions of the others. Those must be refuted long before they count as
// failures. A single node that is back within 45 s must bring only the suspicions of its former peers.
func TestCostOfHealing(t *testing.T) {
	for _, tt := range []struct {
		nodes, cutOff int
		outage        time.Duration
		maxSuspected  int
	}{
		{nodes: 30, cutOff: 1, outage: 45 * time.Second, maxSuspected: 10},
		{nodes: 30, cutOff: 1, outage: 70 * time.Second, maxSuspected: 29},
		{nodes: 1000, cutOff: 1, outage: 70 * time.Second, maxSuspected: 999},
		{nodes: 1000, cutOff: 3, outage: 70 * time.Second, maxSuspected: 997},
	} {
		t.Run(fmt.Sprintf("%d of %d for %v", tt.cutOff, tt.nodes, tt.outage), func(t *testing.T) {
			skipIfLarge(t, tt.nodes)
			l := newSuspicionLog(quietOptions(tt.nodes, 1, quietOn))
			s, ring := l.s, l.s.Ring()
			cutOff := ring[:tt.cutOff]
			s.Partition(cutOff, ring[tt.cutOff:])
			s.RunFor(tt.outage)
			suspected, longest := map[int]bool{}, time.Duration(0)
			l.ended = func(observer, member int, lasted time.Duration) {
				if !slices.Contains(cutOff, observer) && !slices.Contains(cutOff, member) {
					suspected[member], longest = true, max(longest, lasted)
				}
			}
			before := s.Stats().Bytes
			s.Heal()
			s.RunFor(20 * time.Second)
			bytes := (s.Stats().Bytes - before) / tt.nodes
			t.Logf("%d bytes per node; %d healthy members were suspected by others, for at most %v", bytes, len(suspected), longest)
			if len(l.since) > 0 || s.Err() != nil {
				t.Fatalf("%d suspicions are left after 20 s, and the error is %v", len(l.since), s.Err())
			}
			if len(suspected) > tt.maxSuspected || longest > refuteTime/2 || bytes > 600*tt.nodes {
				t.Errorf("want at most %d bytes per node, and %d members suspected for %v", 600*tt.nodes, tt.maxSuspected, refuteTime/2)
			}
		})
	}
}
