// Package check verifies that a simulated cluster upholds the protocol's guarantees. [Watch] checks every step of
// every node against the invariants that must always hold. [Checker.Quiet] checks the properties that must hold
// once no frames are in flight.
//
// The checker keeps a global log of all writes and compares each node's replica with it.
package check

import (
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// Slack is how long an entry may outlive its TTL. Some slack is needed because nodes count the time that they hold
// an entry, but not the time that it spends in transit.
const Slack = 5 * time.Second

// Checker checks a Swarm for violations of the protocol's guarantees. Create one with [Watch].
type Checker struct {
	s              *sim.Swarm
	log            log
	nodes          []node
	datagrams      bool // frames may be lost permanently, which relaxes some rules; see Datagrams
	missing        map[missingEntry]missingSince
	parentsAtWrite map[string][]int // by key, each node's number of parents when the key was last written
	rewrites       bool             // some node has restored entries from disk and may republish them
	congested      bool             // see Congested
	congestedAt    time.Duration    // time of the last call of Congested
	congestedFor   time.Duration    // total duration of the congestion before that call
	err            error
}

// Datagrams tells the checker that frames may be lost permanently, which a real link must never allow. The rules
// [Coverage] and [Merge] are then checked only by [Checker.Quiet], because nodes need time to detect the loss.
// High-water marks (see [sim.Origin.Covered]) for a writer's past incarnations are not checked at all, because a
// node can overstate them if it missed the frame that introduced the next incarnation.
func (c *Checker) Datagrams() { c.datagrams = true }

// Congested tells the checker whether the network currently holds frames back, for example because of a limited
// rate. The time that the network spends in this state is added to [Slack], and does not count toward [Grace] or
// [Lag]. All other rules apply as usual. Call [Flood.Spread] first.
func (c *Checker) Congested(on bool) {
	c.congestedFor, c.congestedAt, c.congested = c.congestion(), c.s.Now(), on
}

// congestion returns for how long the network has been congested in total.
func (c *Checker) congestion() time.Duration {
	if c.congested {
		return c.congestedFor + c.s.Now() - c.congestedAt
	}
	return c.congestedFor
}

// slack returns how long an entry may outlive its TTL. It may have been in transit throughout the congestion.
func (c *Checker) slack() time.Duration { return Slack + c.congestion() }

// uncongested returns the time for which the network has not been congested. Deadlines for delivery use this clock.
func (c *Checker) uncongested() time.Duration { return c.s.Now() - c.congestion() }

// node is the last checked state of a node's current incarnation.
type node struct {
	run    int
	latest []sim.Version // latest version seen, by key index
	stored []sim.Entry   // entries restored from disk that have not yet been replaced or expired
	digest uint64
	marks  []highWaterMark // high-water marks, in the order in which the node learned of the origins
}

// Watch starts checking a Swarm. It panics if any node is already running, because the checker would have missed
// that node's earlier writes.
func Watch(s *sim.Swarm) *Checker {
	for i := range s.Len() {
		if s.Running(i) {
			panic(fmt.Sprintf("check: Watch: n%d is already running", i))
		}
	}
	c := &Checker{s: s, log: newLog(), nodes: make([]node, s.Len()), parentsAtWrite: map[string][]int{}}
	s.Observe(c.checkStep)
	return c
}

// Err returns the first [Violation] found, or nil if there is none.
func (c *Checker) Err() error { return c.err }

// fail records a violation of rule r, unless a violation is already recorded.
func (c *Checker) fail(r Rule, format string, args ...any) {
	if c.err == nil {
		c.err = &Violation{Rule: r, Seed: c.s.Seed(), At: c.s.Now(), Text: fmt.Sprintf(format, args...)}
	}
}

func (c *Checker) checkStep(st sim.Step) {
	if c.err != nil {
		return
	}
	n := &c.nodes[st.Node]
	if n.run != st.Run {
		*n = node{run: st.Run, latest: n.latest[:0], marks: n.marks[:0]}
		c.begin(n, st.Stored)
	}
	for i := range st.Wrote {
		at := c.s.Now() - st.Wrote[i].Age
		if st.Placed {
			at = time.Duration(st.Wrote[i].Version.Wall - epoch)
		}
		c.checkWrite(st.Node, &st.Wrote[i], c.bornAt(n, &st.Wrote[i], at))
	}
	for i := range st.Changed {
		c.checkEntry(st.Node, n, &st.Changed[i])
	}
	c.checkRestored(st.Node, n)
	if d := c.s.Digest(st.Node); d != n.digest && !c.datagrams {
		n.digest = d
		c.checkMarks(st.Node, n)
	}
	if q := c.s.Backlog(st.Node); q > len(n.marks) {
		if known := c.originCount(st.Node); q > known {
			c.fail(Bounds, "%d origins are queued on a link of n%d, which knows only %d", q, st.Node, known)
		}
	}
	if st.Links {
		c.checkDegree(st.Node)
	}
}

func (c *Checker) checkWrite(i int, e *sim.Entry, at time.Duration) {
	v := e.Version
	switch next := c.log.next(v); {
	case v.Seq < next:
		c.fail(Incarnations, "n%d writes %s as write %d of incarnation %d, want %d: sequence number reused", i, show(e), v.Seq, v.Incarnation, next)
	case v.Seq > next:
		c.fail(Incarnations, "n%d writes %s as write %d of incarnation %d, want %d: sequence number skipped",
			i, show(e), v.Seq, v.Incarnation, next)
	default:
		c.log.add(e, at)
		c.recordParents(e.Key, i)
	}
}

func (c *Checker) checkEntry(i int, n *node, e *sim.Entry) {
	w := c.log.find(e.Version)
	if w == nil || w.entry.Key != e.Key || e.Deleted != w.entry.Deleted ||
		e.Live && (w.entry.Deleted || w.entry.Value != e.Value || w.entry.TTL != e.TTL) {
		if !c.datagrams {
			c.fail(Merge, "n%d has %s, which no node wrote", i, show(e))
		}
		return
	}
	if old := *n.latestOf(w.key); c.compare(e.Version, old) < 0 {
		before := sim.Entry{Key: e.Key, Version: old}
		if o := c.log.find(old); o != nil {
			before = o.entry
		}
		c.fail(Order, "n%d replaced %s with the older %s", i, show(&before), show(e))
		return
	}
	n.latest[w.key] = e.Version
	if ttl := w.entry.TTL; ttl != 0 && !w.entry.Deleted {
		switch age := c.s.Now() - w.at; {
		case e.Live && age > ttl+c.slack():
			c.fail(Lifetime, "n%d received %s %v after the write, with a TTL of %v", i, show(e), age, ttl)
		case !e.Live && age < ttl:
			c.fail(Lifetime, "%s expired at n%d %v after the write, with a TTL of %v", show(&w.entry), i, age, ttl)
		}
	} else if !e.Live && !e.Deleted {
		c.fail(Lifetime, "%s expired at n%d, but has no TTL", show(&w.entry), i)
	}
}

func (c *Checker) originCount(i int) int {
	known := 0
	c.s.Origins(i, func(sim.Origin) bool {
		known++
		return true
	})
	return known
}

// highWaterMark is the sequence number up to which a node claims to have every write of an origin.
type highWaterMark struct {
	origin
	writes uint64
}

// checkMarks verifies each of the node's high-water marks that has changed since the last call.
func (c *Checker) checkMarks(i int, n *node) {
	k := 0
	c.s.Origins(i, func(o sim.Origin) bool {
		if k == len(n.marks) {
			n.marks = append(n.marks, highWaterMark{})
		}
		last := &n.marks[k]
		if id := (origin{o.Node, o.Incarnation}); last.origin != id { // positions shift when the node garbage-collects an origin
			*last = highWaterMark{origin: id}
		}
		if o.Covered != last.writes {
			c.checkMark(i, o, last.writes)
			last.writes = o.Covered
		}
		k++
		return c.err == nil
	})
}

// checkMark verifies a change in node i's high-water mark for origin o. The node must have every write between
// previousMark and the current mark, or a newer write to the same key.
//
// The mark decreases if the node garbage-collected the origin after all of its writes were superseded. In that case
// the node must still have the superseding writes.
func (c *Checker) checkMark(i int, o sim.Origin, previousMark uint64) {
	if c.datagrams && c.s.Incarnation(o.Node) != o.Incarnation {
		return
	}
	writes := c.log.of(o.Node, o.Incarnation)
	if o.Covered > uint64(len(writes)) {
		c.fail(Coverage, "n%d claims to have %d writes of n%d, incarnation %d, but only %d exist",
			i, o.Covered, o.Node, o.Incarnation, len(writes))
		return
	}
	previousMark, to := min(previousMark, o.Covered), max(previousMark, o.Covered)
	for k := range writes[previousMark:to] {
		w := &writes[previousMark:to][k]
		e, ok := c.s.Entry(i, w.entry.Key)
		switch {
		case ok && e.Version.Compare(w.entry.Version) >= 0:
		case !e.Live && w.entry.TTL != 0 && c.s.Now() >= w.at+w.entry.TTL: // expired, so the node may have garbage-collected it
		case !ok:
			c.fail(Coverage, "n%d claims to have %s, but has no entry for the key", i, show(&w.entry))
		default:
			c.fail(Coverage, "n%d claims to have %s, but has %s", i, show(&w.entry), show(&e))
		}
	}
}

func (c *Checker) checkDegree(i int) {
	if dialed, accepted := c.s.Degree(i); max(dialed, accepted) > c.s.MaxPeers() {
		c.fail(Bounds, "n%d has %d dialed and %d accepted links, want at most %d each", i, dialed, accepted, c.s.MaxPeers())
	}
}
