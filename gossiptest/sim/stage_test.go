package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// stage is a network on which tests play what happens to nodes over days.
type stage struct {
	*sim.Swarm
	t *testing.T
}

// add has a node write an info, and gives the others a second to get it.
func (s stage) add(node int, key string) {
	s.t.Helper()
	s.addFor(node, key, 0)
}

// addFor does the same with an info that lives for ttl; 0 means for ever.
func (s stage) addFor(node int, key string, ttl time.Duration) {
	s.t.Helper()
	if err := s.Add(node, key, []byte("v"), ttl); err != nil {
		s.t.Fatal(err)
	}
	s.RunFor(time.Second)
}

// remove has a node delete an info, and gives the others a second to hear of it.
func (s stage) remove(node int, key string) {
	s.t.Helper()
	if err := s.Delete(node, key); err != nil {
		s.t.Fatal(err)
	}
	s.RunFor(time.Second)
}

// endsWith runs the network for two hours, and checks that each node then holds the keys want, besides those
// that nodes write by themselves.
func (s stage) endsWith(want []string) {
	s.t.Helper()
	s.RunFor(2*time.Hour + 5*time.Minute + 7*time.Second)
	for i := range s.Len() {
		keys := slices.DeleteFunc(s.Keys(i), func(k string) bool {
			return strings.HasPrefix(k, "node:")
		})
		if slices.Sort(keys); !slices.Equal(keys, want) {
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
