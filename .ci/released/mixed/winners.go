package main

import (
	"cmp"
	"errors"
	"fmt"
	"time"
)

// In the scenarios of this file, the holder has records that have won against other writes. Its peer has the losing writes, and
// has lost the winners, although its high-water marks cover them. Only a full exchange (rule G8) can give the winners back to the
// peer, and the exchange repeats until it does. These are the IDs of the nodes.
const holderID, peerID, writerID = 1, 2, 3

// pollInterval is the pause between two checks of a state that the nodes do not print when it changes.
const pollInterval = 200 * time.Millisecond

// replaceTombstones checks that a peer accepts winning tombstones that it has evicted. The peer holds the losing ones as the last
// records of their origin, which is an ended run of a third node.
func (c *cluster) replaceTombstones(peer, current string, holderDials bool, step func(string, ...any)) error {
	// The keys are not under "app:", so the writer does not persist the losers, and its next run cannot republish them.
	var contested, others []string
	for i := range tombstones {
		contested = append(contested, fmt.Sprint("job:", i))
		others = append(others, fmt.Sprint("job:", tombstones+i))
	}
	// deleteOn runs a command for each key on node id, and waits until the peer has the tombstones.
	deleteOn := func(id int, command string, keys []string) error {
		for _, key := range keys {
			if err := c.tell(id, command+" "+key); err != nil {
				return err
			}
		}
		return c.awaitSameRecords(peerID, id, keys)
	}

	// The deletion of a key that a node has never held is exposed, and the budget for exposed tombstones is eight times the limit.
	c.env = []string{"SEEDS_ONLY=1"}
	if err := c.startPair(peer, current, holderDials, fmt.Sprint("TOMBSTONES=", tombstones/8)); err != nil {
		return err
	}
	// Ages do not include transit, so the winners are certain to be the peer's oldest tombstones only if they have arrived
	// before the others are written.
	for _, keys := range [][]string{contested, others} {
		if err := deleteOn(holderID, "delete", keys); err != nil {
			return fmt.Errorf("wait for the holder's deletions: %w", err)
		}
	}
	if err := c.awaitKeys(contested, c.isMissingOn(peerID)); err != nil {
		return fmt.Errorf("wait for the eviction of the winners: %w", err)
	}

	// The writer links only to the peer, so it never sees the winners. It is dial-only, so it writes none of the cluster's own
	// entries, such as the sentinel, which would outlive its run.
	startWriter := func() error { return c.startWith(writerID, current, []string{"DIAL_ONLY=1"}, c.nodes[peerID].addr) }
	if err := startWriter(); err != nil {
		return err
	}
	if err := deleteOn(writerID, "purge", contested); err != nil {
		return fmt.Errorf("wait for the losers: %w", err)
	}
	step("the peer has evicted %d tombstones, and holds older ones of the same keys", len(contested))

	// The writer's next run replaces the descriptor, which is the last record that the holder has of the first run.
	err := inOrder(
		func() error { return c.stop(writerID, false) },
		startWriter,
		func() error { return c.put(writerID, "app:restarted", "yes") },
		c.agree,
		func() error { return c.awaitSameRecords(holderID, writerID, []string{fmt.Sprint("node:", writerID)}) },
		// This run has received the losers too, and is not part of the check.
		func() error { return c.stop(writerID, false) },
	)
	if err != nil {
		return fmt.Errorf("restart the writer: %w", err)
	}
	delete(c.nodes, writerID)

	if err := c.awaitSameRecords(peerID, holderID, contested); err != nil {
		return fmt.Errorf("wait for the winners: %w", err)
	}
	step("the peer has the winning tombstones again")
	return c.endQuietly(step)
}

