package sim_test

import (
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// TestKeepInfos restarts all nodes simultaneously. From its first step, each node must have its application entries
// back, but not the protocol's system entries.
func TestKeepInfos(t *testing.T) {
	for _, keeps := range []bool{true, false} {
		s := sim.New(sim.Options{Nodes: 3, Seed: 1, KeepInfos: keeps, Sentinel: time.Minute})
		stored := map[int][]string{}
		s.Observe(func(st sim.Step) {
			for _, e := range st.Stored {
				stored[st.Node] = append(stored[st.Node], e.Key)
			}
		})
		s.StartAll(0)
		s.RunFor(time.Second)
		add(t, s, 1, "stays", "v")
		add(t, s, 1, "gone", "v")
		if err := s.Add(1, "ends", nil, 5*time.Second); err != nil {
			t.Fatal(err)
		}
		s.RunFor(time.Second)
		if err := s.Delete(2, "gone"); err != nil {
			t.Fatal(err)
		}
		s.RunFor(time.Second)
		wrote, _ := s.Entry(0, "stays")

		for i := range 3 {
			s.Crash(i)
		}
		s.Wipe(2)
		s.RunFor(2 * time.Second)
		s.Start(0, 1, 2)
		for i := range 3 {
			_, stays := s.Get(i, "stays")
			_, ends := s.Get(i, "ends")
			_, gone := s.Get(i, "gone")
			deletion, _ := s.Entry(i, "gone")
			if has := keeps && i != 2; stays != has || ends != has || gone || deletion.Deleted != has {
				t.Errorf("kept: %v; n%d has %v, its deletion: %v", keeps, i, s.Keys(i), deletion.Deleted)
			}
			if want := []string{"ends", "gone", "stays"}; keeps && i != 2 && !slices.Equal(stored[i], want) {
				t.Errorf("n%d had %v on disk, want %v", i, stored[i], want)
			}
		}
		if e, ok := s.Entry(0, "stays"); keeps && (!ok || e.Version != wrote.Version) {
			t.Errorf("n0 has %+v, want that of %+v", e, wrote)
		}
		s.RunFor(1100 * time.Millisecond) // the TTL keeps running while a node is down
		if _, ok := s.Get(0, "ends"); ok {
			t.Error("n0 has an info that has expired")
		}
		s.RunFor(10 * time.Second)
		if _, ok := s.Get(2, "stays"); ok != keeps || !s.Converged() {
			t.Errorf("kept: %v; the node without a disk has the info: %v; %s", keeps, ok, s.Diverged())
		}
	}
}

// TestKeepInfosChanges checks that OnChange reports a restored entry with its original writer, and reports it only
// once even if a node republishes it.
func TestKeepInfosChanges(t *testing.T) {
	var changes []sim.Change
	s := sim.New(sim.Options{Nodes: 2, Seed: 1, KeepInfos: true, OnChange: func(c sim.Change) {
		if c.Key == "k" {
			changes = append(changes, c)
		}
	}})
	s.StartAll(0)
	s.RunFor(time.Second)
	add(t, s, 1, "k", "v")
	s.RunFor(time.Second)
	s.Crash(0)
	s.Crash(1)
	changes = nil
	s.Start(0)
	s.RunFor(2 * time.Minute)
	if len(changes) != 1 || changes[0].Kind != sim.Added || changes[0].From != 2 {
		t.Errorf("the changes are %+v, want one, by node 2", changes)
	}
	if e, _ := s.Entry(0, "k"); e.Version.Node != 0 {
		t.Errorf("a minute later, n0 has %+v, want its own write", e)
	}
}
