package main

import (
	"errors"
	"fmt"
	"strings"
)

// The scenarios in this file check the heads of topics whose names have an alias, or look like one. The table topics in
// .ci/released/service defines the labels.

// exchangeOnAllNames checks that the release and the current build receive each other's events on each kind of name,
// and that stored heads and positions survive an upgrade.
func (c *cluster) exchangeOnAllNames(released, current string, step func(string, ...any)) error {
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

		// After the upgrade, node 1 starts alone, so that it depends on its store.
		unsubscribe, publish(1, "c"), expect(2, "s1=a,c"), stop(2), stop(1),
		start(1, current), expect(1, "s1=c"), publish(1, "d"), expect(1, "s1=c,d"),

		start(2, current), expect(2, "s1=d"), publish(2, "e"), expect(1, "s2=e"),
	)
	if err != nil {
		return err
	}
	step("both builds exchanged events on %d kinds of name, through an upgrade", len(labels))
	return c.stopAll()
}

// separateNames checks two names with the same keys. The events of either build must stay with their name.
func (c *cluster) separateNames(released, current string, step func(string, ...any)) error {
	kept := []string{"room:s1=minutes", "impostor:s2=spam", "room:s3=agenda", "impostor:s4=junk"}
	for i, program := range []string{released, released, current, current} {
		label, text, _ := strings.Cut(kept[i], fmt.Sprintf(":s%d=", i+1))
		if err := c.start(i+1, program); err != nil {
			return err
		}
		if err := c.tell(i+1, "publish-on "+label+" "+text); err != nil {
			return err
		}
	}
	for id := range c.nodes {
		if err := c.expect(id, kept...); err != nil {
			return err
		}
	}
	if err := c.stopAll(); err != nil {
		return err
	}
	for id, n := range c.nodes {
		if wrong := n.has["impostor:s1"] + n.has["room:s2"] + n.has["impostor:s3"] + n.has["room:s4"]; wrong != "" {
			return fmt.Errorf("node %d has received %q under the wrong name", id, wrong)
		}
	}
	step("two names with the same keys shared no event")
	return nil
}
