package check

import (
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// Lag is the longest time for which a node may be missing an entry that a linked peer has, regardless of the write
// load.
const Lag = 40 * time.Second

// missingEntry identifies an entry that peer has and node is missing.
type missingEntry struct {
	node, peer int
	key        string
}

// missingSince records a missing version and when it was first seen to be missing.
type missingSince struct {
	version sim.Version
	since   time.Duration // a value of Checker.uncongested
}

// Linked checks that replication makes progress even under continuous writes: if two linked nodes can reach each
// other, neither may be missing one of the other's entries for longer than [Lag]. Call it about once per simulated
// second. It returns the first [Violation].
//
// After [Checker.Datagrams], Linked checks nothing, because nodes detect dropped frames only when the load
// subsides.
func (c *Checker) Linked() error {
	was := c.missing
	c.missing = map[missingEntry]missingSince{}
	if c.datagrams {
		return c.err
	}
	for a := range c.s.Len() {
		if !c.s.Running(a) {
			continue
		}
		for _, b := range c.s.Links(a) {
			if b < a && c.s.Running(b) && c.s.Reaches(a, b) && c.s.Reaches(b, a) && c.s.Digest(a) != c.s.Digest(b) {
				keys := append(c.s.Keys(a), c.s.Keys(b)...)
				slices.Sort(keys)
				for _, key := range slices.Compact(keys) {
					c.compareLinked(was, missingEntry{a, b, key})
				}
			}
		}
	}
	return c.err
}

func (c *Checker) compareLinked(was map[missingEntry]missingSince, l missingEntry) {
	has, _ := c.s.Entry(l.peer, l.key)
	own, _ := c.s.Entry(l.node, l.key)
	switch own.Version.Compare(has.Version) {
	case 0:
		return
	case 1:
		l.node, l.peer = l.peer, l.node
		own, has = has, own
	}
	x, ok := was[l]
	if !ok || own.Version.Compare(x.version) >= 0 {
		x = missingSince{has.Version, c.uncongested()}
	}
	c.missing[l] = x
	if d := c.uncongested() - x.since; d > Lag {
		c.fail(Current, "n%d is still missing an entry that its peer n%d has: %s, after %v", l.node, l.peer, show(&has), d)
	}
}
