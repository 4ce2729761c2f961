package main

import (
	"errors"
	"fmt"
	"strings"
)

// The scenarios in this file run builds of .ci/released/service. Its package comment
// describes the commands and the keys. Node 1 is named "s1", and so on.

// tell sends commands to node id.
func (c *cluster) tell(id int, commands ...string) error {
	_, err := fmt.Fprintln(c.nodes[id].in, strings.Join(commands, "\n"))
	return err
}

// expect waits until node id reports each of the facts, which have the form "key=value".
func (c *cluster) expect(id int, facts ...string) error {
	n := c.nodes[id]
	for _, fact := range facts {
		key, want, _ := strings.Cut(fact, "=")
		if err := c.until(func() bool { return n.has[key] == want }); err != nil {
			return fmt.Errorf("node %d has %s=%s, want %s: %w", id, key, n.has[key], want, err)
		}
	}
	return nil
}

// inOrder calls the functions until one of them fails.
func inOrder(steps ...func() error) error {
	for _, f := range steps {
		if err := f(); err != nil {
			return err
		}
	}
	return nil
}

// exchange checks that the release and the current build call each other, receive each other's events and
// add to one counter. It then upgrades the release, which must neither repeat an event nor lose a count.
func (c *cluster) exchange(released, current string, step func(string, ...any)) error {
	both := func(f func(id int) error) func() error {
		return func() error { return inOrder(func() error { return f(1) }, func() error { return f(2) }) }
	}
	err := inOrder(
		func() error { return c.start(1, released) },
		func() error { return c.start(2, current) },
		both(func(id int) error { return c.expect(id, "member:s1=joined", "member:s2=joined") }),
		both(func(id int) error { return c.tell(id, fmt.Sprint("add ", id), "publish a", "publish b", "query") }),
		both(func(id int) error {
			return c.expect(id, "count=3", "events:s1=a,b", "events:s2=a,b", "answers=s1,s2")
		}),
		func() error { return c.tell(1, "unsubscribe", "add 10", "publish c") },
		func() error { return c.stop(1, false) },
		func() error { return c.expect(2, "member:s1=left", "count=13", "events:s1=a,b,c") },
		func() error { return c.tell(2, "publish d") },
		func() error { return c.start(1, current) },
		func() error { return c.tell(1, "add 100", "publish e") },
		func() error { return c.expect(1, "count=113", "events:s1=c,e", "events:s2=d") },
		func() error { return c.expect(2, "count=113", "events:s1=a,b,c,e") },
		c.stopAll,
	)
	if err == nil {
		step("both builds exchanged calls, events and counts, and an upgrade lost none")
	}
	return err
}

// resume checks that the current build reads the counter share, the events and the events.Position that the
// release has stored. The node runs alone, so no peer can supply what the store loses.
func (c *cluster) resume(released, current string, step func(string, ...any)) error {
	err := inOrder(
		func() error { return c.start(1, released) },
		func() error { return c.tell(1, "add 5", "publish a", "publish b") },
		func() error { return c.expect(1, "events:s1=a,b") },
		func() error { return c.tell(1, "unsubscribe", "publish c", "publish d") },
		c.stopAll,
		func() error { return c.start(1, current) },
		func() error { return c.expect(1, "count=5", "events:s1=c,d") },
		func() error { return c.tell(1, "add 2", "publish e") },
		func() error { return c.expect(1, "count=7", "events:s1=c,d,e") },
		c.stopAll,
	)
	if err != nil {
		return err
	}
	step("the current build has the stored count, and resumed the stored events from the stored position")
	return nil
}

// shutDown stops one build with Shutdown while the other keeps calling it. The caller must have no call in doubt, see the member
// leave, and receive its last writes.
func (c *cluster) shutDown(caller, leaver string, step func(string, ...any)) error {
	err := inOrder(
		func() error { return c.start(1, caller) },
		func() error { return c.start(2, leaver) },
		func() error { return c.expect(1, "member:s2=joined") },
		func() error { return c.tell(1, "call s2") },
		func() error { return c.expect(1, "calls=running") },
		func() error { return c.tell(2, "add 7", "publish last") },
		func() error { return c.stop(2, false) },
		func() error { return c.expect(1, "calls=0-in-doubt", "member:s2=left", "count=7", "events:s2=last") },
		func() error { return c.stop(1, false) },
	)
	if err == nil {
		step("the node left with no call in doubt, and its last writes arrived")
	}
	return err
}

// route checks calls to and from dial-only nodes of both builds.
func (c *cluster) route(released, current string, step func(string, ...any)) error {
	start := func(id int, program string, env ...string) func() error {
		return func() error { c.env = env; return c.start(id, program) }
	}
	ask := func(from, to int) func() error {
		return func() error {
			return errors.Join(c.tell(from, fmt.Sprint("ask s", to)), c.expect(from, fmt.Sprintf("asked:s%d=ok", to)))
		}
	}
	err := inOrder(
		start(1, released), start(2, current, "DIAL_ONLY=1"), start(3, current, "DIAL_ONLY=1"),
		ask(2, 1), ask(1, 2), ask(2, 3),
		start(4, current), start(5, released, "DIAL_ONLY=1"),
		ask(4, 2), ask(3, 2), ask(5, 4), ask(4, 5),
		c.stopAll,
	)
	if err == nil {
		step("dial-only nodes could be called through a hub that relays calls")
	}
	return err
}
