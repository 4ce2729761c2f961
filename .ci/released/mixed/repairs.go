package main

import (
	"errors"
	"fmt"
)

// repair checks that a current node can repair a key although an earlier release takes no part in roll calls. The two current
// nodes are dial-only, so the roll call of one cannot reach the other.
// If the release cannot apply a repair, the call must fail instead, and change nothing.
func (c *cluster) repair(released, current string, isApplied bool, step func(string, ...any)) error {
	const hub, writer, repairer, key = 1, 2, 3, "app:spoiled"
	if err := c.start(hub, released); err != nil {
		return err
	}
	c.env = []string{"DIAL_ONLY=1"}
	if err := errors.Join(c.start(writer, current), c.start(repairer, current)); err != nil {
		return err
	}
	if err := errors.Join(c.putBy(writer, "spoil", key, "wrong"), c.agree()); err != nil {
		return err
	}
	if answer, err := c.ask(repairer, "repair", key, "right"); err != nil || (answer == "ok") != isApplied {
		return errors.Join(fmt.Errorf("the repair answered %q", answer), err)
	}
	outcome := "the repair was refused, and changed nothing"
	if isApplied {
		c.want[key], outcome = "right", "all nodes have the repaired value"
	}
	if err := c.agree(); err != nil {
		return err
	}
	step("%s", outcome)
	return errors.Join(c.stop(writer, false), c.stop(repairer, false), c.stop(hub, false))
}
