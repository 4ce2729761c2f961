package main

import (
	"errors"
	"fmt"
)

// announce checks announced entries that the release relays and reads. The two current nodes are dial-only,
// so everything that passes between them goes through the release.
func (c *cluster) announce(released, current string, step func(string, ...any)) error {
	const hub, a, b, user = 1, 2, 3, "app:user"
	if err := c.start(hub, released); err != nil {
		return err
	}
	c.env = []string{"DIAL_ONLY=1"}
	if err := errors.Join(c.start(a, current), c.start(b, current)); err != nil {
		return err
	}
	withdraw := func(id int, remains string) error {
		c.want[user] = remains
		_, err := fmt.Fprintln(c.nodes[id].in, "withdraw", user)
		return err
	}
	err := errors.Join(
		c.putBy(a, "announce", user, "first"), c.agree(),
		c.putBy(b, "announce", user, "second"), c.agree(),
		withdraw(b, "first"), c.agree(),
		c.put(hub, user, "other"), c.agree(), c.drop(hub, user))
	c.want[user] = "first"
	if err == nil {
		err = c.agree()
	}
	if err != nil {
		return err
	}
	step("all nodes showed the latest open announcement")

	// Only the mark that the hub has relayed can make b hide the entry.
	if err := errors.Join(c.stop(a, true), c.until(func() bool { return c.nodes[b].has[user] == "" })); err != nil {
		return err
	}
	if err := c.expect(hub, user+"="); err != nil {
		return err
	}
	step("both builds hid the announcement of a crashed node")
	return errors.Join(c.stop(b, true), c.stop(hub, true))
}

// shareKey checks that two builds take turns at one announced key, and that the first hides the entry of the second
// after a crash.
func (c *cluster) shareKey(first, second string, step func(string, ...any)) error {
	const a, b, shared, single = 1, 2, "app:shared", "app:single"
	announce := func(id int, key, value string) func() error {
		return func() error { return c.putBy(id, "announce", key, value) }
	}
	err := inOrder(
		func() error { return c.start(a, first) },
		func() error { return c.start(b, second) },
		announce(a, shared, "a"), c.agree,
		announce(b, shared, "b"), c.agree,
		func() error { c.want[shared] = "a"; return c.tell(b, "withdraw "+shared) }, c.agree,
		announce(b, shared, "b"), announce(b, single, "b"), c.agree,
		func() error { return c.stop(b, true) },
		func() error { return c.expect(a, single+"=", shared+"=a") },
		func() error { return c.stop(a, true) },
	)
	if err == nil {
		step("a node restored its announcement after a withdrawal and after a crash of the other build")
	}
	return err
}
