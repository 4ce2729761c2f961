package main

import (
	"errors"
	"fmt"
	"time"
)

const (
	tombstoneTTL = 2 * time.Second
	aged         = tombstoneTTL + 2*time.Second // age at which a tombstone no longer blocks a repair
	tombstones   = 200
)

// fill writes 2*tombstones keys without a TTL on the node with the given id, and then deletes every second key on
// the node whose ID is deleter. Each deletion leaves a tombstone (a deletion marker).
func (c *cluster) fill(id, deleter int, round string) error {
	for i := range 2 * tombstones {
		if err := c.putBy(id, "set", key(id, round, i), "v"); err != nil {
			return err
		}
	}
	if err := c.agree(); err != nil {
		return err
	}
	for i := range tombstones {
		if err := c.drop(deleter, key(id, round, 2*i)); err != nil {
			return err
		}
	}
	return c.agree()
}

// reopen checks that the current build can read a store written by the release. It starts the current build
// twice: the first start may convert the store, and the second reads the result. The node runs alone, so no peer can
// supply entries that the store loses.
//
// The store holds values with and without a TTL, one new tombstone (deletion marker), and many tombstones older
// than tombstoneTTL. One of those keys has been repaired, with a timestamp from before its deletion. That value must
// not lose to the tombstone, which is still in the store.
func (c *cluster) reopen(released, current string, step func(string, ...any)) error {
	c.env = []string{"TOMBSTONE_TTL=" + tombstoneTTL.String()}
	if err := c.start(1, released); err != nil {
		return err
	}
	if err := c.fill(1, 1, "old"); err != nil {
		return err
	}
	time.Sleep(aged)
	if err := c.putBy(1, "import", key(1, "old", 0), "imported"); err != nil {
		return err
	}
	if err := c.write(1, "expiring", infos); err != nil {
		return err
	}
	if err := c.drop(1, key(1, "old", 1)); err != nil {
		return err
	}
	if err := c.agree(); err != nil {
		return fmt.Errorf("writes of the released node: %w", err)
	}
	for start := range 2 {
		if err := c.stop(1, false); err != nil {
			return err
		}
		if err := c.start(1, current); err != nil {
			return err
		}
		if err := c.write(1, fmt.Sprint("start", start), 1); err != nil {
			return err
		}
		if err := c.agree(); err != nil {
			return fmt.Errorf("start %d of the current build: %w", start+1, err)
		}
	}
	step("the current build has all %d entries after two starts", len(c.want))
	return c.stopAll()
}

// widen upgrades two nodes that have persisted only a job queue, and have evicted most of its tombstones. They then persist everything,
// and must neither lose the older entries outside of the queue nor take them for deleted.
func (c *cluster) widen(released, current string, step func(string, ...any)) error {
	const budget = "TOMBSTONES=20"
	c.env = []string{budget, "KEEP=app:job:"}
	if err := errors.Join(c.start(1, released), c.start(2, released), c.write(1, "routes", infos)); err != nil {
		return err
	}
	for i := range tombstones {
		key := fmt.Sprint("app:job:", i)
		if err := errors.Join(c.putBy(1, "set", key, "v"), c.agree()); err != nil {
			return err
		}
		if i%10 == 0 {
			continue
		}
		if err := errors.Join(c.drop(1, key), c.agree()); err != nil {
			return err
		}
	}

	c.env = []string{budget, "KEEP="}
	for id := 1; id <= 2; id++ {
		if err := inOrder(func() error { return c.stop(id, false) }, func() error { return c.start(id, current) }, c.agree); err != nil {
			return fmt.Errorf("upgrade node %d: %w", id, err)
		}
	}
	if err := c.stopAll(); err != nil {
		return err
	}
	c.nodes = nil
	if err := inOrder(func() error { return c.start(1, current) }, c.agree); err != nil {
		return fmt.Errorf("start node 1 alone: %w", err)
	}
	step("after the upgrade and a full restart, one store has all %d entries", len(c.want))
	return c.stopAll()
}

