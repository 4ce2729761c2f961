package search

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// Parameters of the schedules that Generate returns.
const (
	nodes   = 20
	writes  = 100
	keys    = 30
	running = time.Minute
	margin  = 2 * time.Second // no fault starts this close to the beginning or the end
)

// Generate returns a random schedule determined by seed. It runs 20 nodes for a minute, with 100 writes and at
// least 8 overlapping faults of at least 4 kinds. A third of the keys have several writers. Schedules with odd
// seeds never drop frames permanently, so the checker applies stricter rules to them. In an eighth of
// the schedules, all nodes have two parents per broadcast tree. In another eighth, only some nodes do.
func Generate(seed uint64) Schedule {
	g := generator{rand.New(rand.NewPCG(seed, 0x736561726368)), nodes}
	s := Schedule{Seed: seed, Nodes: nodes, For: running}
	if g.IntN(2) == 0 {
		s.Sentinel = 10 * time.Second
	}
	s.Faults = g.faults(seed%2 == 0)
	s.Writes = g.writes(s.Faults)
	switch g.IntN(8) {
	case 0:
		s.Doubled = nodes
	case 1:
		s.Doubled = 1 + g.IntN(nodes-1)
	}
	return s
}

// generator generates random faults and writes for a given number of nodes.
type generator struct {
	*rand.Rand
	nodes int
}

// between returns a random duration in [a, b], truncated to milliseconds.
func (g generator) between(a, b time.Duration) time.Duration {
	return (a + time.Duration(g.Int64N(int64(b-a)+1))).Truncate(time.Millisecond)
}

func (g generator) randomNodes(n int) []int {
	some := g.Perm(g.nodes)[:min(n, g.nodes)]
	slices.Sort(some)
	return some
}

func (g generator) faults(datagrams bool) fault.Schedule {
	var order []fault.Kind
	for _, k := range g.Perm(len(kinds)) {
		if kind := kinds[k]; kind != fault.Datagrams || datagrams {
			order = append(order, kind)
		}
	}
	if order[0] == fault.Restart { // a restart has no duration, so the second fault could not overlap it
		order[0], order[1] = order[1], order[0]
	}
	var faults fault.Schedule
	at := g.between(margin, 10*time.Second)
	for i := range 8 + g.IntN(6) {
		kind := order[i%len(order)]
		if i >= 4 {
			kind = order[g.IntN(len(order))]
		}
		f := g.fault(kind)
		f.At = at + time.Duration(i)*time.Microsecond // a unique time, so that no node starts twice at one instant
		faults = append(faults, f)
		// Start the next fault while at least one earlier fault is still active.
		end := at
		for _, f := range faults {
			end = max(end, (f.At + f.For).Truncate(time.Millisecond))
		}
		at = g.between(at, min(end-time.Millisecond, at+8*time.Second, running-margin))
	}
	return faults
}

func (g generator) fault(k fault.Kind) fault.Fault {
	f := fault.Fault{Kind: k, For: g.between(time.Second, 15*time.Second)}
	switch k {
	case fault.Partition:
		f.Nodes = g.randomNodes(1 + g.IntN(g.nodes/2))
	case fault.OneWay:
		some := g.Perm(g.nodes)
		n, m := 1+g.IntN(g.nodes/2), 1+g.IntN(g.nodes/2)
		f.Nodes, f.To = some[:n], some[n:n+m]
		slices.Sort(f.Nodes)
		slices.Sort(f.To)
	case fault.Crash, fault.Wipe, fault.Silence:
		f.Nodes = g.randomNodes(1 + g.IntN(6))
	case fault.Restart:
		f.Nodes, f.For = g.randomNodes(1+g.IntN(6)), 0
	case fault.Loss:
		f.Amount = float64(1+g.IntN(20)) / 100
	case fault.Datagrams:
		f.Amount = float64(1+g.IntN(20)) / 100
	case fault.Slow:
		f.Nodes, f.Amount = g.randomNodes(1+g.IntN(6)), float64(2+g.IntN(9))
	case fault.Clock:
		f.Nodes, f.Amount = g.randomNodes(1), float64(2-4*g.IntN(2))
	}
	return f
}

