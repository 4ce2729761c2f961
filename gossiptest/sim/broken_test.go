package sim_test

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/check"
	"github.com/grapevine-go/grapevine/internal/sim/search"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// broken wraps a core and makes it misbehave. Each field that is set injects one bug.
type broken struct {
	*core.Core
	node    uint64
	in      func(now *core.Now, in *core.Input) // changes inputs
	out     func(out *core.Outputs)             // changes outputs
	origins func(*core.OriginInfo)              // changes the reported origins
	backlog int
	dialed  int // number of additional links that it reports
	life    uint64
}

func (b *broken) Step(now core.Now, in core.Input) *core.Outputs {
	if b.in != nil {
		b.in(&now, &in)
	}
	out := b.Core.Step(now, in)
	if b.out != nil {
		b.out(out)
	}
	return out
}

func (b *broken) Origins(yield func(core.OriginInfo) bool) {
	b.Core.Origins(func(o core.OriginInfo) bool {
		if b.origins != nil {
			b.origins(&o)
		}
		return yield(o)
	})
}

func (b *broken) Backlog(id core.LinkID) int { return max(b.backlog, b.Core.Backlog(id)) }

func (b *broken) Links() []core.LinkInfo {
	extra := core.LinkInfo{Node: b.node, Dialed: true, Admitted: true}
	return append(b.Core.Links(), slices.Repeat([]core.LinkInfo{extra}, b.dialed)...)
}

func (b *broken) Incarnation() uint64 {
	if b.life != 0 {
		return b.life
	}
	return b.Core.Incarnation()
}

// garble corrupts the value of an entry.
func garble(in *wire.Info) {
	in.Body = wire.Body{Node: in.Node, Seq: in.Seq, Stamp: in.Stamp, TTL: in.TTL, Keep: in.Keep, State: in.State, Again: in.Again, Tag: in.Tag}.With(in.Key(), "?")
}

// infos returns a mutation that applies f to each entry received from another writer.
func infos(f func(*wire.Info)) func(*broken) {
	return func(b *broken) {
		b.in = func(_ *core.Now, in *core.Input) {
			if in.Frame == nil {
				return
			}
			for i := range in.Frame.Infos {
				if x := &in.Frame.Infos[i]; x.Node != b.node {
					f(x)
				}
			}
		}
	}
}

// plain is a schedule with enough writes and faults to expose each broken core.
const plain = `
seed 1
nodes 8
for 40s
write at 2s node 5 key a ttl 0s
write at 3s node 5 key a ttl 0s
write at 4s node 6 key short ttl 3s
write at 6s node 4 key a ttl 0s
wipe at 8s for 1s nodes 3
write at 12s node 0 key own ttl 0s
crash at 25s for 1s nodes 0
write at 27s node 6 key late ttl 3s
write at 30s node 5 key a ttl 0s
`

// TestBrokenCoreWithDatagrams checks that coverage is checked only at the end if datagrams are
// lost.
func TestBrokenCoreWithDatagrams(t *testing.T) {
	for _, until := range []time.Duration{20 * time.Second, time.Hour} {
		s, err := search.Parse(plain + "datagrams at 1s for 1s amount 0\n")
		if err != nil {
			t.Fatal(err)
		}
		var network *sim.Swarm
		network = sim.NewWith(s.Options(), func(c core.Config) sim.Machine {
			b := &broken{Core: core.New(c), node: c.Node}
			infos(func(in *wire.Info) {
				if in.Key() == "a" && network.Now() < until {
					garble(in)
				}
			})(b)
			return b
		})
		_, err = search.RunOn(network, s)
		var v *check.Violation
		if last := until > s.For; last != (errors.As(err, &v) && v.At > s.For) || !last && err != nil {
			t.Errorf("values changed until %v: the run ended with %v", until, err)
		}
	}
}

// outage is the schedule plain with an added crash of all nodes.
var outage = strings.Replace(plain, "for 1s nodes 0\n", "for 1s nodes 0,1,2,3,4,5,6,7\n", 1)

// TestBrokenCoreAndAllCrash checks that losing a withheld entry is not a violation if ideal flooding would also
// have lost it.
func TestBrokenCoreAndAllCrash(t *testing.T) {
	s, err := search.Parse(outage)
	if err != nil {
		t.Fatal(err)
	}
	network := sim.NewWith(s.Options(), func(c core.Config) sim.Machine {
		b := &broken{Core: core.New(c), node: c.Node}
		deafToKeyOwn(b)
		return b
	})
	if _, err := search.RunOn(network, s); err != nil {
		t.Error(err)
	}
}

