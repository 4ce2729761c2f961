package picture

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// director drives the simulation through the scenes of a film.
type director struct {
	film    *Film
	s       *sim.Swarm
	rec     recorder
	onScene func(*sim.Swarm, *Scene)
	writes  int   // Number of writes so far.
	err     error // The first error other than s.Err. Record checks it between scenes.
}

// layout fills in the parts of the film that are the same in all scenes.
func (d *director) layout() {
	f := d.film
	for p := sim.Hello; p <= sim.Bye; p <<= 1 {
		f.Parts = append(f.Parts, p.String())
	}
	f.Left = make([]bool, f.Nodes)
	for _, i := range rand.New(rand.NewPCG(f.Seed, 0x66696c6d)).Perm(f.Nodes)[:f.Nodes/2] {
		f.Left[i] = true
	}
	for _, p := range ringPlaces(d.s, 1) {
		f.Ring = append(f.Ring, place(p))
	}
	for _, p := range twoCircles(d.s, f.Left, 0.44, 0.56) {
		f.Halves = append(f.Halves, place(p))
	}
}

func place(p point) Place {
	round := func(v float64) float64 { return float64(int(v*10_000+10_001)-10_001) / 10_000 }
	return Place{round(p.X), round(p.Y)}
}

// l returns the duration of n one-way link latencies.
func (d *director) l(n float64) time.Duration { return time.Duration(n * float64(d.s.Latency())) }

// begin starts recording a scene. The argument lead is how long before the scene's time 0 the recording starts, and
// begin runs the simulation for that long.
func (d *director) begin(s *Scene, lead time.Duration) {
	s.Zero = (d.s.Now() + lead).Microseconds()
	s.From = -lead.Microseconds()
	d.film.Scenes = append(d.film.Scenes, s)
	d.rec.begin(s)
	d.s.RunFor(lead)
}

// end finishes the current scene at the current simulation time.
func (d *director) end() {
	s := d.rec.scene
	d.rec.end(d.s.Now().Microseconds() - s.Zero)
	slices.SortStableFunc(s.Notes, func(a, b Note) int { return cmp.Compare(a.At, b.At) })
	if d.onScene != nil {
		d.onScene(d.s, s)
	}
}

// note adds a caption at the given time in the current scene.
func (d *director) note(at int, format string, args ...any) {
	d.rec.scene.Notes = append(d.rec.scene.Notes, Note{int64(at), fmt.Sprintf(format, args...)})
}

// write writes an entry on the given node. If a scene is being recorded, the scene shows the spread of the write,
// labeled with name.
func (d *director) write(node int, name string) {
	d.writes++
	key := "update/" + strconv.Itoa(node)
	if err := d.s.Add(node, key, []byte(strconv.Itoa(d.writes)), 0); err != nil {
		d.err = cmp.Or(d.err, err)
		return
	}
	if s := d.rec.scene; s != nil {
		u, _ := d.s.Update(key)
		s.Updates = append(s.Updates, Update{node, d.s.Now().Microseconds() - s.Zero, name, u.N})
		d.note(d.rec.micro(d.s.Now()), "node %d writes %s", node, name)
	}
}

// until runs the simulation until cond is true. It records an error if that takes longer than limit.
func (d *director) until(cond func() bool, limit time.Duration) {
	d.err = cmp.Or(d.err, d.s.RunUntil(cond, limit))
}

// last returns the number of nodes that received the given update in this scene, and the time of the last delivery.
func (d *director) last(update int) (nodes, at int) {
	for _, l := range d.rec.scene.Learned {
		if l[0] == update {
			nodes, at = nodes+1, max(at, l[2])
		}
	}
	return nodes, at
}

// warmUp writes several times on each of the nodes before a scene starts. A node's broadcast tree, the set of links
// along which its writes travel, only forms once the node has written.
func (d *director) warmUp(nodes ...int) {
	for range 8 {
		for _, node := range nodes {
			d.write(node, "")
			d.s.RunFor(d.l(30))
		}
	}
}

// assemble records the scene in which all nodes start and form a cluster.
func (d *director) assemble() {
	d.begin(&Scene{
		Name: "The cluster forms", Play: 20e6,
		About: "All nodes start within one link latency (L). Each has three seeds and dials one of them; a node at capacity redirects it " +
			"to another node. Over these links, every node discovers all the others. The nodes then add ring links and random links.",
	}, 0)
	d.s.StartAll(d.s.Latency())
	all := func() bool { return d.s.Count(d.film.Nodes-1) == d.film.Nodes && d.s.Converged() }
	d.until(all, time.Minute)
	s := d.rec.scene
	d.note(0, "the nodes start")
	known, first := make([]int, d.film.Nodes), true
	for _, l := range s.Learned {
		known[l[1]]++
		if known[l[1]] == d.film.Nodes-1 && first {
			d.note(l[2], "node %d is the first to know all members", l[1])
			first = false
		}
	}
	_, last := d.last(-1)
	d.note(last, "all nodes know all members")
	d.s.RunFor(d.l(20))
	d.end()
	d.s.RunFor(time.Minute)
}

// spread records the scene in which one update spreads along a broadcast tree.
func (d *director) spread() {
	origin := d.s.Ring()[0]
	d.warmUp(origin)
	d.begin(&Scene{
		Name: "An update spreads", Play: 14e6,
		About: "A minute later. The node at the top has written before, so its broadcast tree has formed: each node receives the update once, from its parent. " +
			"Adverts on a few other links tell nodes where to get it if their parent fails.",
	}, d.l(0.5))
	d.write(origin, "an update")
	d.s.RunFor(d.l(9))
	d.hops(0)
	d.end()
}

