package main

import (
	"errors"
	"fmt"
)

// deleteMembers deletes the descriptors of live members in a cluster in which nodes 1 and 2 run the release. No
// node may lose a member. Only the release deletes, because the current build refuses to.
func (c *cluster) deleteMembers(released, current string, step func(string, ...any)) error {
	for i, program := range []string{released, released, current, current} {
		if err := errors.Join(c.start(i+1, program), c.write(i+1, "first", 1)); err != nil {
			return err
		}
	}
	deleteOn := func(id int, members ...int) error {
		if err := c.agree(); err != nil {
			return err
		}
		for _, member := range members {
			if err := c.drop(id, fmt.Sprint("node:", member)); err != nil {
				return err
			}
		}
		return errors.Join(c.write(id, "after", 1), c.agree())
	}
	if err := deleteOn(1, 2, 3, 4); err != nil {
		return err
	}
	for id, n := range c.nodes {
		if n.removals > 0 {
			return fmt.Errorf("node %d has lost %d members", id, n.removals)
		}
	}
	step("live members stayed listed when the release deleted their descriptors")
	return c.stopAll()
}
