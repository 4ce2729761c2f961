package main

import (
	"errors"
	"fmt"
)

// absent is a node's answer about a key that it does not have.
const absent = "absent"

// awaitRevisions checks WaitRevision for writes that the release has made or relayed. The two current nodes are
// dial-only, so everything that passes between them goes through the release.
func (c *cluster) awaitRevisions(released, current string, step func(string, ...any)) error {
	const hub, writer, reader, rounds = 1, 2, 3, 10
	if err := c.start(hub, released); err != nil {
		return err
	}
	c.env = []string{"DIAL_ONLY=1"}
	if err := errors.Join(c.start(writer, current), c.start(reader, current)); err != nil {
		return err
	}
	// check takes a revision on the writer, and compares what the reader reads after it has waited.
	check := func(key, want string, timeoutMillis int) error {
		revision, err := c.ask(writer, "revision", key)
		if err != nil {
			return err
		}
		got, err := c.ask(reader, "await", key, revision, timeoutMillis)
		if err == nil && got != want {
			err = fmt.Errorf("after waiting for a revision of %s, node %d answered %q, want %q", key, reader, got, want)
		}
		return err
	}
	const patience = 30_000
	for i := range rounds {
		key := key(writer, "revision", i%2)
		for _, by := range []int{writer, hub} {
			value := fmt.Sprint(by, "-", i)
			// The writer makes the revision of the hub's write once that has arrived.
			seen := func(want string) error {
				return c.until(func() bool { return by == writer || c.nodes[writer].has[key] == want })
			}
			if err := errors.Join(c.put(by, key, value), seen(value), check(key, value, patience)); err != nil {
				return err
			}
			if err := errors.Join(c.agree(), c.drop(by, key), seen(""), check(key, absent, patience), c.agree()); err != nil {
				return err
			}
		}
	}
	step("a node read %d writes and deletions after waiting for them", 4*rounds)

	if err := errors.Join(c.stop(hub, false), c.put(writer, "app:cut-off", "v")); err != nil {
		return err
	}
	if err := check("app:cut-off", "context-deadline-exceeded", 300); err != nil {
		return fmt.Errorf("without the hub: %w", err)
	}
	return errors.Join(c.stop(writer, true), c.stop(reader, true))
}

// ask sends a command to node id, and returns its answer.
func (c *cluster) ask(id int, command ...any) (string, error) {
	n := c.nodes[id]
	n.answer = ""
	if _, err := fmt.Fprintln(n.in, command...); err != nil {
		return "", err
	}
	err := c.until(func() bool { return n.answer != "" })
	return n.answer, err
}
