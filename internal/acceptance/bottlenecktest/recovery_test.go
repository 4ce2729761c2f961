package bottlenecktest

import (
	"crypto/rand"
	"os"
	"testing"
	"time"
)

// recovers checks that each cluster recovers from a fault within the limit. The fault has ended when the function returns.
func recovers(t *testing.T, limit time.Duration, fault func(*cluster), layouts ...layout) {
	t.Parallel()
	for _, l := range layouts {
		if l.runs() == 0 {
			continue
		}
		t.Run(l.String(), func(t *testing.T) {
			t.Parallel()
			var all []time.Duration
			for range l.runs() {
				l.play(t, func(c *cluster) {
					fault(c)
					took, err := c.recovery(limit)
					if err != nil {
						c.t.Errorf("the cluster has not recovered within %v: %v", limit, err)
					}
					all = append(all, took)
				})
			}
			t.Logf("recovered after %v", all)
		})
	}
}

// runs returns how often a case is repeated in this run of the tests.
func (l layout) runs() int {
	isFull := os.Getenv("GRAPEVINE_FULL") == "1"
	switch {
	case isFull && l.nodes >= 100:
		return 3
	case isFull:
		return 10
	case l.nodes > 30, l.nodes > 10 && testing.Short():
		return 0
	}
	return 1
}

func outage(c *cluster) { c.net.cut(20*time.Second, everywhere) }

// Without rule O19, the dials of the nodes keep the queue full for good in most of these cases.
func TestOutage(t *testing.T) {
	recovers(t, 30*time.Second, outage,
		layout{nodes: 10, capacity: 200, unit: messages},
		layout{nodes: 20, capacity: 600, unit: messages},
		layout{nodes: 50, capacity: 3000, unit: messages},
		layout{nodes: 10, capacity: 200, unit: messages, anySeed: true},
		layout{nodes: 20, capacity: 600, unit: messages, anySeed: true},
		layout{nodes: 50, capacity: 3000, unit: messages, anySeed: true},
		layout{nodes: 10, capacity: 300, unit: packets},
		layout{nodes: 30, capacity: 1500, unit: packets},
		layout{nodes: 10, capacity: 500, unit: kilobits},
		layout{nodes: 30, capacity: 2600, unit: kilobits},
		layout{nodes: 100, capacity: 20_000, unit: kilobits},
	)
}

// If the seeds have other addresses than they advertise, the nodes probe them all after the outage (rule O14).
func TestOutageWithManySeeds(t *testing.T) {
	recovers(t, time.Minute, outage,
		layout{nodes: 10, capacity: 500, unit: kilobits, allSeeds: true},
		layout{nodes: 10, capacity: 600, unit: kilobits, allSeeds: true, aliases: true},
		layout{nodes: 30, capacity: 3000, unit: kilobits, allSeeds: true, aliases: true},
	)
}

// An outage of a few seconds ends before the dials time out, or even before the links do. After a minute, the nodes suspect all members.
func TestOutagesOfOtherLengths(t *testing.T) {
	t.Parallel()
	for _, d := range []time.Duration{4 * time.Second, 7 * time.Second, 65 * time.Second} {
		t.Run(d.String(), func(t *testing.T) {
			recovers(t, time.Minute, func(c *cluster) { c.net.cut(d, everywhere) },
				layout{nodes: 10, capacity: 200, unit: messages, anySeed: true},
				layout{nodes: 10, capacity: 600, unit: kilobits},
				layout{nodes: 30, capacity: 3000, unit: kilobits},
			)
		})
	}
}

// Other traffic leaves the cluster a fiftieth of the link for a while, and the queue is short meanwhile.
func TestCongestionByOtherTraffic(t *testing.T) {
	congest := func(c *cluster) {
		room := c.net.maxQueue
		c.net.locked(func() { c.net.capacity, c.net.maxQueue = c.capacity/50, 50 })
		time.Sleep(30 * time.Second)
		c.net.locked(func() { c.net.capacity, c.net.maxQueue = c.capacity, room })
	}
	recovers(t, time.Minute, congest,
		layout{nodes: 10, capacity: 250, unit: messages},
		layout{nodes: 10, capacity: 250, unit: messages, anySeed: true},
		layout{nodes: 10, capacity: 600, unit: kilobits},
	)
}

