package check

import (
	"maps"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// Grace is the time that the protocol is given to pass on a write. A crash may destroy the only copies of a recent
// write. That counts as a violation only if a node with the write had been linked for this long to a peer without
// it. The time restarts whenever a node that holds the key crashes.
const Grace = 10 * time.Second

// Flood is a reference model of ideal replication: every write instantly reaches all nodes that are connected to
// the writer in both directions, directly or through other nodes. It sees the same writes and faults as the
// [Checker] that created it.
type Flood struct {
	c             *Checker
	nodes         []map[string]sim.Version // each node's versions by key; nil for a node that is down
	exposed       map[string]exposure
	holderCrashed map[string]bool // keys held by a node that crashed after their entry in exposed was last reset
	lost          map[string][]loss
	at            time.Duration // value of Checker.uncongested at the last call to Spread
}

// exposure records how long a version could have propagated: the time during which a node that had it was linked to
// a node that did not.
type exposure struct {
	version sim.Version
	time    time.Duration
}

// loss records a version that was lost when the last node that held it stopped.
type loss struct {
	exposure
	remaining sim.Version // newest version of the key that survived on another node, or zero
}

// Flood creates a reference model for the checker's Swarm. It must be called before any node is started.
func (c *Checker) Flood() *Flood {
	f := &Flood{c: c, nodes: make([]map[string]sim.Version, c.s.Len()),
		exposed: map[string]exposure{}, holderCrashed: map[string]bool{}, lost: map[string][]loss{}}
	c.s.Observe(func(st sim.Step) {
		if f.nodes[st.Node] == nil {
			f.nodes[st.Node] = map[string]sim.Version{}
		}
		for i := range st.Stored {
			f.restore(st.Node, &st.Stored[i])
		}
		for i := range st.Wrote {
			f.apply(st.Node, st.Wrote[i].Key, st.Wrote[i].Version)
		}
	})
	return f
}

func (f *Flood) apply(node int, key string, v sim.Version) {
	if old, ok := f.nodes[node][key]; !ok || f.c.compare(v, old) > 0 {
		f.nodes[node][key] = v
	}
}

// restore adds an entry that a node loaded from disk to the model. The entry survived the crash after all, so
// restore also updates the recorded losses of its key: from now on, the cluster must have at least this version.
func (f *Flood) restore(node int, e *sim.Entry) {
	f.apply(node, e.Key, e.Version)
	for i := range f.lost[e.Key] {
		if x := &f.lost[e.Key][i]; f.c.compare(x.remaining, e.Version) < 0 {
			x.remaining = e.Version
		}
	}
}

// Spread replicates the model's entries among all nodes that can reach each other. Call it once per simulated
// second and before every change in reachability.
func (f *Flood) Spread() {
	s, met := f.c.s, make([]bool, len(f.nodes))
	since := f.c.uncongested() - f.at
	f.at += since
	for i := range f.nodes {
		if met[i] || f.nodes[i] == nil {
			continue
		}
		met[i] = true
		group := []int{i}
		for k := 0; k < len(group); k++ {
			for j := range f.nodes {
				if !met[j] && f.nodes[j] != nil && s.Reaches(group[k], j) && s.Reaches(j, group[k]) {
					met[j] = true
					group = append(group, j)
				}
			}
		}
		for _, j := range group[1:] {
			for key, v := range f.nodes[j] {
				f.apply(i, key, v)
			}
		}
		for _, j := range group[1:] {
			maps.Copy(f.nodes[j], f.nodes[i])
		}
		f.expose(group, since)
	}
}

// expose finds every version that a node in group is missing although a linked peer has it, and adds d to the time
// for which that version could have propagated (see the type exposure).
func (f *Flood) expose(group []int, d time.Duration) {
	first := group[0]
	if !slices.ContainsFunc(group, func(j int) bool { return f.c.s.Digest(j) != f.c.s.Digest(first) }) {
		return // equal digests imply equal entries
	}
	links := make([][]int, len(f.nodes))
	for _, j := range group {
		links[j] = f.c.s.Links(j)
	}
	has := make([]bool, len(f.nodes))
	for key, v := range f.nodes[first] {
		for _, j := range group {
			e, ok := f.c.s.Entry(j, key)
			has[j] = ok && f.c.compare(e.Version, v) >= 0
		}
		if slices.ContainsFunc(group, func(j int) bool {
			return has[j] && slices.ContainsFunc(links[j], func(k int) bool { return slices.Contains(group, k) && !has[k] })
		}) {
			x := f.exposed[key]
			// Start counting again for a new version, or after a holder has crashed, because the remaining holders
			// then need time to take over.
			if f.c.compare(x.version, v) != 0 || d > 0 && f.holderCrashed[key] {
				x = exposure{version: v}
				delete(f.holderCrashed, key)
			}
			x.time += d
			f.exposed[key] = x
		}
	}
}

// Down records that a node is about to stop. Call it immediately before the Swarm method that stops the node. It
// does nothing if the node is not running.
func (f *Flood) Down(node int) {
	if !f.c.s.Running(node) {
		return
	}
	f.Spread()
	// The node may hold keys that the model has not given it, because the model ignores one-way reachability.
	for key := range f.c.log.keys {
		e, ok := f.c.s.Entry(node, key)
		f.holderCrashed[key] = f.holderCrashed[key] || ok
		left := f.newestElsewhere(node, key)
		if !ok || f.c.compare(left, e.Version) >= 0 {
			continue
		}
		x := exposure{version: e.Version}
		if o := f.exposed[key]; f.c.compare(o.version, e.Version) == 0 {
			x = o
		}
		f.lost[key] = append(f.lost[key], loss{x, left})
	}
	f.nodes[node] = nil
}

// newestElsewhere returns the newest version of key on any running node, skipping the node given as "but". It
// returns the zero Version if there is none.
func (f *Flood) newestElsewhere(but int, key string) (newest sim.Version) {
	for j := range f.nodes {
		if j == but || f.nodes[j] == nil {
			continue
		}
		if o, ok := f.c.s.Entry(j, key); ok && f.c.compare(o.Version, newest) > 0 {
			newest = o.Version
		}
	}
	return newest
}

// Compare checks the nodes' replicas against the reference model and returns the first [Violation]. Call it after
// [Checker.Quiet].
func (f *Flood) Compare() error {
	f.Spread()
	for i := range f.nodes {
		if f.nodes[i] == nil {
			continue
		}
		for _, key := range slices.Sorted(maps.Keys(f.nodes[i])) {
			f.compare(i, key, f.nodes[i][key])
		}
		break // Quiet has verified that all replicas are equal
	}
	return f.c.err
}

// compare checks node i's entry for key against the version that flooding would have delivered. If that version was
// lost before it had time to propagate, the newest surviving version is expected instead.
func (f *Flood) compare(i int, key string, want sim.Version) {
	for x := f.excuse(key, want); x != nil; x = f.excuse(key, want) {
		want = x.remaining
	}
	e, ok := f.c.s.Entry(i, key)
	if ok && f.c.compare(e.Version, want) == 0 {
		want = e.Version // the same write, or a republication with the same timestamp
	}
	w := f.c.log.find(want)
	if w == nil {
		return
	}
	now := f.c.s.Now()
	end := w.at + w.entry.TTL
	live := !w.entry.Deleted && (w.entry.TTL == 0 || now < end)
	switch {
	case !ok && live:
		f.c.fail(Survival, "n%d is missing %s, written at %v", i, show(&w.entry), w.at)
	case !ok:
	// An expired write need not reach a node on which the key is already absent. It does not if it expired on disk,
	// or if it overtook a backlog on a congested link and its writer then stopped.
	case (f.c.rewrites || f.c.congestion() > 0) && !live && !e.Live && !w.entry.Deleted:
	case f.c.compare(e.Version, want) < 0:
		f.c.fail(Survival, "n%d has %s instead of %s, written at %v", i, show(&e), show(&w.entry), w.at)
	case e.Version == want && e.Live != live && (w.entry.TTL == 0 || now < end || now > end+f.c.slack()):
		f.c.fail(Survival, "n%d has %s, written at %v with a TTL of %v", i, show(&e), w.at, w.entry.TTL)
	}
}

// excuse returns a recorded loss that explains why the version "want" is absent: that version or a newer one was
// lost in a crash before it had had the time Grace to propagate. If several losses qualify, excuse returns the one
// with the oldest surviving version. It returns nil if none qualifies.
func (f *Flood) excuse(key string, want sim.Version) (least *loss) {
	for i := range f.lost[key] {
		x := &f.lost[key][i]
		if f.c.compare(x.version, want) >= 0 && f.c.compare(x.remaining, want) < 0 && x.time < Grace &&
			(least == nil || f.c.compare(x.remaining, least.remaining) < 0) {
			least = x
		}
	}
	return least
}
