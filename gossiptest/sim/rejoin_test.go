package sim_test

import (
	"cmp"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// TestRejoinAfterLongOutage simulates outages of more than a day and checks the final entries on every node.
func TestRejoinAfterLongOutage(t *testing.T) {
	skipIfShort(t, true, "simulates several days for each case")
	for _, tt := range []struct {
		name  string
		nodes int
		keep  bool
		ping  time.Duration // ping interval; zero means one minute
		play  func(s stage)
		want  []string

		tombstoneTTL time.Duration
	}{
		{
			// By the time the node rejoins, the uptime that it read from disk at startup is a week out of date.
			name: "cut off, a week after a restart", nodes: 5, keep: true,
			play: func(s stage) {
				s.RunFor(3 * time.Hour)
				s.Restart(4)
				s.RunFor(7 * day)
				s.Partition([]int{4})
				s.RunFor(time.Hour)
				s.add(4, "written alone")
				s.RunFor(50 * time.Hour)
				s.Heal()
			},
			want: []string{"written alone"},
		},
		{
			// The other node was replaced, so it has an empty disk and has run for only a minute when the two
			// connect. It is the cluster's seed, so its resolver returns only its own address.
			name: "survivor of two meets an empty node", nodes: 2,
			play: func(s stage) {
				s.SetSeeds(0, 0)
				s.SetSeeds(1, 0)
				s.add(1, "of 1")
				s.add(0, "of 0")
				s.Crash(0)
				s.RunFor(26 * time.Hour)
				s.Wipe(0)
				s.Partition([]int{0})
				s.Start(0)
				s.RunFor(10 * time.Minute)
				s.Heal()
			},
			want: []string{"of 0", "of 1"},
		},
		{
			name: "survivor of three meets two empty nodes", nodes: 3,
			play: func(s stage) {
				s.add(1, "of 1")
				s.add(0, "of 0")
				s.Crash(0)
				s.Crash(1)
				s.RunFor(26 * time.Hour)
				s.Wipe(0)
				s.Wipe(1)
				s.Partition([]int{2})
				s.Start(0, 1)
				s.RunFor(10 * time.Minute)
				s.Heal()
			},
			want: []string{"of 0", "of 1"},
		},
		{
			// The node's network interface comes up ten minutes after the node starts.
			name: "down, and unreachable at its start", nodes: 5, keep: true,
			play: func(s stage) {
				s.missesDeletion(4)
				s.Partition([]int{4})
				s.Start(4)
				s.RunFor(10 * time.Minute)
				s.Heal()
			},
		},
		{
			name: "cut off for three days, with a restart in between", nodes: 5, keep: true,
			play: func(s stage) {
				s.add(0, "deleted")
				s.RunFor(3 * time.Hour)
				s.Partition([]int{4})
				s.RunFor(time.Hour)
				s.remove(0, "deleted")
				s.RunFor(12 * time.Hour)
				s.Restart(4)
				s.RunFor(60 * time.Hour)
				s.Heal()
			},
		},
		{
			// The first link closes almost immediately.
			name: "cut off, and again as it returns", nodes: 5,
			play: func(s stage) {
				s.add(0, "deleted")
				s.RunFor(3 * time.Hour)
				s.Partition([]int{4})
				s.RunFor(time.Hour)
				s.remove(0, "deleted")
				s.RunFor(50 * time.Hour)
				s.Heal()
				if err := s.RunUntil(func() bool { return len(s.Links(4)) > 0 }, time.Hour); err != nil {
					s.t.Error(err)
				}
				s.Partition([]int{4})
				s.RunFor(10 * time.Minute)
				s.Heal()
			},
		},
		{
			name: "down, and its clock is set as it returns", nodes: 5, keep: true,
			play: func(s stage) {
				s.missesDeletion(4)
				s.Partition([]int{4})
				s.Start(4)
				s.RunFor(time.Second)
				s.SetClock(4, 50*time.Hour, 0)
				s.Heal()
			},
		},
		{
			name: "down, and cut off again as it returns", nodes: 5, keep: true,
			play: func(s stage) { s.returnsForMoment(4) },
		},
		{
			name: "down, and cut off again as it returns, and restarted there", nodes: 5, keep: true,
			play: func(s stage) {
				s.returnsForMoment(4)
				s.Restart(4)
				s.RunFor(30 * time.Minute)
			},
		},
		{
			// The node starts alone, with only its uptime on disk.
			name: "started alone without infos, and restarted", nodes: 5, keep: true,
			play: func(s stage) {
				s.RunFor(3 * time.Hour)
				s.Partition([]int{4})
				s.Restart(4)
				s.RunFor(time.Hour)
				s.add(4, "written alone")
				s.RunFor(9 * time.Hour)
				s.Restart(4)
				s.RunFor(30 * time.Hour)
				s.Heal()
			},
			want: []string{"written alone"},
		},
		{
			name: "cut off, written to, and restarted within the hour", nodes: 5, keep: true,
			play: func(s stage) {
				s.RunFor(3*time.Hour + 25*time.Minute)
				s.Partition([]int{4})
				s.RunFor(20 * time.Minute)
				s.add(4, "written alone")
				s.RunFor(10 * time.Minute)
				s.Restart(4)
				s.RunFor(30 * time.Hour)
			},
			want: []string{"written alone"},
		},
		{
			// Applications typically write their data immediately after starting.
			name: "starts alone and writes immediately", nodes: 3, keep: true, ping: time.Second,
			play: func(s stage) {
				s.add(0, "before")
				s.RunFor(3 * time.Hour)
				s.Crash(2)
				s.Partition([]int{2})
				s.Start(2)
				s.add(2, "written at once")
				s.RunFor(26 * time.Hour)
			},
			want: []string{"before", "written at once"},
		},
		{
			name: "down for 24 hours and a half", nodes: 5, keep: true,
			play: func(s stage) {
				s.add(0, "deleted")
				s.RunFor(3*time.Hour + 2*time.Minute)
				s.Crash(4)
				s.RunFor(time.Minute)
				s.remove(0, "deleted")
				s.RunFor(24*time.Hour + 30*time.Minute)
				s.Start(4)
			},
		},
		{
			// Each side of the partition deletes one of node 1's entries, so both hold the same number of them.
			name: "two parts that each delete an info", nodes: 5,
			play: func(s stage) {
				s.add(1, "a")
				s.add(1, "b")
				s.RunFor(3 * time.Hour)
				s.Partition([]int{3, 4})
				s.RunFor(time.Hour)
				s.remove(0, "a")
				s.remove(4, "b")
				s.RunFor(50 * time.Hour)
				s.Heal()
			},
		},
		{
			name: "partition and an entry with a TTL of 30 days", nodes: 5,
			play: func(s stage) {
				s.addFor(1, "a", 30*day)
				s.RunFor(3 * time.Hour)
				s.Partition([]int{3, 4})
				s.RunFor(time.Hour)
				s.remove(0, "a")
				s.RunFor(50 * time.Hour)
				s.Heal()
			},
		},
		{
			name: "two parts for 31 times TombstoneTTL", nodes: 5, tombstoneTTL: time.Hour,
			play: func(s stage) {
				s.add(1, "a")
				s.add(1, "b")
				s.RunFor(time.Hour)
				s.Partition([]int{3, 4})
				s.RunFor(time.Hour)
				s.remove(0, "a")
				s.remove(4, "b")
				s.RunFor(31 * time.Hour)
			},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s := sim.New(sim.Options{
				Nodes: tt.nodes, Seed: 1, KeepInfos: tt.keep,
				Timers: sim.Timers{Ping: cmp.Or(tt.ping, time.Minute), TombstoneTTL: tt.tombstoneTTL},
			})
			s.StartAll(10 * time.Millisecond)
			s.RunFor(time.Minute)
			on := stage{s, t}
			tt.play(on)
			s.Heal()
			on.endsWith(tt.want)
		})
	}
}

// returnsForMoment has a node miss a deletion, rejoin after two days, and lose its first link before it has caught
// up. The node stays isolated afterward.
func (s stage) returnsForMoment(node int) {
	s.t.Helper()
	s.missesDeletion(node)
	s.Start(node)
	if err := s.RunUntil(func() bool { return len(s.Links(node)) > 0 }, time.Hour); err != nil {
		s.t.Fatal(err)
	}
	s.Partition([]int{node})
	s.RunFor(10 * time.Minute)
}

// missesDeletion stops a node while the others delete an entry and garbage-collect its tombstone.
func (s stage) missesDeletion(node int) {
	s.t.Helper()
	s.add(0, "deleted")
	s.RunFor(3 * time.Hour)
	s.Crash(node)
	s.RunFor(time.Hour)
	s.remove(0, "deleted")
	s.RunFor(50 * time.Hour)
}