// No node is cut off, because each keeps the links within its site. The limit on dials to suspected members (rule O11) applies.
func TestPartitionBetweenSites(t *testing.T) {
	recovers(t, 30*time.Second, func(c *cluster) { c.net.cut(20*time.Second, betweenSites) },
		layout{nodes: 10, capacity: 150, unit: messages, hasSites: true},
		layout{nodes: 10, capacity: 150, unit: messages, hasSites: true, anySeed: true},
		layout{nodes: 10, capacity: 150, unit: packets, hasSites: true},
		layout{nodes: 10, capacity: 400, unit: kilobits, hasSites: true},
		layout{nodes: 30, capacity: 1000, unit: kilobits, hasSites: true},
	)
}

func TestRestartOfAllNodes(t *testing.T) {
	restart := func(c *cluster) {
		c.stop(0, c.nodes)
		c.start(0, c.nodes)
	}
	recovers(t, 30*time.Second, restart,
		layout{nodes: 10, capacity: 200, unit: messages},
		layout{nodes: 10, capacity: 200, unit: messages, anySeed: true},
		layout{nodes: 10, capacity: 300, unit: packets},
		layout{nodes: 10, capacity: 500, unit: kilobits},
		layout{nodes: 30, capacity: 2600, unit: kilobits},
	)
}

// One node writes 1 MB, so at least 9 MB must pass the bottleneck, which takes 20 s at 4 Mbit/s.
func TestBurst(t *testing.T) {
	burst := func(c *cluster) {
		for range 100 {
			value := make([]byte, 10_000)
			rand.Read(value)
			c.put(0, value)
		}
	}
	recovers(t, 2*time.Minute, burst,
		layout{nodes: 10, capacity: 400, unit: messages},
		layout{nodes: 10, capacity: 400, unit: messages, anySeed: true},
		layout{nodes: 10, capacity: 800, unit: packets},
		layout{nodes: 10, capacity: 4000, unit: kilobits},
	)
}

// Rule O19 applies only to the three hubs.
func TestOutageWithDialOnlyNodes(t *testing.T) {
	recovers(t, 30*time.Second, outage,
		layout{nodes: 10, capacity: 200, unit: messages, dialOnly: true},
		layout{nodes: 10, capacity: 200, unit: messages, dialOnly: true, anySeed: true},
		layout{nodes: 10, capacity: 300, unit: packets, dialOnly: true},
		layout{nodes: 10, capacity: 500, unit: kilobits, dialOnly: true},
		layout{nodes: 30, capacity: 2600, unit: kilobits, dialOnly: true},
	)
}

// These capacities are too low for a recovery with the default timers. The test follows the advice in docs/failures.md.
func TestLongerTimersEndStorm(t *testing.T) {
	t.Parallel()
	wantCalm := func(c *cluster, after string) {
		c.put(0, nil)
		time.Sleep(4 * time.Minute)
		if rate, err := c.net.rate(time.Minute), c.disagreement(); err != nil || rate > c.capacity/2 {
			c.t.Errorf("five minutes after %s, the traffic is %.0f %s/s, and the error is %v", after, rate, c.unit, err)
		}
	}
	for _, l := range []layout{{nodes: 10, capacity: 110, unit: messages}, {nodes: 10, capacity: 250, unit: kilobits}} {
		t.Run(l.String(), func(t *testing.T) {
			l.play(t, func(c *cluster) {
				outage(c)
				time.Sleep(30 * time.Second)
				c.stop(0, c.nodes)
				c.ping, c.dial = 5*time.Second, time.Minute
				c.start(0, c.nodes)
				wantCalm(c, "the restart")
				outage(c)
				wantCalm(c, "another outage")
			})
		})
	}
}
