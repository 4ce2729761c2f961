package durabilitytest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// bigKey is not persisted, so its value is lost with the last node that holds it.
const bigKey = "big"

// wantReady checks that node i passes the readiness check.
func (c *cluster) wantReady(i int) {
	if err := c.App(i).CheckReady(); err != nil {
		c.Errorf("hour %d: CheckReady on n%d = %v, want nil", c.Now()/hour, i, err)
	}
}

// wantWaiting checks that node i is not ready because of an oversized entry, and that the error contains text.
func (c *cluster) wantWaiting(i int, text string) {
	if err := c.App(i).CheckReady(); !errors.Is(err, gossip.ErrTooLarge) || !strings.Contains(err.Error(), text) {
		c.Errorf("hour %d: CheckReady on n%d = %v, want ErrTooLarge with %q", c.Now()/hour, i, err, text)
	}
}

// TestLostValueLeavesClusterQuiet loses the only copy of a value that was too large for all other nodes. Nodes with
// higher limits must stop searching for it, say which key it was, and be ready once they are bootstrapped. A node with the
// low limit cannot search. It must not become ready, until the key that its error names has been deleted.
func TestLostValueLeavesClusterQuiet(t *testing.T) {
	n := sized(4, 8, 8) // with eight, most nodes have to dial others
	s := settings{}
	for i := 1; i < n; i++ {
		s[i] = lowValue
	}
	run(t, n, func(c *cluster) {
		// The deletion must work although the value has a timestamp in the future.
		c.must(c.App(0).Put(t.Context(), bigKey, []byte(large), &gossip.WriteOptions{Version: time.Now().Add(10 * day), NoWait: true}))
		c.write(0, numbered(20, "later")) // a request for the value brings these again
		c.RunFor(hour)
		c.Crash(0)
		c.start(0)
		for i := 1; i < n; i++ {
			if i < n-1 {
				delete(s, i)
			}
			c.restart(i)
		}
		c.RunFor(20 * hour)
		c.wantQuiet()
		for i := range n - 1 {
			c.wantWaiting(i, bigKey)
			c.must(c.App(i).Bootstrap())
			c.RunFor(hour)
			c.wantReady(i)
			if got := c.App(i).Status().Withheld; got != 1 || c.logs[i].Count("no member has supplied it") == 0 {
				c.Errorf("n%d has Withheld %d, want 1 and a warning", i, got)
			}
		}
		c.wantWaiting(n-1, fmt.Sprintf("%q needs a Limits.Value of %d", bigKey, len(large)))
		c.must(c.App(n-1).Delete(t.Context(), bigKey, &gossip.WriteOptions{NoWait: true}))
		c.RunFor(hour)
		c.wantReady(n - 1)
		c.wantNoGap(data{bigKey: absent}, 0, 1, n-1)
	}, s.apply)
}

// TestSmallNodeWaitsForPartitionedValue cuts off the only node that holds a large value. A new node with a low limit
// must stay unready however long that lasts, because the rollout would go on to replace the holder.
func TestSmallNodeWaitsForPartitionedValue(t *testing.T) {
	run(t, 3, func(c *cluster) {
		c.must(c.App(0).AddInfo(bigKey, []byte(large), 0))
		c.RunFor(hour)
		c.partition(2*day, 0)
		c.restart(2)
		c.RunFor(day)
		c.wantWaiting(2, bigKey)
	}, settings{1: lowValue, 2: lowValue}.apply)
}

// TestDialOnlyNodeFetchesPastSmallHubs starts a dial-only node in a cluster in which only one member can hold a value,
// whose writer is gone. Whichever member that is, the node must get the value and become ready, even over a line on
// which that takes longer than it keeps a surplus link. With three hubs, the link to the holder is the only surplus one,
// and is due to be closed before the holder has answered.
func TestDialOnlyNodeFetchesPastSmallHubs(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates long periods or many writes")
	}
	fetchPastSmallHubs(t, 3)
	fetchPastSmallHubs(t, 4)
}

func fetchPastSmallHubs(t *testing.T, hubs int) {
	writer, leaf := hubs, hubs+1
	for holder := range hubs {
		t.Run(fmt.Sprintf("holder-%d-of-%d", holder, hubs), func(t *testing.T) {
			s := settings{leaf: func(cfg *gossip.Config) { cfg.DialOnly = true }}
			for i := range hubs {
				if i != holder {
					s[i] = lowValue
				}
			}
			seconds := func(_ int, cfg *gossip.Config) { cfg.Timers.Ping, cfg.Timers.Resolve = 0, 0 }
			runFor(t, 10*time.Second, leaf+1, func(c *cluster) {
				c.stop(leaf)
				c.must(c.App(writer).AddInfo(bigKey, []byte(large), 0))
				c.RunFor(5 * time.Second)
				_, err := c.App(writer).Leave(c.Context())
				c.must(err)
				c.stop(writer)
				c.Faults(fault.Fault{Kind: fault.HostRate, At: c.Now(), For: hour, Nodes: []int{leaf}, Amount: 20_000})
				c.start(leaf)
				c.RunFor(14 * time.Second)
				c.wantNoGap(data{bigKey: large}, leaf)
				c.wantReady(leaf)
			}, s.apply, seconds)
		})
	}
}

