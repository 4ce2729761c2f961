package sim_test

import (
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/sim"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/sim/tracehash"
	"github.com/grapevine-go/grapevine/internal/testutil/race"
	"github.com/grapevine-go/grapevine/resolver"
)

const begin = 10 * time.Millisecond // when the first node starts

// incarnation records the steps of one core, from start to stop, under the production driver.
type incarnation struct {
	cfg      core.Config
	commands []core.Command
	steps    []stepOf
}

// stepOf is one step of a core.
type stepOf struct {
	hash uint64
	text string
	more bool // Input.More
}

type incarnationKey struct{ node, run int }

func noteStep(now core.Now, in *core.Input, out *core.Outputs) stepOf {
	plain := *in
	plain.Others = 0 // the resolver of a Swarm does not report it
	return stepOf{
		more: in.More,
		hash: tracehash.Step(0, 0, 0, now, &plain, nil, out),
		text: fmt.Sprintf("%v: input %d, link %d: %d sends, %d dials, %d closes, %d changes, next %v",
			time.Duration(now.Mono), in.Kind, in.Link, len(out.Sends), len(out.Dials), len(out.Closes), len(out.Changes), time.Duration(out.Next)),
	}
}

// script describes the writes and faults that happen in both environments.
type script struct {
	nodes  int
	seed   uint64
	span   time.Duration
	faults fault.Schedule
}

func (s script) model() simnet.Options {
	return simnet.Options{Seed: s.seed, Batch: time.Millisecond, Latency: 10 * time.Millisecond, Jitter: 0.1, DialTimeout: time.Second}
}

func (s script) startOf(node int) time.Duration { return begin + time.Duration(node)*time.Millisecond }

// writes calls f for each write, with its time, node and key.
func (s script) writes(f func(at time.Duration, node int, key string)) {
	for i := range 40 {
		f(500*time.Millisecond+time.Duration(i)*s.span/50, i*7%s.nodes, fmt.Sprint("k", i%10))
	}
}

// produce runs the script with gossip.Gossip and all its goroutines, in simulated hosts.
func produce(t *testing.T, s script) map[incarnationKey]*incarnation {
	incarnations := map[incarnationKey]*incarnation{}
	synctest.Test(t, func(t *testing.T) {
		p := &production{t: t, nodes: make([]*gossip.Gossip, s.nodes)}
		net := s.model()
		net.Hosts = s.nodes
		p.w = simhost.New(simhost.Options{
			Net: net, MaxFrame: 4 << 20, MaxSteps: 1 << 30, OrderedTimers: true,
			Seeds: func() []int { return []int{0, 1, 2} },
			OnCore: func(host, run int, cfg core.Config) {
				incarnations[incarnationKey{host, run}] = &incarnation{cfg: cfg}
			},
			OnStep: func(host, run int, now core.Now, in *core.Input, out *core.Outputs) {
				l := incarnations[incarnationKey{host, run}]
				if in.Command != nil {
					l.commands = append(l.commands, *in.Command)
				}
				l.steps = append(l.steps, noteStep(now, in, out))
			},
		})
		err := p.w.Run(func() {
			for i := range s.nodes {
				p.w.Sleep(s.startOf(i) - p.w.Now())
				p.Start(i)
			}
			for _, f := range s.faults {
				p.w.Schedule(f, p)
			}
			s.writes(func(at time.Duration, node int, key string) {
				p.w.After(at-p.w.Now(), func() {
					if p.w.Host(node).Run() != nil {
						if err := p.nodes[node].AddInfo(key, fmt.Append(nil, at), 0); err != nil {
							t.Error(err)
						}
					}
				})
			})
			p.w.Sleep(s.span - p.w.Now())
		})
		if err != nil {
			t.Error(err)
		}
		if hung, body := p.w.Abandon(10 * time.Second); len(hung) > 0 || body {
			t.Errorf("still running: %v, %v", hung, body)
		}
	})
	return incarnations
}

// production runs real gossip nodes, as an application would.
type production struct {
	t     *testing.T
	w     *simhost.World
	nodes []*gossip.Gossip
}

func (p *production) Start(i int) {
	p.w.Host(i).Start(func(r *simhost.Run) error {
		g, err := gossip.New(gossip.Config{
			ClusterID: "test", NodeID: gossip.NodeID(i + 1), Transport: r.Transport(), Clock: r.Clock(), Store: r.Store(),
			Resolvers: []resolver.Resolver{r.Resolver()}, Seed: uint64(1000*i + r.Number()),
			KeepInfos: []string{"-"},                           // the engine cannot replay the records that a core has restored
			Limits:    gossip.Limits{Bytes: core.DefaultBytes}, // the default of a real node depends on the platform
		})
		if err != nil {
			p.t.Error(err)
			return err
		}
		p.nodes[i] = g
		return g.Run(r.Context())
	})
}

