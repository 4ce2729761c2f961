package sim_test

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// TestRejoiningLosesNoEntries has nodes rejoin the cluster in several ways. In the end, every node must have all
// entries that were never deleted, and no entry that was.
func TestRejoiningLosesNoEntries(t *testing.T) {
	skipIfShort(t, true, "simulates several days for each case")
	for _, tt := range []struct {
		name string
		late bool // node 4 is not started at first
		play func(s stage)
		want []string
	}{
		{
			// The node initially has no seed addresses, and gets them when it restarts.
			name: "runs alone for three hours, then joins an older cluster", late: true,
			play: func(s stage) {
				s.RunFor(40 * time.Hour)
				s.SetSeeds(4, 4)
				s.Start(4)
				s.RunFor(time.Minute)
				s.add(4, "own")
				s.RunFor(3 * time.Hour)
				s.Crash(4)
				s.SetSeeds(4, 0, 1)
				s.RunFor(10 * time.Second)
				s.Start(4)
			},
			want: []string{"own"},
		},
		{
			name: "writes while cut off, and restarts before it returns",
			play: func(s stage) {
				s.RunFor(3 * time.Hour)
				s.Partition([]int{4})
				s.RunFor(time.Hour)
				s.add(4, "written alone")
				s.RunFor(12 * time.Hour)
				s.Restart(4)
				s.RunFor(40 * time.Hour)
				s.Heal()
			},
			want: []string{"written alone"},
		},
		{
			name: "restarts twice after two days",
			play: func(s stage) {
				s.add(0, "deleted")
				s.RunFor(3 * time.Hour)
				s.Crash(4)
				s.RunFor(time.Hour)
				s.remove(0, "deleted")
				s.RunFor(50 * time.Hour)
				s.Start(4)
				s.RunFor(5 * time.Second)
				s.Restart(4)
			},
		},
		{
			name: "writes while cut off, has a peer for a moment, and is cut off again",
			play: func(s stage) {
				s.RunFor(3 * time.Hour)
				s.Partition([]int{4})
				s.RunFor(time.Hour)
				s.add(4, "written alone")
				s.RunFor(50 * time.Hour)
				s.Heal()
				if err := s.RunUntil(func() bool { return len(s.Links(4)) > 0 }, time.Hour); err != nil {
					s.t.Error(err)
				}
				s.Partition([]int{4})
				s.RunFor(50 * time.Hour)
				s.Heal()
			},
			want: []string{"written alone"},
		},
		{
			// Nodes 3 and 4 form a separate cluster for three hours, and then both restart within ten seconds.
			name: "a young network of two joins an older one", late: true,
			play: func(s stage) {
				s.Crash(3)
				s.RunFor(40 * time.Hour)
				s.SetSeeds(3, 4)
				s.SetSeeds(4, 3)
				s.Start(3, 4)
				s.RunFor(time.Minute)
				s.add(3, "of 3")
				s.add(4, "of 4")
				s.RunFor(3 * time.Hour)
				s.Crash(3)
				s.Crash(4)
				s.SetSeeds(3, 0, 1)
				s.SetSeeds(4, 0, 1)
				s.RunFor(10 * time.Second)
				s.Start(3, 4)
			},
			want: []string{"of 3", "of 4"},
		},
		{
			name: "cut off, and writes a key that begins like some of nodes",
			play: func(s stage) {
				s.RunFor(3 * time.Hour)
				s.add(1, "duplicate:before")
				s.Partition([]int{4})
				s.RunFor(time.Hour)
				s.add(4, "duplicate:alone")
				s.RunFor(50 * time.Hour)
				s.Heal()
			},
			want: []string{"duplicate:alone", "duplicate:before"},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := sim.New(sim.Options{
				Nodes: 5, Seed: 1, KeepInfos: true, Timers: sim.Timers{Ping: time.Minute},
			})
			if tt.late {
				s.Start(0, 1, 2, 3)
			} else {
				s.StartAll(10 * time.Millisecond)
			}
			s.RunFor(time.Minute)
			on := stage{s, t}
			tt.play(on)
			on.endsWith(tt.want)
		})
	}
}