// TestDialOnlyNodeDeliversPastSmallHubs is the reverse: the one member that can hold the value must get it from its
// dial-only writer. The writer must then keep that link, instead of closing it as surplus and dialing it again.
func TestDialOnlyNodeDeliversPastSmallHubs(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	const hubs, leaf = 4, 4
	for holder := range hubs {
		s := settings{0: lowValue, 1: lowValue, 2: lowValue, 3: lowValue, leaf: func(cfg *gossip.Config) { cfg.DialOnly = true }}
		delete(s, holder)
		run(t, leaf+1, func(c *cluster) {
			c.must(c.App(leaf).AddInfo(bigKey, []byte(large), 0))
			c.RunFor(3 * hour)
			c.wantNoGap(data{bigKey: large}, holder)
			before := c.App(leaf).Stats().Dials
			c.RunFor(3 * hour)
			if dials := c.App(leaf).Stats().Dials - before; dials > 0 {
				c.Errorf("the idle writer has dialed %d times, with the holder n%d", dials, holder)
			}
		}, s.apply)
	}
}

// TestDialOnlyNodeClosesTheLinksOfItsSearch checks that the link which the writer keeps does not protect its other links, even
// if it leads to the least preferred hub.
func TestDialOnlyNodeClosesTheLinksOfItsSearch(t *testing.T) {
	const hubs, leaf, holder = 7, 7, 1
	s := settings{leaf: func(cfg *gossip.Config) { cfg.DialOnly = true }}
	for i := range hubs {
		if i != holder {
			s[i] = lowValue
		}
	}
	seconds := func(_ int, cfg *gossip.Config) { cfg.Timers.Ping, cfg.Timers.Resolve = 0, 0 }
	runFor(t, 10*time.Second, leaf+1, func(c *cluster) {
		c.must(c.App(leaf).AddInfo(bigKey, []byte(large), 0))
		c.RunFor(90 * time.Second)
		if links := len(c.App(leaf).Outgoing()); links != 3 {
			c.Errorf("the writer has %d links, want 3", links)
		}
	}, s.apply, seconds)
}

// TestPreviousValueIsNotSentAgain leaves a node with the previous value of a withheld entry. That value is all that is left
// of its writer's run, which the other nodes therefore never mention.
func TestPreviousValueIsNotSentAgain(t *testing.T) {
	s := settings{}
	run(t, 3, func(c *cluster) {
		c.put(0, "config:k", "old")
		c.stop(1, 2)
		c.restart(0)
		c.must(c.App(0).AddInfo(bigKey, []byte("old"), 0))
		s[1] = lowValue
		c.start(1)
		c.RunFor(hour)
		c.stop(0)
		c.start(2) // n1 becomes the parent of n2 for the writes of n0
		c.RunFor(hour)
		c.start(0)
		c.RunFor(hour)
		c.write(2, data{bigKey: large, "config:k": large})
		c.RunFor(6 * hour)
		before := c.App(1).Stats().InfosSent
		c.RunFor(2 * day)
		if sent := c.App(1).Stats().InfosSent - before; sent > 8 { // the sentinel and the cluster ID
			c.Errorf("the idle n1 has sent %d entries", sent)
		}
	}, s.apply)
}

// TestJoinerLearnsOfWithheldValue lets a node join while only nodes with low limits are running. The withheld value is
// all that is left of its writer's run. The joiner must count it, and get it when the holder returns from a partition.
func TestJoinerLearnsOfWithheldValue(t *testing.T) {
	run(t, 4, func(c *cluster) {
		c.stop(3)
		c.must(c.App(2).AddInfo(bigKey, []byte(large), 0))
		c.RunFor(hour)
		c.restart(2)
		c.stop(2)
		c.partition(day, 1)
		c.RunFor(3 * hour)
		c.start(3)
		c.RunFor(20 * hour)
		if got := c.App(3).Status().Withheld; got != 1 {
			c.Errorf("the joiner has Withheld %d, want 1", got)
		}
		c.heal()
		c.RunFor(12 * hour)
		c.wantNoGap(data{bigKey: large}, 3)
	}, settings{0: lowValue}.apply)
}