func (g generator) writes(faults fault.Schedule) []Write {
	writers := make([][]int, keys)
	for i := range writers {
		n := 1
		if i%3 == 0 {
			n = 2 + g.IntN(3)
		}
		writers[i] = g.randomNodes(n)
	}
	all := make([]Write, 0, writes)
	for i := range writes {
		key := i % keys // each key is written at least twice
		w := Write{Node: writers[key][i/keys%len(writers[key])], At: g.between(margin, running-margin)}
		switch g.IntN(5) {
		case 0: // write just before a fault starts
			w.At = faults[g.IntN(len(faults))].At - g.between(0, 100*time.Millisecond)
		case 1, 2: // write while another write to the same key is still propagating
			if i >= 2*keys {
				last := &all[g.IntN(i)]
				key = number(last.Key)
				w.Node, w.At = writers[key][g.IntN(len(writers[key]))], last.At+g.between(0, 60*time.Millisecond)
			}
		}
		w.Key = fmt.Sprint("k", key)
		switch g.IntN(10) {
		case 0, 1:
			w.Delete = true
		case 2, 3, 4, 5:
			w.TTL = g.between(100*time.Millisecond, 20*time.Second)
		case 6:
			w.TTL = time.Hour
		case 7:
			w.Age = g.between(0, 30*time.Second)
			if g.IntN(2) == 0 {
				w.TTL = w.Age + g.between(100*time.Millisecond, 20*time.Second)
			}
		}
		all = append(all, w)
	}
	slices.SortStableFunc(all, func(a, b Write) int { return cmp.Compare(a.At, b.At) })
	return all
}

func number(key string) (n int) {
	fmt.Sscanf(key, "k%d", &n)
	return n
}

// Draw returns the schedule that [Seeds] runs for a seed. On average, 11 of 16 seeds yield a schedule from
// [Generate]. One in 16 yields such a schedule with all nodes also writing continuously, one in 16 yields a
// schedule from [Handover], and three in 16 yield one from [Congestion].
//
// In a quarter of the schedules, some nodes are dial-only. In half of those, only the three seeds are not.
// Independently, in a third of the schedules, the nodes have labels of two to five zones. In a quarter of those, some
// nodes have no label.
func Draw(seed uint64) Schedule {
	g := generator{rand.New(rand.NewPCG(seed, 0x64726177)), nodes}
	s := g.schedule(seed)
	if most := s.Nodes - 3; most > 0 {
		switch g.IntN(8) {
		case 0:
			s.DialOnly = most
		case 1:
			s.DialOnly = 1 + g.IntN(most)
		}
	}
	if g.IntN(3) == 0 {
		s.Zones = 2 + g.IntN(4)
		if g.IntN(4) == 0 {
			s.Unlabeled = g.IntN(s.Nodes)
		}
	}
	return s
}

// schedule chooses the kind of schedule for Draw, and returns the one for the given seed.
func (g generator) schedule(seed uint64) Schedule {
	switch g.IntN(16) {
	case 0:
		return Handover(seed)
	case 1:
		s := Generate(seed)
		s.Busy = g.between(500*time.Millisecond, 2*time.Second)
		return s
	case 2, 3, 4:
		return Congestion(seed)
	}
	return Generate(seed)
}

