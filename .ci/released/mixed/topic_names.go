package main

import (
	"errors"
	"fmt"
	"slices"
)

// The scenarios in this file check the heads of topics whose names have an alias, or look like one. The table topics in
// .ci/released/service defines the labels.

// exchangeOnAllNames checks that an earlier release and the current build receive each other's events on each kind of name,
// and that stored heads and positions survive an upgrade and a rollback. Node 1 must not be running.
func (c *cluster) exchangeOnAllNames(released, current string, build int, step func(string, ...any)) error {
	labels := []string{"plain", "escaped", "long", "shaped"}
	start := func(id int, program string) func() error { return func() error { return c.start(id, program) } }
	stop := func(id int) func() error { return func() error { return c.stop(id, false) } }
	unsubscribe := func() error { return c.tell(1, "unsubscribe") }
	publish := func(id int, text string) func() error {
		return func() (err error) {
			for _, label := range labels {
				err = errors.Join(err, c.tell(id, "publish-on "+label+" "+text))
			}
			return err
		}
	}
	expect := func(id int, fact string) func() error {
		return func() (err error) {
			for _, label := range labels {
				err = errors.Join(err, c.expect(id, label+":"+fact))
			}
			return err
		}
	}

	err := inOrder(
		start(1, released), start(2, current), publish(1, "a"), publish(2, "b"),
		expect(1, "s1=a"), expect(1, "s2=b"), expect(2, "s1=a"), expect(2, "s2=b"),

		// In the upgrade and the rollback, node 1 starts alone, so that it depends on its store.
		unsubscribe, publish(1, "c"), expect(2, "s1=a,c"), stop(2), stop(1),
		start(1, current), expect(1, "s1=c"), publish(1, "d"), expect(1, "s1=c,d"),
		unsubscribe, publish(1, "e"), stop(1),
		start(1, released), expect(1, "s1=e"), publish(1, "f"), expect(1, "s1=e,f"),

		start(2, current), expect(2, "s1=d,e,f"), publish(2, "g"), expect(1, "s2=g"),
	)
	if err != nil {
		return err
	}
	step("both builds exchanged events on %d kinds of name, through an upgrade and a rollback", len(labels))
	return c.separateNames(current, build >= firstWithNames, step)
}

// separateNames checks two names with the same keys. Node 1 must be running an earlier release, and node 2 the current build.
// Events stay with their name between nodes that separate the names, and reach both names if either end does not. The argument
// separates says whether the release of node 1 does.
func (c *cluster) separateNames(current string, separates bool, step func(string, ...any)) error {
	kept := []string{"room:s2=minutes", "impostor:s3=spam"}
	onOld, fromOld := []string{"room:s3=spam", "impostor:s2=minutes"}, []string{"room:s1=old", "impostor:s1=old"}
	separating := []int{2, 3}
	if separates {
		onOld, fromOld = nil, fromOld[:1]
		separating = append(separating, 1)
	}

	err := inOrder(
		func() error { return c.start(3, current) },
		func() error { return c.tell(2, "publish-on room minutes") },
		func() error { return c.tell(3, "publish-on impostor spam") },
		func() error { return c.expect(1, slices.Concat(kept, onOld)...) },
		func() error { return c.tell(1, "publish-on room old") },
		func() error { return c.expect(2, slices.Concat(kept, fromOld)...) },
		func() error { return c.expect(3, slices.Concat(kept, fromOld)...) },
		c.stopAll,
	)
	if err != nil {
		return err
	}

	for _, id := range separating {
		has := c.nodes[id].has
		wrong := has["room:s3"] + has["impostor:s2"]
		if separates {
			wrong += has["impostor:s1"]
		}
		if wrong != "" {
			return fmt.Errorf("node %d has received %q under the wrong name", id, wrong)
		}
	}
	step("two names with the same keys shared no event between nodes that separate them")
	return nil
}