// hops adds a caption for each hop count, at the time when the last node at that distance received the update.
func (d *director) hops(update int) {
	var count []int
	var last []int
	for _, l := range d.rec.scene.Learned {
		if l[0] != update {
			continue
		}
		for len(count) <= l[3] {
			count, last = append(count, 0), append(last, 0)
		}
		count[l[3]]++
		last[l[3]] = max(last[l[3]], l[2])
	}
	for h, n := range count {
		if n > 0 {
			d.note(last[h], "the update has reached %s at %s", plural(n, "node"), plural(h, "hop"))
		}
	}
}

// crash records the scene in which an interior node of a broadcast tree crashes before it can forward an update.
func (d *director) crash() {
	origin := d.s.Ring()[0]
	children := make([]int, d.film.Nodes)
	t := treeOf(d.s, origin)
	for i, p := range t.parent {
		if p >= 0 && p != origin && i != origin {
			children[p]++
		}
	}
	dies := 0
	for i, n := range children {
		if n > children[dies] {
			dies = i
		}
	}
	if dies == origin { // The tree has no interior node, so crash a leaf.
		dies = d.s.Ring()[1]
	}
	d.begin(&Scene{
		Name: "A node dies", Play: 18e6,
		About: "An interior node of the tree crashes just as the update reaches it. The nodes below it send a graft to a peer that advertised the update. " +
			"That peer sends the missing update and becomes their new parent.",
	}, d.l(0.5))
	d.write(origin, "an update")
	at := d.l(float64(max(t.hops[dies], 1)) - 0.5)
	d.s.RunFor(at)
	d.s.Crash(dies)
	d.note(int(at.Microseconds()), "node %d crashes; it was the parent of %s", dies, plural(children[dies], "node"))
	d.s.RunFor(d.l(16) - at)
	s := d.rec.scene
	grafts := 0
	for _, f := range s.Frames {
		if f[4] > 0 && f[4]&int(sim.Grafts) != 0 {
			grafts++
			if grafts == 1 {
				d.note(f[2], "the first graft: node %d asks node %d", f[0], f[1])
			}
		}
	}
	last := [4]int{}
	for _, l := range s.Learned {
		if l[2] >= last[2] {
			last = l
		}
	}
	d.note(last[2], "node %d is the last survivor to receive the update", last[1])
	d.end()
	d.s.RunFor(time.Second)
	d.s.Restart(dies)
	d.s.RunFor(30 * time.Second)
}

// cut records the scene in which the cluster is partitioned into two halves.
func (d *director) cut() {
	left, right := slices.Index(d.film.Left, true), slices.Index(d.film.Left, false)
	d.warmUp(left, right)
	d.begin(&Scene{
		Name: "A partition", Play: 18e6, Split: true, Cut: [2]int64{0, never},
		About: "The two halves can no longer reach each other. Links between them time out after three seconds, and each half repairs its ring. " +
			"Meanwhile, one node in each half writes an update.",
	}, 500*time.Millisecond)
	var half []int
	for i, is := range d.film.Left {
		if is {
			half = append(half, i)
		}
	}
	d.s.Partition(half)
	d.note(0, "the cluster splits into %d and %d nodes", len(half), d.film.Nodes-len(half))
	d.s.RunFor(time.Second)
	for i, node := range []int{left, right} {
		d.write(node, string(rune('A'+i)))
		d.s.RunFor(500 * time.Millisecond)
	}
	d.s.RunFor(5 * time.Second)
	s := d.rec.scene
	for i, u := range s.Updates {
		n, last := d.last(i)
		d.note(last, "%s in the writer's half have %s", plural(n+1, "node"), u.Name)
	}
	first, end := never, 0
	for _, l := range d.rec.links {
		if at := l[3] - int(s.Zero); d.film.Left[l[0]] != d.film.Left[l[1]] && at >= 0 && l[3] != never {
			first, end = min(first, at), max(end, at)
		}
	}
	if first != never {
		d.note(first, "the first link between the halves times out")
		d.note(end, "the last link between the halves times out")
	}
	d.end()
}

// heal records the scene in which the partition heals.
func (d *director) heal() {
	before := d.film.Scenes[len(d.film.Scenes)-1]
	cut := d.s.Now()
	d.s.RunFor(12*time.Second - d.l(20))
	s := &Scene{
		Name: "The partition heals", Play: 20e6, Split: true, Updates: slices.Clone(before.Updates), Learned: slices.Clone(before.Learned),
		About: "Each half keeps dialing its lost members, about ten per second, so they reconnect. Over the first new links, the halves compare their " +
			"replicas, and the updates that each has missed spread along its broadcast trees.",
	}
	d.begin(s, d.l(20))
	s.Cut = [2]int64{s.From, 0}
	for i := range s.Updates { // These updates come from the previous scene, so convert their times.
		s.Updates[i].At += before.Zero - s.Zero
	}
	for i := range s.Learned {
		s.Learned[i][2] += int(before.Zero - s.Zero)
	}
	d.s.Heal()
	d.note(0, "the partition heals after %v", (d.s.Now() - cut + 7*time.Second).Round(time.Second))
	d.until(d.s.Converged, 10*time.Second)
	d.s.RunFor(d.l(30))
	for _, l := range d.rec.links {
		if at := l[2] - int(s.Zero); at >= 0 && d.film.Left[l[0]] != d.film.Left[l[1]] {
			d.note(at, "the first link between the halves: node %d and node %d", l[0], l[1])
			break
		}
	}
	for i, u := range s.Updates {
		_, last := d.last(i)
		d.note(last, "all nodes have %s", u.Name)
	}
	d.end()
}