// TestBrokenRestore checks that the checker detects cores that mishandle persisted entries.
func TestBrokenRestore(t *testing.T) {
	older := wire.Stamp{Wall: 1}
	tests := []struct {
		name string
		rule check.Rule // the rule that must be violated, or 0 for none
		text string     // expected substring of the violation
		down string     // duration of the outage; empty means one second
		cfg  func(*core.Config)
		core func(*broken)
	}{
		{name: "a correct core"},
		{name: "nothing is restored", rule: check.Restored, text: "on disk, and has no entry for the key",
			cfg: func(c *core.Config) { c.Stored = nil }},
		{name: "a write loses to what was on disk", rule: check.Order, text: `replaced "n4 at 6s" as "a"`,
			core: func(b *broken) {
				b.out = func(out *core.Outputs) {
					for i := range out.Changes {
						r := out.Changes[i].Record
						if r.Key() == "a" && r.Value() == "n5 at 30s" && r.Node == b.node {
							body := r.Body()
							body.Stamp = older
							out.Changes[i].Record = r.WithBody(body)
						}
					}
				}
			}},
		{name: "a restored info lives too long", rule: check.Lifetime, text: `"n1 at 15s" as "brief"`, down: "10s",
			cfg: func(c *core.Config) {
				for _, r := range c.Stored {
					r.Born = int64(35 * time.Second)
				}
			}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			schedule := strings.Replace(outage, "for 1s nodes 0", "for "+cmp.Or(tt.down, "1s")+" nodes 0", 1)
			s, err := search.Parse(schedule + "keepinfos true\nwrite at 15s node 1 key brief ttl 10.5s\n")
			if err != nil {
				t.Fatal(err)
			}
			network := sim.NewWith(s.Options(), func(c core.Config) sim.Machine {
				if tt.cfg != nil {
					tt.cfg(&c)
				}
				b := &broken{Core: core.New(c), node: c.Node}
				if tt.core != nil {
					tt.core(b)
				}
				return b
			})
			_, err = search.RunOn(network, s)
			v, ok := errors.AsType[*check.Violation](err)
			if tt.rule == 0 && err != nil || tt.rule != 0 && (!ok || v.Rule != tt.rule || !strings.Contains(v.Text, tt.text)) {
				t.Errorf("the run ended with %v, want a violation of %v that says %q", err, tt.rule, tt.text)
			}
		})
	}
}

// deafToKeyOwn makes all nodes ignore key "own", which node 1 writes.
func deafToKeyOwn(b *broken) {
	b.in = func(_ *core.Now, in *core.Input) {
		if in.Frame == nil || b.node == 1 {
			return
		}
		f := in.Frame
		f.Infos = slices.DeleteFunc(f.Infos, func(i wire.Info) bool { return i.Key() == "own" })
		f.Ranges = slices.DeleteFunc(f.Ranges, func(r wire.Range) bool { return r.NodeID == 1 && r.To > 1 })
	}
}

// unpruned makes all nodes ignore prunes.
func unpruned(b *broken) {
	b.in = func(_ *core.Now, in *core.Input) {
		if in.Frame != nil {
			in.Frame.Prunes = nil
		}
	}
}

