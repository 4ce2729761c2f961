package raft_test

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// TestMembers rediscovers the failures in schedules_test.go by random search. The leader changes the membership at
// about the time that a random server is partitioned, and then another server crashes.
func TestMembers(t *testing.T) {
	if testing.Short() {
		t.Skip("searches up to 100 seeds for each failure")
	}
	for _, test := range []struct {
		what    string
		servers int
		why     string
		change  func(leader *server, self, other raft.ServerID)
	}{
		{"demotes itself", 3, "has shut down",
			func(l *server, self, _ raft.ServerID) { l.DemoteVoter(self, 0, 0) }},
		{"removes itself", 2, "there is no leader",
			func(l *server, self, _ raft.ServerID) { l.RemoveServer(self, 0, 0) }},
		{"demotes another", 3, "there is no leader",
			func(l *server, _, other raft.ServerID) { l.DemoteVoter(other, 0, 0) }},
	} {
		t.Run(test.what, func(t *testing.T) {
			fails(t, 100, test.why, func(s *gossiptest.Sim) {
				c, order := newCluster(s, test.servers), s.Rand().Perm(test.servers)
				s.Faults(fault.Fault{
					Kind: fault.Partition, At: 10 * time.Second, For: 6 * time.Second, Nodes: order[:1],
				})
				s.At(9850*time.Millisecond+time.Duration(s.Rand().IntN(500))*time.Millisecond, func() {
					a, other := leader(c), order[1]
					if other == a {
						other = order[0]
					}
					s.Do("the leader "+test.what, func() { test.change(c.App(a), id(a), id(other)) })
				})
				if len(order) > 2 { // Crash a server only if the others still form a majority.
					s.At(15*time.Second, func() { s.Do("a server crashes", func() { c.Crash(order[2]) }) })
				}
				s.RunFor(16 * time.Second)
				works(s, c)
			})
		})
	}
}
