package main

import (
	"fmt"
	"time"
)

const (
	tombstoneTTL = 2 * time.Second
	aged         = tombstoneTTL + 2*time.Second // by then, a released node has collected a tombstone
	tombstones   = 200
)

// fill has node id write 2*tombstones keys without a TTL, and node deleter delete every other one.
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

// reopen has a single released node write a store, and today's node open it twice: the first start converts
// the store, and the second one reads the result. No peer can supply what the store loses.
//
// The store has values with and without a TTL, a recent tombstone, and old tombstones. If the released node
// collects those, an old version is imported over one of them, which would delete it if it came back to life.
func (c *cluster) reopen(released, today string, build int, step func(string, ...any)) error {
	// Build 1 stores no infos, and build 2 never collects the tombstone of a value without a TTL.
	keeps, collects := build > 1, build > 2
	c.env = []string{"TOMBSTONE_TTL=" + tombstoneTTL.String()}
	if err := c.start(1, released); err != nil {
		return err
	}
	if err := c.fill(1, 1, "old"); err != nil {
		return err
	}
	time.Sleep(aged)
	if collects {
		if err := c.putBy(1, "import", key(1, "old", 0), "imported"); err != nil {
			return err
		}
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
	if !keeps {
		clear(c.want)
	}
	for start := range 2 {
		if err := c.stop(1, false); err != nil {
			return err
		}
		if err := c.start(1, today); err != nil {
			return err
		}
		if err := c.write(1, fmt.Sprint("start", start), 1); err != nil {
			return err
		}
		if err := c.agree(); err != nil {
			return fmt.Errorf("start %d of today's node: %w", start+1, err)
		}
	}
	step("today's node has all %d infos after two starts", len(c.want))
	return c.stopAll()
}

// idle checks that a cluster of one released node and two of today's stops exchanging data once its tombstones
// are older than TombstoneTTL, although only today's nodes retain them.
func (c *cluster) idle(released, today string, step func(string, ...any)) error {
	c.env = []string{"TOMBSTONE_TTL=" + tombstoneTTL.String()}
	for i, program := range []string{released, today, today} {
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

	// Pings and the nodes' own infos take about half of these limits. A single transfer of the tombstones
	// exceeds them. A busy machine may delay the last repair, so a noisy window is measured again until
	// c.ctx expires.
	const window, maxInfos, maxBytes = 5 * time.Second, tombstones / 4, 3000
	before, err := c.traffic()
	for err == nil {
		time.Sleep(window)
		var after traffic
		if after, err = c.traffic(); err != nil {
			break
		}
		infos, bytes := after.infos-before.infos, after.bytes-before.bytes
		step("three nodes received %d infos and %d bytes in %v", infos, bytes, window)
		if infos <= maxInfos && bytes <= maxBytes {
			if err := c.agree(); err != nil {
				return err
			}
			return c.stopAll()
		}
		before = after
	}
	return fmt.Errorf("want at most %d infos and %d bytes in %v: %w", maxInfos, maxBytes, window, err)
}

// traffic is what nodes have received since they started.
type traffic struct{ infos, bytes int }

// traffic returns the sum over all nodes.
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
