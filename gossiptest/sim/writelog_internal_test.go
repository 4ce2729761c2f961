package sim

import (
	"testing"
	"time"
	"unsafe"
)

// TestBodiesAreShared checks that all nodes share one copy of an entry in memory, regardless of which node wrote it
// and how it arrived.
func TestBodiesAreShared(t *testing.T) {
	s := New(Options{Nodes: 20, Seed: 1})
	s.StartAll(0)
	s.RunFor(2 * time.Second)
	if err := s.Add(3, "k", []byte("a value"), 0); err != nil {
		t.Fatal(err)
	}
	s.RunFor(time.Second)
	for _, key := range []string{"k", "node:8"} {
		i := s.writeLog.keys[key]
		want := unsafe.StringData(s.nodes[3].get(i).Value())
		for n := range s.nodes {
			if r := s.nodes[n].get(i); r == nil || unsafe.StringData(r.Value()) != want {
				t.Errorf("n%d has its own copy of %q", n, key)
			}
		}
	}
}
