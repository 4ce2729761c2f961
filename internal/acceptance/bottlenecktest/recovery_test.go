package bottlenecktest

import (
	"crypto/rand"
	"os"
	"testing"
	"time"
)

// recovers checks that each cluster recovers from a fault within the limit. The fault has ended when the function returns.
func recovers(t *testing.T, limit time.Duration, fault func(*cluster), layouts ...layout) {
	for _, l := range sampleLayouts(t, layouts...) {
		t.Run(l.String(), func(t *testing.T) {
			l.play(t, 1, func(c *cluster) {
				fault(c)
				took, err := c.recovery(limit)
				if err != nil {
					c.Fatalf("the cluster has not recovered within %v: %v", limit, err)
				}
				c.Logf("recovered after %v", took)
			})
		})
	}
}

// sample returns the first row of a table under -short, all rows with GRAPEVINE_FULL=1, and otherwise the first two.
func sample[T any](rows ...T) []T {
	switch {
	case os.Getenv("GRAPEVINE_FULL") == "1":
		return rows
	case testing.Short():
		return rows[:1]
	}
	return rows[:2]
}

// sampleLayouts is like sample. Under -short, it also halves the clusters, which then run the same code but have no storms. Only TestOutage
// keeps its size, so that the short tests notice one.
func sampleLayouts(t *testing.T, layouts ...layout) []layout {
	layouts = sample(layouts...)
	if testing.Short() && t.Name() != "TestOutage" {
		layouts[0].nodes /= 2
	}
	return layouts
}

func outage(c *cluster) { c.cutFor(20*time.Second, c.net.cutAll) }

// Without rule O19, the dials of the nodes keep the queue full for good in most of these cases.
func TestOutage(t *testing.T) {
	recovers(t, 30*time.Second, outage,
		layout{nodes: 10, capacity: 200, unit: messages},
		layout{nodes: 10, capacity: 500, unit: kilobits},
		layout{nodes: 20, capacity: 600, unit: messages},
		layout{nodes: 50, capacity: 3000, unit: messages},
		layout{nodes: 10, capacity: 200, unit: messages, anySeed: true},
		layout{nodes: 20, capacity: 600, unit: messages, anySeed: true},
		layout{nodes: 50, capacity: 3000, unit: messages, anySeed: true},
		layout{nodes: 10, capacity: 300, unit: packets},
		layout{nodes: 30, capacity: 1500, unit: packets},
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
	for _, d := range sample(7*time.Second, 65*time.Second, 4*time.Second) {
		t.Run(d.String(), func(t *testing.T) {
			recovers(t, time.Minute, func(c *cluster) { c.cutFor(d, c.net.cutAll) },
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
		c.net.limit(c.capacity/50, 50)
		c.RunFor(30 * time.Second)
		c.net.limit(c.capacity, 0)
	}
	recovers(t, time.Minute, congest,
		layout{nodes: 10, capacity: 250, unit: messages, anySeed: true},
		layout{nodes: 10, capacity: 600, unit: kilobits},
		layout{nodes: 10, capacity: 250, unit: messages},
	)
}

// No node is cut off, because each keeps the links within its site. The limit on dials to suspected members (rule O11) applies.
func TestPartitionBetweenSites(t *testing.T) {
	recovers(t, 30*time.Second, func(c *cluster) { c.cutFor(20*time.Second, c.net.cutSites) },
		layout{nodes: 10, capacity: 150, unit: messages, hasSites: true, anySeed: true},
		layout{nodes: 10, capacity: 150, unit: packets, hasSites: true},
		layout{nodes: 10, capacity: 150, unit: messages, hasSites: true},
		layout{nodes: 10, capacity: 400, unit: kilobits, hasSites: true},
		layout{nodes: 30, capacity: 1000, unit: kilobits, hasSites: true},
	)
}

func TestRestartOfAllNodes(t *testing.T) {
	recovers(t, 30*time.Second, (*cluster).restart,
		layout{nodes: 10, capacity: 300, unit: packets},
		layout{nodes: 10, capacity: 200, unit: messages, anySeed: true},
		layout{nodes: 10, capacity: 200, unit: messages},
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
		layout{nodes: 10, capacity: 4000, unit: kilobits},
		layout{nodes: 10, capacity: 400, unit: messages, anySeed: true},
		layout{nodes: 10, capacity: 800, unit: packets},
	)
}

// Rule O19 applies only to the three hubs.
func TestOutageWithDialOnlyNodes(t *testing.T) {
	recovers(t, 30*time.Second, outage,
		layout{nodes: 10, capacity: 200, unit: messages, dialOnly: true, anySeed: true},
		layout{nodes: 10, capacity: 500, unit: kilobits, dialOnly: true},
		layout{nodes: 10, capacity: 200, unit: messages, dialOnly: true},
		layout{nodes: 10, capacity: 300, unit: packets, dialOnly: true},
		layout{nodes: 30, capacity: 2600, unit: kilobits, dialOnly: true},
	)
}

// These capacities are too low for a recovery with the default timers. The test follows the advice in docs/failures.md.
func TestLongerTimersEndStorm(t *testing.T) {
	wantCalm := func(c *cluster, after string) {
		c.put(0, nil)
		c.RunFor(4 * time.Minute)
		if rate, err := c.rate(time.Minute), c.disagreement(); err != nil || rate > c.capacity/2 {
			c.Errorf("five minutes after %s, the traffic is %.0f %s/s, and the error is %v", after, rate, c.unit, err)
		}
	}
	for _, l := range sampleLayouts(t, layout{nodes: 10, capacity: 110, unit: messages}, layout{nodes: 10, capacity: 250, unit: kilobits}) {
		t.Run(l.String(), func(t *testing.T) {
			l.play(t, 1, func(c *cluster) {
				outage(c)
				c.RunFor(30 * time.Second)
				c.ping, c.dial = 5*time.Second, time.Minute
				c.restart()
				wantCalm(c, "the restart")
				outage(c)
				wantCalm(c, "another outage")
			})
		})
	}
}
