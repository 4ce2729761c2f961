package ratelimit_test

import (
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// A node creates its limiter just after others have become unreachable.
func TestHealthyMemberStandsInForUnreachableOnes(t *testing.T) {
	for _, tt := range []struct {
		// nodes lists the members from the oldest to the youngest: the New one, and those that are Unreachable, Healthy,
		// Restarting or Without a limiter.
		nodes  string
		within time.Duration
	}{
		{nodes: "UNH", within: 700 * ms},
		{nodes: "UNWHW", within: 700 * ms},
		{nodes: "UNUH", within: 700 * ms},
		{nodes: "UUUHN", within: 700 * ms},
		{nodes: "UNRH", within: 700 * ms},
		{nodes: "UNHU", within: 1700 * ms},
	}[:sized(1, 6, 6)] {
		t.Run(tt.nodes, func(t *testing.T) {
			simulate(t, func(s *gossiptest.Sim) {
				d := newDeploy(s, len(tt.nodes), 10)
				d.Start(d.fresh)
				for i := 1; i < d.Len(); i++ {
					s.RunFor(2 * second)
					d.isLate = tt.nodes[i] == 'N' || tt.nodes[i] == 'W'
					d.restart(i)
				}
				d.isLate = false
				s.RunFor(5 * second)

				for i, kind := range tt.nodes {
					if kind == 'U' {
						d.inject(fault.Fault{Kind: fault.Pause, Nodes: []int{i}})
					}
				}
				s.RunFor(ms)
				d.fresh = strings.Index(tt.nodes, "N")
				d.App(d.fresh).limiter = newLimiter(s, d.App(d.fresh).Gossip, "api", 10, day)
				if i := strings.Index(tt.nodes, "R"); i >= 0 {
					d.Crash(i)
					d.Start(i)
				}
				s.RunFor(tt.within)
				d.wantBuckets()
				d.Crash(strings.Index(tt.nodes, "H")) // nothing is lost, so the new node must not warn
				s.RunFor(30 * second)
				d.wantBuckets()
			})
		})
	}
}