// outlastAbsence deletes keys while a node of the release is down, so that their tombstones are exposed. The two other nodes, one
// of each build, keep those without sending them again and again. The current node then stops, so that the release alone must
// delete the keys on the absent node when that returns with them.
func (c *cluster) outlastAbsence(released, current string, step func(string, ...any)) error {
	const deleter, absent = 2, 3
	c.env = []string{"TOMBSTONE_TTL=" + tombstoneTTL.String()}
	if err := errors.Join(c.start(1, released), c.start(deleter, current), c.start(absent, released)); err != nil {
		return err
	}
	for i := range tombstones + 1 {
		if err := c.putBy(1, "set", key(1, "token", i), "v"); err != nil {
			return err
		}
	}
	if err := inOrder(c.agree, func() error { return c.stop(absent, false) }); err != nil {
		return err
	}
	delete(c.nodes, absent)
	for i := range tombstones {
		if err := c.drop(deleter, key(1, "token", i)); err != nil {
			return err
		}
	}
	if err := c.agree(); err != nil {
		return err
	}

	time.Sleep(30*tombstoneTTL + aged) // no age ends a tombstone
	if err := c.awaitSilence(step); err != nil {
		return err
	}
	// The new entry shows when the node has caught up.
	if err := errors.Join(c.put(deleter, "app:later", "v"), c.agree(), c.stop(deleter, false)); err != nil {
		return err
	}
	delete(c.nodes, deleter)
	if err := errors.Join(c.start(absent, released), c.agree()); err != nil {
		return fmt.Errorf("after the node has returned: %w", err)
	}
	return inOrder(func() error { return c.start(deleter, current) }, func() error { return c.awaitSilence(step) }, c.agree, c.stopAll)
}

// idle checks that a cluster of one node of the release and two current nodes stops exchanging data once its
// tombstones are older than TombstoneTTL.
func (c *cluster) idle(released, current string, step func(string, ...any)) error {
	c.env = []string{"TOMBSTONE_TTL=" + tombstoneTTL.String()}
	for i, program := range []string{released, current, current} {
		if err := c.start(i+1, program); err != nil {
			return err
		}
	}
	if err := c.fill(1, 2, "idle"); err != nil {
		return err
	}
	if err := c.fill(3, 1, "idle"); err != nil {
		return err
	}
	time.Sleep(aged)
	if err := c.awaitSilence(step); err != nil {
		return err
	}
	if err := c.agree(); err != nil {
		return err
	}
	return c.stopAll()
}

// awaitSilence waits until a cluster of up to three nodes has no more traffic than an idle one.
func (c *cluster) awaitSilence(step func(string, ...any)) error {
	// The traffic of an idle cluster (pings and the entries that nodes publish about themselves) reaches about half
	// of these limits, whereas sending the tombstones even once exceeds them. On a busy machine, the nodes may
	// still be synchronizing, so repeat the measurement until it passes or c.ctx expires.
	const window, maxInfos, maxBytes = 5 * time.Second, tombstones / 4, 3000
	before, err := c.traffic()
	for err == nil {
		time.Sleep(window)
		var after traffic
		if after, err = c.traffic(); err != nil {
			break
		}
		infos, bytes := after.infos-before.infos, after.bytes-before.bytes
		step("%d nodes received %d entries and %d bytes in %v", len(c.nodes), infos, bytes, window)
		if infos <= maxInfos && bytes <= maxBytes {
			return nil
		}
		before = after
	}
	return fmt.Errorf("want at most %d entries and %d bytes in %v: %w", maxInfos, maxBytes, window, err)
}

// traffic counts the entries and bytes that nodes have received since they started.
type traffic struct{ infos, bytes int }

// traffic returns the total traffic received by all nodes.
func (c *cluster) traffic() (sum traffic, err error) {
	for _, n := range c.nodes {
		n.stats = nil
		if _, err := fmt.Fprintln(n.in, "stats"); err != nil {
			return sum, err
		}
		if err := c.until(func() bool { return n.stats != nil }); err != nil {
			return sum, err
		}
		sum.infos += n.stats.infos
		sum.bytes += n.stats.bytes
	}
	return sum, nil
}
