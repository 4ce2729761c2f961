package main

import (
	"errors"
	"fmt"
)

// deleteMembers deletes the descriptors of live members in a cluster in which nodes 1 and 2 run an earlier release. No
// node may lose a member if the current build deletes, and no node of the current build if the release does. build is
// the number of the earlier release.
func (c *cluster) deleteMembers(released, current string, build int, step func(string, ...any)) error {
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
	if err := deleteOn(3, 1, 2, 3, 4); err != nil {
		return err
	}
	for id, n := range c.nodes {
		if n.removals > 0 {
			return fmt.Errorf("node %d lost %d members when the current build deleted their descriptors", id, n.removals)
		}
	}
	if err := deleteOn(1, 2, 3, 4); err != nil {
		return err
	}
	if n := c.nodes[3].removals + c.nodes[4].removals; n > 0 {
		return fmt.Errorf("the current build lost %d members when the release deleted their descriptors", n)
	}
	if n, wantSome := c.nodes[1].removals, build < firstWithGuard; n > 0 != wantSome {
		return fmt.Errorf("the release lost %d members when it deleted their descriptors; want some: %v", n, wantSome)
	}
	step("live members stayed listed when either build deleted their descriptors")
	return c.stopAll()
}
