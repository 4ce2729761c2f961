package main

import (
	"fmt"
	"maps"
)

// These are settings of .ci/released/server.
const (
	withKey       = "CLUSTER_KEY=the key of the mixed clusters"
	withPlaintext = "ALLOW_PLAINTEXT=1"
)

// replaceServers returns a scenario that starts three nodes of the release with the environment "before". For each
// environment in "after", it then replaces every node with one of the current build.
//
// The nodes have no stores, so the entries survive only if each new node has them when Start returns, and each old node
// hands over the writes that it accepts just before Close.
func replaceServers(before []string, after ...[]string) comparison {
	return func(c *cluster, released, current string, step func(string, ...any)) error {
		const nodes = 3
		c.env = before
		for id := 1; id <= nodes; id++ {
			if err := inOrder(func() error { return c.start(id, released) }, func() error { return c.write(id, "first", infos) }, c.agree); err != nil {
				return err
			}
		}
		for round, env := range after {
			c.env = env
			for id := 1; id <= nodes; id++ {
				if err := c.replaceServer(id, current, fmt.Sprint("last", round)); err != nil {
					return fmt.Errorf("update %d, node %d: %w", round+1, id, err)
				}
			}
			step("update %d replaced every node, and kept all %d entries", round+1, len(c.want))
		}
		return nil
	}
}

// replaceServer makes node id write and stop immediately, and then starts it with program.
func (c *cluster) replaceServer(id int, program, round string) error {
	if err := c.write(id, round, infos); err != nil {
		return err
	}
	if err := c.stop(id, false); err != nil {
		return err
	}
	delete(c.nodes, id)
	if err := c.agree(); err != nil {
		return fmt.Errorf("wait for the last writes: %w", err)
	}
	if err := c.start(id, program); err != nil {
		return err
	}
	if has := c.nodes[id].has; !maps.Equal(has, c.want) {
		return fmt.Errorf("the node started with %d entries, want %d", len(has), len(c.want))
	}
	return nil
}