// replaceOverrides checks that a peer accepts short-lived values that it has deleted. While it is cut off from the holder, the
// peer overrides its tombstones with permanent values, which are older than the short-lived ones and therefore lose to them.
func (c *cluster) replaceOverrides(peer, current string, holderDials bool, step func(string, ...any)) error {
	c.env = []string{"SEEDS_ONLY=1", "TOMBSTONE_TTL=" + tombstoneTTL.String()}
	if err := c.startPair(peer, current, holderDials); err != nil {
		return err
	}
	// An import is a repair, which waits until its node is ready. The peer must therefore be ready before it is cut off.
	if err := errors.Join(c.putBy(peerID, "import", "app:ready", "yes"), c.agree()); err != nil {
		return err
	}
	// One key more than are deleted keeps the holder's origin among the peer's marks.
	if err := errors.Join(c.write(holderID, "short", tombstones+1), c.agree()); err != nil {
		return err
	}

	dialer := peerID
	if holderDials {
		dialer = holderID
	}
	if _, err := c.ask(dialer, "cut"); err != nil {
		return err
	}
	// onPeer runs a command for each contested key, and waits until the peer shows the value.
	onPeer := func(command, value string) error {
		for i := range tombstones {
			key := key(holderID, "short", i)
			if err := c.tell(peerID, fmt.Sprint(command, " ", key, " ", value)); err != nil {
				return err
			}
			if err := c.until(func() bool { return c.nodes[peerID].has[key] == value }); err != nil {
				return fmt.Errorf("%s %s: %w", command, key, err)
			}
		}
		return nil
	}
	if err := onPeer("delete", ""); err != nil {
		return err
	}
	time.Sleep(aged) // a younger tombstone would block the import
	if err := onPeer("import", "permanent"); err != nil {
		return err
	}
	step("the peer has replaced %d short-lived values with older, permanent ones", tombstones)

	if err := c.tell(dialer, "heal"); err != nil {
		return err
	}
	if err := c.agree(); err != nil {
		return fmt.Errorf("wait for the winners: %w", err)
	}
	step("the peer has the short-lived values again")
	return c.endQuietly(step)
}

// startPair starts the holder and its peer, which also gets the environment variables in peerEnv. Only the dialer has a seed, so
// with $SEEDS_ONLY it also dials any link that replaces the first.
func (c *cluster) startPair(peer, holder string, holderDials bool, peerEnv ...string) error {
	if holderDials {
		if err := c.startWith(peerID, peer, peerEnv); err != nil {
			return err
		}
		return c.startWith(holderID, holder, nil, c.nodes[peerID].addr)
	}
	if err := c.startWith(holderID, holder, nil); err != nil {
		return err
	}
	return c.startWith(peerID, peer, peerEnv, c.nodes[holderID].addr)
}

// awaitSameRecords waits until nodes a and b have the same record of each key. It compares revisions, because reads cannot tell
// two tombstones of a key apart.
func (c *cluster) awaitSameRecords(a, b int, keys []string) error {
	return c.awaitKeys(keys, func(key string) (bool, error) {
		onA, errA := c.ask(a, "revision", key)
		onB, errB := c.ask(b, "revision", key)
		return onA == onB && onA != absent, errors.Join(errA, errB)
	})
}

// isMissingOn returns a function that reports whether node id has neither an entry nor a tombstone for a key.
func (c *cluster) isMissingOn(id int) func(key string) (bool, error) {
	return func(key string) (bool, error) {
		revision, err := c.ask(id, "revision", key)
		return revision == absent, err
	}
}

// awaitKeys waits until isDone has returned true for each key. It fails early if a node rejects a frame.
func (c *cluster) awaitKeys(keys []string, isDone func(key string) (bool, error)) error {
	for len(keys) > 0 {
		done, err := isDone(keys[0])
		if err == nil && !done {
			time.Sleep(pollInterval)
			err = c.checkAccepted()
		}
		if err != nil {
			// A timeout kills the nodes, so report it instead of the broken pipe.
			return fmt.Errorf("%d keys remain, first %s: %w", len(keys), keys[0], cmp.Or(c.ctx.Err(), err))
		}
		if done {
			keys = keys[1:]
		}
	}
	return nil
}

// checkAccepted fails if a node has refused or closed a link because of a malformed frame or a violation of the protocol.
func (c *cluster) checkAccepted() error {
	for id := range c.nodes {
		n, err := c.ask(id, "violations")
		if err != nil {
			return err
		}
		if n != "0" {
			return fmt.Errorf("node %d has refused %s links as corrupt or misbehaving", id, n)
		}
	}
	return nil
}

// endQuietly checks that the exchanges have ended and that no frame was rejected, and then stops the nodes.
func (c *cluster) endQuietly(step func(string, ...any)) error {
	return inOrder(func() error { return c.awaitSilence(step) }, c.checkAccepted, c.stopAll)
}