func (p *production) Crash(host int, k fault.Kind) {
	if r := p.w.Host(host).Run(); r != nil {
		r.Crash(simhost.IsSilent(k))
	}
}

// simulate runs the script with the engine alone, and compares each step of each core with
// production.
func simulate(t *testing.T, s script, incarnations map[incarnationKey]*incarnation) {
	model := s.model()
	var network *sim.Swarm
	runs := make([]int, s.nodes)
	total, batched := 0, 0
	network = sim.NewWith(sim.Options{
		Nodes: s.nodes, Seed: s.seed, Latency: model.Latency, Jitter: model.Jitter, DialTimeout: model.DialTimeout, Batch: model.Batch,
	}, func(cfg core.Config) sim.Machine {
		node := int(cfg.Node) - 1
		runs[node]++
		l := incarnations[incarnationKey{node, runs[node]}]
		if l == nil {
			t.Fatalf("production has no run %d of n%d", runs[node], node)
		}
		return &twin{Core: core.New(l.cfg), incarnation: l, step: func(k int, got stepOf) {
			total++
			if got.more {
				batched++
			}
			if k >= len(l.steps) || l.steps[k] != got {
				want := "nothing"
				if k < len(l.steps) {
					want = l.steps[k].text
				}
				before := ""
				for i := max(k-3, 0); i < k && i < len(l.steps); i++ {
					before += "\n  both: " + l.steps[i].text
				}
				t.Fatalf("n%d, run %d, step %d:%s\n  engine:     %s\n  production: %s", node, runs[node], k+1, before, got.text, want)
			}
		}}
	})
	for i := range s.nodes {
		network.After(s.startOf(i), func() { network.Start(i) })
	}
	s.writes(func(at time.Duration, node int, key string) {
		network.After(at, func() {
			if network.Running(node) {
				if err := network.Add(node, key, fmt.Append(nil, at), 0); err != nil {
					t.Error(err)
				}
			}
		})
	})
	for _, f := range s.faults {
		network.After(f.At, func() {
			switch f.Kind {
			case fault.Partition:
				network.Partition(f.Nodes)
			case fault.Crash:
				for _, n := range f.Nodes {
					network.Crash(n)
				}
			}
		})
		network.After(f.End(), func() {
			switch f.Kind {
			case fault.Partition:
				network.Heal()
			case fault.Crash:
				network.Start(f.Nodes...)
			}
		})
	}
	network.RunFor(s.span)
	if err := network.Err(); err != nil {
		t.Fatal(err)
	}
	for key := range incarnations {
		if key.run > runs[key.node] {
			t.Errorf("the engine has no run %d of n%d", key.run, key.node)
		}
	}
	if batched == 0 {
		t.Error("no input was batched")
	}
	t.Logf("%d nodes: %d equal steps, %d of them inside a batch", s.nodes, total, batched)
}

// twin is a core that receives the same commands as the core in production.
type twin struct {
	*core.Core
	incarnation *incarnation
	n           int
	commands    int
	step        func(k int, got stepOf)
}

func (w *twin) Step(now core.Now, in core.Input) *core.Outputs {
	number := uint64(0)
	if in.Command != nil && w.commands < len(w.incarnation.commands) {
		c := w.incarnation.commands[w.commands]
		w.commands++
		number = in.Command.N
		in.Command = &c
	}
	now.Mono = max(now.Mono, 1)
	out := w.Core.Step(now, in)
	w.step(w.n, noteStep(now, &in, out))
	w.n++
	for i := range out.Replies {
		out.Replies[i].N = number
	}
	return out
}

// TestProductionAddsNothing checks that each core takes the same steps under the engine and under
// gossip.Gossip with all its goroutines, through a partition and crashes.
func TestProductionAddsNothing(t *testing.T) {
	sizes := unlessShort([]int{5, 50}, []int{5, 12})
	switch {
	case os.Getenv("GRAPEVINE_FULL") == "1" && !race.Enabled:
		sizes = []int{5, 50, 200}
	case race.Enabled:
		sizes = []int{5, 20}
	}
	for _, nodes := range sizes {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			half := make([]int, nodes/2)
			for i := range half {
				half[i] = i
			}
			s := script{nodes: nodes, seed: 7, span: 12 * time.Second, faults: fault.Schedule{
				{Kind: fault.Partition, At: 2 * time.Second, For: 4 * time.Second, Nodes: half},
				{Kind: fault.Crash, At: 7 * time.Second, For: time.Second, Nodes: []int{1}},
				{Kind: fault.Crash, At: 8500 * time.Millisecond, For: time.Second, Nodes: []int{nodes - 1, 0}},
			}}
			simulate(t, s, produce(t, s))
		})
	}
}