// Handover returns a random schedule in which a node crashes during state transfer. Three to five nodes write
// continuously. Node 0 accumulates more entries than fit in a few frames, and then crashes while the other nodes
// are joining and catching up from it. The survivors must merge the partial states that they received.
func Handover(seed uint64) Schedule {
	g := generator{rand.New(rand.NewPCG(seed, 0x68616e64)), nodes}
	s := Schedule{Seed: seed, Nodes: 3 + g.IntN(3), For: 20 * time.Second, Busy: g.between(100*time.Millisecond, 500*time.Millisecond)}
	const begin, last = time.Second, time.Hour
	n := 300 + g.IntN(200)
	for i := range n {
		s.Writes = append(s.Writes, Write{At: begin + time.Duration(i)*time.Millisecond, Key: fmt.Sprint("k", i), Size: 2000})
	}
	for i := range 1 + g.IntN(n) { // overwriting a key gives it a later sequence number
		s.Writes = append(s.Writes, Write{At: begin + time.Second + time.Duration(i)*time.Millisecond,
			Key: fmt.Sprint("k", i), Size: 200})
	}
	come := begin + 3*time.Second
	for i := 1; i < s.Nodes; i++ {
		s.Faults = append(s.Faults, fault.Fault{Kind: fault.Wipe, For: come + g.between(0, time.Second), Nodes: []int{i}})
	}
	s.Faults = append(s.Faults,
		fault.Fault{Kind: fault.Bandwidth, At: begin, For: last, Nodes: []int{0}, Amount: 200_000},
		fault.Fault{Kind: fault.Crash, At: come + g.between(time.Second, 2*time.Second), For: last, Nodes: []int{0}})
	return s
}

// Outage returns a random schedule with whole-cluster outages. Two to eight nodes that persist their entries run
// for a minute, with writes and faults like those from [Generate]. At least twice, all nodes crash together and
// restart either immediately or within three seconds. Around each outage, one node's clock jumps by up to an hour
// in either direction. Just after restarting, nodes overwrite and delete existing entries.
//
// In one schedule in eight, all nodes write continuously. In another one in eight, there are more entries than a
// node can restore in a single step.
func Outage(seed uint64) Schedule {
	r := rand.New(rand.NewPCG(seed, 0x6f757467))
	g := generator{r, 2 + r.IntN(7)}
	s := Schedule{Seed: seed, Nodes: g.nodes, For: running, KeepInfos: true}
	s.Faults = g.faults(seed%2 == 0)
	s.Writes = g.writes(s.Faults)
	switch g.IntN(8) {
	case 0:
		s.Busy = g.between(100*time.Millisecond, time.Second)
	case 1:
		for i := range 300 + g.IntN(1000) {
			at := margin + time.Duration(i)*time.Millisecond
			s.Writes = append(s.Writes, Write{At: at, Node: g.IntN(g.nodes), Key: fmt.Sprint("m", i)})
		}
	case 2:
		s.Sentinel = 10 * time.Second
	case 3:
		s.Doubled = g.nodes
	}
	for range 2 + g.IntN(4) {
		g.addOutage(&s)
	}
	return s
}

func (g generator) addOutage(s *Schedule) {
	at, longest := g.between(2*margin, running-2*margin), time.Duration(0)
	add := func(f fault.Fault) {
		f.At += time.Duration(100+len(s.Faults)) * time.Microsecond // a unique time, so that no node starts twice at one instant
		s.Faults = append(s.Faults, f)
	}
	add(fault.Fault{
		Kind: fault.Clock, At: g.between(at-margin, at+margin), For: g.between(time.Second, running),
		Nodes: g.randomNodes(1), Amount: float64(g.IntN(7201) - 3600),
	})
	all := g.randomNodes(g.nodes)
	if g.IntN(2) == 0 {
		add(fault.Fault{Kind: fault.Restart, At: at, Nodes: all})
	} else {
		longest = 3 * time.Second
		for _, n := range all {
			add(fault.Fault{Kind: fault.Crash, At: at, For: g.between(time.Millisecond, longest), Nodes: []int{n}})
		}
	}
	for range 10 {
		w := s.Writes[g.IntN(writes)]
		w.At, w.Node = at+g.between(time.Millisecond, longest+200*time.Millisecond), g.IntN(g.nodes)
		s.Writes = append(s.Writes, w)
	}
}