// TestBrokenCores violates the rules of package check, other than Together and Current, with a faulty core, and checks that
// each violation is detected.
func TestBrokenCores(t *testing.T) {
	// The nodes in each pair use each other as their parent, which forms a cycle if they are
	// linked.
	parents := map[uint64]uint64{2: 3, 3: 2, 4: 5, 5: 4, 6: 7, 7: 6}
	tests := []struct {
		name string
		rule check.Rule // the rule that must be violated, or 0 for none
		core func(b *broken)
		text string // expected substring of the violation

		doubled int // number of nodes with two parents
	}{
		{name: "a correct core", core: func(*broken) {}},
		{name: "another value", rule: check.Merge, core: infos(garble), text: "no node wrote"},
		{name: "another stamp", rule: check.Merge, core: infos(func(in *wire.Info) { in.Stamp.Wall++ }), text: "no node wrote"},
		{name: "infos left out", rule: check.Coverage, text: "claims to have", core: func(b *broken) {
			b.in = func(_ *core.Now, in *core.Input) {
				if in.Frame != nil && b.node == 3 {
					in.Frame.Infos = nil
				}
			}
		}},
		{name: "an older write wins", rule: check.Order, text: "with the older", core: func(b *broken) {
			var seen []*core.Record
			b.out = func(out *core.Outputs) {
				for i := range out.Changes {
					if c := &out.Changes[i]; c.Record.Key() == "a" {
						if seen = append(seen, c.Record); len(seen) == 3 {
							c.Record = seen[0]
						}
					}
				}
			}
		}},
		{name: "age too low", rule: check.Lifetime, core: infos(func(in *wire.Info) { in.Age = -int64(time.Hour) }), text: `received "n6 at 4s"`},
		{name: "age too low at one node", rule: check.Lifetime, text: `n1 has "n6 at 27s"`, core: func(b *broken) {
			infos(func(in *wire.Info) {
				if in.Key() == "late" && b.node == 2 {
					in.Age = -int64(time.Hour)
				}
			})(b)
		}},
		{name: "age too high", rule: check.Lifetime, core: infos(func(in *wire.Info) { in.Age = in.TTL / 2 }), text: "expired at"},
		{name: "a node that ignores frames", rule: check.Equal, text: "claim different writes", core: func(b *broken) {
			b.in = func(_ *core.Now, in *core.Input) {
				if in.Frame != nil && b.node == 7 {
					f := in.Frame
					f.Infos, f.Ranges, f.Adverts, f.Standins, f.Marks = nil, nil, nil, nil, nil
				}
			}
		}},
		{name: "a correct core with two parents", doubled: 5, core: func(*broken) {}},
		{name: "no prunes", rule: check.Copies, text: "copies reached", core: unpruned},
		{name: "no prunes, two parents", rule: check.Copies, text: "copies reached", doubled: 8, core: unpruned},
		{name: "two parents where one is allowed", rule: check.Copies, text: "n6 has 2 parents in the tree of n0, want at most 1", doubled: 6, core: func(b *broken) {
			b.origins = func(o *core.OriginInfo) {
				if b.node == 7 && o.Node != 7 {
					o.Second = o.Parent
				}
			}
		}},
		{name: "parents form a cycle", rule: check.Trees, text: "form a cycle", core: func(b *broken) {
			b.origins = func(o *core.OriginInfo) {
				for _, l := range b.Links() {
					if l.Node == parents[b.node] && o.Node == 1 {
						o.Parent = l.Link
					}
				}
			}
		}},
		{name: "too many links", rule: check.Bounds, text: "dialed and", core: func(b *broken) {
			b.Core = core.New(core.Config{
				ClusterID: "sim", Node: b.node, Addr: wire.Addr{Network: "sim", Address: "n" + string('0'+rune(b.node-1))},
				Instance: b.node, MaxPeers: 100, Resolvers: 1,
				Limits: core.Limits{Infos: 1000, Origins: 1000, Frame: 1 << 20},
				Timers: core.Timers{Ping: 1e9, Advert: 2e7, Graft: 1e7, Pace: 1e7, Resolve: 1e9, TombstoneTTL: 1e14, MaxSkew: 5e8},
			})
		}},
		{name: "surplus links stay", rule: check.Bounds, text: "want at most 5 in a cluster of 8", core: func(b *broken) { b.dialed = 5 }},
		{name: "queue too long", rule: check.Bounds, text: "queued on a link", core: func(b *broken) { b.backlog = 1000 }},
		{name: "an incarnation twice", rule: check.Incarnations, text: "as write 1", core: func(b *broken) {
			b.in = func(now *core.Now, in *core.Input) {
				now.Wall = 1
				if in.Kind == core.InStart {
					in.Incarnation = 7
				}
			}
		}},
		{name: "an old incarnation", rule: check.Incarnations, text: "already knows incarnation", core: func(b *broken) {
			if b.node == 4 {
				b.life = 1
			}
		}},
		{name: "a write ignored by all", rule: check.Survival, text: `is missing "n0 at 12s"`, core: deafToKeyOwn},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s, err := search.Parse(plain)
			if err != nil {
				t.Fatal(err)
			}
			s.Doubled = tt.doubled
			opts := s.Options()
			if tt.name == "too many links" {
				opts.MaxPeers = 2
			}
			network := sim.NewWith(opts, func(c core.Config) sim.Machine {
				if tt.name == "an incarnation twice" {
					c.Instance = c.Node // by default, the instance and thus the incarnation differ after a restart
				}
				b := &broken{Core: core.New(c), node: c.Node}
				tt.core(b)
				return b
			})
			_, err = search.RunOn(network, s)
			if tt.rule == 0 {
				if err != nil {
					t.Error(err)
				}
				return
			}
			if v, ok := errors.AsType[*check.Violation](err); !ok || v.Rule != tt.rule || !strings.Contains(v.Text, tt.text) {
				t.Errorf("the run ended with %v, want a violation of %v that says %q", err, tt.rule, tt.text)
			}
		})
	}
}

// TestBrokenCorePlaced checks that violations are also detected in placed clusters.
func TestBrokenCorePlaced(t *testing.T) {
	s := sim.NewWith(sim.Options{Nodes: 8, Seed: 1}, func(c core.Config) sim.Machine {
		b := &broken{Core: core.New(c), node: c.Node}
		if c.Node == 3 {
			b.origins = func(o *core.OriginInfo) {
				if o.Node == 6 {
					o.Covered++
				}
			}
		}
		return b
	})
	c := check.Watch(s)
	s.Place()
	s.RunFor(time.Second)
	if err := s.Add(1, "k", nil, 0); err != nil {
		t.Fatal(err)
	}
	s.RunFor(time.Second)
	var v *check.Violation
	if err := c.Quiet(); !errors.As(err, &v) || v.Rule != check.Coverage || !strings.Contains(v.Text, "n2 claims to have 2 writes of n5") {
		t.Errorf("a node that claims too much: %v", err)
	}
}
