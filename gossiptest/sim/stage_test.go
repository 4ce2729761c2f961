package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// stage wraps a Swarm with helpers for scenarios that span several days.
type stage struct {
	*sim.Swarm
	t *testing.T
}

// add writes an entry at a node and allows one second for it to propagate.
func (s stage) add(node int, key string) {
	s.t.Helper()
	s.addFor(node, key, 0)
}

// addFor is like add, but the entry expires after ttl, or never if ttl is 0.
func (s stage) addFor(node int, key string, ttl time.Duration) {
	s.t.Helper()
	if err := s.Add(node, key, []byte("v"), ttl); err != nil {
		s.t.Fatal(err)
	}
	s.RunFor(time.Second)
}

// remove deletes an entry at a node and allows one second for the deletion to propagate.
func (s stage) remove(node int, key string) {
	s.t.Helper()
	if err := s.Delete(node, key); err != nil {
		s.t.Fatal(err)
	}
	s.RunFor(time.Second)
}

// endsWith runs the cluster for two hours and then checks that each node has exactly the keys in want, ignoring
// system keys.
func (s stage) endsWith(want []string) {
	s.t.Helper()
	s.RunFor(2*time.Hour + 5*time.Minute + 7*time.Second)
	for i := range s.Len() {
		keys := slices.DeleteFunc(s.Keys(i), func(k string) bool {
			return strings.HasPrefix(k, "node:")
		})
		slices.Sort(keys)
		if !slices.Equal(keys, want) {
			s.t.Errorf("node %d holds %q, want %q", i, keys, want)
		}
	}
	if d := s.Diverged(); d != "" {
		s.t.Error(d)
	}
	if err := s.Err(); err != nil {
		s.t.Error(err)
	}
}
