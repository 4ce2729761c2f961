package main

import (
	"errors"
	"fmt"
	"maps"
	"net"
)

// restartAll checks that the entries on each disk reach the whole cluster, although only the current build takes turns to republish them
// (rule U3). Two nodes of each build store entries alone. Each of them then supplies a new node of the other build. Finally all four
// start together: first with different stores, and then with equal ones.
func (c *cluster) restartAll(released, current string, step func(string, ...any)) error {
	const holders = 4
	builds := [2]string{released, current}
	all := map[string]string{}
	for id := 1; id <= holders; id++ {
		clear(c.want)
		err := inOrder(
			func() error { return errors.Join(c.start(id, builds[id%2]), c.write(id, "held", infos)) },
			c.agree,
			func() error { return c.stop(id, false) },
			func() error { return c.start(id, builds[id%2]) },
			func() error { return c.start(holders+id, builds[(id+1)%2]) },
			c.agree,
			c.stopAll,
		)
		if err != nil {
			return fmt.Errorf("entries of node %d: %w", id, err)
		}
		clear(c.nodes)
		maps.Copy(all, c.want)
	}

	// A node without seeds has caught up immediately, and one whose seeds refuse it republishes alone. A silent seed keeps each node
	// waiting until it has a peer.
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer silent.Close()
	c.want = all
	for _, stores := range []string{"different", "equal"} {
		seeds := []string{silent.Addr().String()}
		for id := 1; id <= holders; id++ {
			if err := c.startWith(id, builds[id%2], nil, seeds...); err != nil {
				return err
			}
			seeds = append(seeds, c.nodes[id].addr)
			if err := c.write(id, stores, 1); err != nil { // equal stores would agree without a link
				return err
			}
		}
		if err := inOrder(c.agree, c.stopAll); err != nil {
			return fmt.Errorf("restart with %s stores: %w", stores, err)
		}
		step("after a restart with %s stores, every node has all %d entries", stores, len(all))
	}
	return nil
}
