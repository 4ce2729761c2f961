package main

import (
	"errors"
	"fmt"
)

// repair checks that a current node can repair a key through the release. The two current nodes are dial-only, so the released
// hub must relay their roll call.
func (c *cluster) repair(released, current string, step func(string, ...any)) error {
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
	if answer, err := c.ask(repairer, "repair", key, "right"); err != nil || answer != "ok" {
		return errors.Join(fmt.Errorf("the repair answered %q", answer), err)
	}
	c.want[key] = "right"
	if err := c.agree(); err != nil {
		return err
	}
	step("all nodes have the repaired value")
	return errors.Join(c.stop(writer, false), c.stop(repairer, false), c.stop(hub, false))
}
