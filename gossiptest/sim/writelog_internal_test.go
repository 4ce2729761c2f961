package sim

import (
	"testing"
	"time"
	"unsafe"
)

// TestLargeValuesAreShared checks that all nodes share one copy of a large value in memory.
func TestLargeValuesAreShared(t *testing.T) {
	s := New(Options{Nodes: 20, Seed: 1})
	s.StartAll(0)
	s.RunFor(2 * time.Second)
	if err := s.Add(3, "k", make([]byte, 2000), 0); err != nil {
		t.Fatal(err)
	}
	s.RunFor(time.Second)
	i := s.writeLog.keys["k"]
	want := unsafe.StringData(s.nodes[3].get(i).Value())
	for n := range s.nodes {
		if r := s.nodes[n].get(i); r == nil || unsafe.StringData(r.Value()) != want {
			t.Errorf("n%d has its own copy of the value", n)
		}
	}
}
