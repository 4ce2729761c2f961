package bottlenecktest

import (
	"flag"
	"fmt"
	"testing"
	"time"
)

var lowest = flag.Bool("lowest", false, "measure the lowest capacity at which a cluster recovers")

// TestLowestCapacity prints the table in docs/benchmarks.md. It lowers the capacity by a fifth at a time, until one of five
// clusters has not recovered two minutes after an outage.
func TestLowestCapacity(t *testing.T) {
	if !*lowest {
		t.Skip("this is a measurement: use -lowest")
	}
	for _, l := range []layout{
		{nodes: 10, capacity: 500, unit: messages},
		{nodes: 30, capacity: 5000, unit: messages},
		{nodes: 10, capacity: 1250, unit: kilobits},
		{nodes: 30, capacity: 20_000, unit: kilobits},
	} {
		t.Run(fmt.Sprintf("%d_nodes_%s", l.nodes, l.unit), func(t *testing.T) {
			var enough, idle float64
			for ; l.alwaysRecovers(t, &idle); l.capacity *= 0.8 {
				enough = l.capacity
			}
			if enough == 0 {
				t.Fatalf("the first capacity, %.0f %s/s, is too low", l.capacity, l.unit)
			}
			t.Logf("idle: %.0f %s/s; lowest capacity: %.0f", idle, l.unit, enough)
		})
	}
}

// alwaysRecovers reports whether five clusters recover from an outage. It stores the idle traffic of the last one in *idle.
func (l layout) alwaysRecovers(t *testing.T, idle *float64) bool {
	var err error
	l.play(t, 5, func(c *cluster) {
		if err == nil {
			outage(c)
			_, err = c.recovery(2 * time.Minute)
			*idle = c.idle
		}
	})
	return err == nil
}
