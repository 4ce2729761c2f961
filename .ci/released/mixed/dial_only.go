package main

import (
	"errors"
	"fmt"
	"time"
)

// dialOnly checks a dial-only node in a cluster of the release. Those nodes
// must serve as its hub, must not suspect it while it runs, and must suspect it when it crashes.
func (c *cluster) dialOnly(released, current string, step func(string, ...any)) error {
	const spoke, size = 4, 4
	for id := 1; id <= size; id++ {
		program := released
		if id == spoke {
			program, c.env = current, []string{"DIAL_ONLY=1"}
		}
		if err := errors.Join(c.start(id, program), c.write(id, "first", infos)); err != nil {
			return err
		}
	}
	if err := c.agree(); err != nil {
		return err
	}
	time.Sleep(4 * time.Second) // time for the members to dial their ring successors and random links
	if err := errors.Join(c.write(spoke, "later", 1), c.agree()); err != nil {
		return err
	}
	for id, n := range c.nodes {
		if n.suspects[spoke] {
			return fmt.Errorf("node %d has seen a suspicion of the running dial-only node", id)
		}
	}
	step("three nodes and a dial-only node have all %d entries", len(c.want))

	if err := c.stop(spoke, true); err != nil {
		return err
	}
	if err := c.until(func() bool { return c.nodes[1].suspects[spoke] }); err != nil {
		return fmt.Errorf("wait for a suspicion of the crashed dial-only node: %w", err)
	}
	step("the crashed dial-only node is suspected")
	return errors.Join(c.stop(1, false), c.stop(2, false), c.stop(3, false))
}
