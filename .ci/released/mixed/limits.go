package main

import (
	"fmt"
	"strconv"
)

// shareLimit upgrades two nodes of .ci/released/limiter one by one. A tenant that sends a few requests to each node in
// turn must get its limit of 20 once. Reports round the used tokens down, which may give it one more for each upgrade.
func (c *cluster) shareLimit(released, current string, step func(string, ...any)) error {
	total := 0
	send := func(id, requests int) func() error {
		return func() error {
			n := c.nodes[id]
			delete(n.has, "acme")
			if err := c.tell(id, fmt.Sprint("acme ", requests)); err != nil {
				return err
			}
			if err := c.until(func() bool { return n.has["acme"] != "" }); err != nil {
				return err
			}
			admitted, err := strconv.Atoi(n.has["acme"])
			total += admitted
			return err
		}
	}
	start := func(id int, program string) func() error { return func() error { return c.start(id, program) } }
	stop := func(id int) func() error { return func() error { return c.stop(id, false) } }
	err := inOrder(
		start(1, released), start(2, released), send(1, 4),
		start(3, current), send(3, 4), stop(1), send(2, 4),
		start(4, current), send(2, 4), stop(2), send(4, 4), send(3, 4),
		stop(3), stop(4),
	)
	if err != nil {
		return err
	}
	if total < 20 || total > 22 {
		return fmt.Errorf("the nodes admitted %d of 24 requests, want 20 to 22", total)
	}
	step("the builds admitted %d of 24 requests under one limit of 20", total)
	return nil
}
