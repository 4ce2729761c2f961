package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// TestOutageLongerThanTombstoneTTL has some nodes miss a deletion and return 50 hours later, after its tombstone
// has aged. They must drop the deleted entry, and all nodes must receive the entries written in the
// meantime. The deletion must also hold if all nodes were down.
func TestOutageLongerThanTombstoneTTL(t *testing.T) {
	const away = 50 * time.Hour
	crash := func(nodes ...int) func(*sim.Swarm) {
		return func(s *sim.Swarm) {
			for _, i := range nodes {
				s.Crash(i)
			}
		}
	}
	start := func(nodes ...int) func(*sim.Swarm) { return func(s *sim.Swarm) { s.Start(nodes...) } }
	restart := func(s *sim.Swarm, node int) { s.Crash(node); s.Start(node) }
	cut := func(part ...int) func(*sim.Swarm) { return func(s *sim.Swarm) { s.Partition(part) } }
	for _, tt := range []struct {
		name     string
		leave    func(*sim.Swarm)
		last     func(*sim.Swarm) // runs an hour after the deletion
		comeBack func(*sim.Swarm)
		deletes  int   // the node that deletes
		writes   []int // nodes that write meanwhile
	}{
		{name: "cut off", leave: cut(4), comeBack: (*sim.Swarm).Heal, writes: []int{0, 4}},
		{name: "down", leave: crash(4), comeBack: start(4), writes: []int{0}},
		{name: "all but one down", leave: crash(0, 1, 2, 3), comeBack: start(0, 1, 2, 3), deletes: 4, writes: []int{4}},
		{name: "all down", leave: crash(4), last: crash(0, 1, 2, 3), comeBack: start(4, 3, 2, 1, 0), writes: []int{0}},
		{name: "cut off, and restarted there twice", leave: func(s *sim.Swarm) { cut(4)(s); restart(s, 4) },
			comeBack: func(s *sim.Swarm) { restart(s, 4); s.RunFor(time.Hour); s.Heal() }, writes: []int{0, 4}},
		{name: "two parts", leave: cut(3, 4), comeBack: (*sim.Swarm).Heal, writes: []int{0, 4}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			skipIfShort(t, tt.name != "down", "simulates two days")
			s := sim.New(sim.Options{
				Nodes: 5, Seed: 1, KeepInfos: true, Timers: sim.Timers{Ping: time.Minute},
			})
			on := stage{s, t}
			s.StartAll(10 * time.Millisecond)
			want := []string{"before"}
			s.RunFor(time.Minute)
			on.add(1, "before")
			on.add(0, "deleted")
			on.add(4, "deleted too")
			s.RunFor(3 * time.Hour)
			tt.leave(s)
			s.RunFor(time.Hour)
			for _, i := range tt.writes {
				key := "meanwhile, by " + string(rune('0'+i))
				on.add(i, key)
				want = append(want, key)
			}
			for _, key := range []string{"deleted", "deleted too"} {
				if err := s.Delete(tt.deletes, key); err != nil {
					t.Fatal(err)
				}
			}
			s.RunFor(time.Hour)
			if tt.last != nil {
				tt.last(s)
			}
			s.RunFor(away)
			tt.comeBack(s)
			s.RunFor(20 * time.Minute)
			for i := range s.Len() {
				keys := slices.DeleteFunc(s.Keys(i), func(k string) bool {
					return strings.HasPrefix(k, "node:")
				})
				slices.Sort(keys)
				if !slices.Equal(keys, want) {
					t.Errorf("node %d holds %q, want %q", i, keys, want)
				}
			}
			if d := s.Diverged(); d != "" {
				t.Error(d)
			}
			if err := s.Err(); err != nil {
				t.Error(err)
			}
		})
	}
}
