package syncmap_test

import (
	"sync"
	"testing"

	"github.com/grapevine-go/grapevine/internal/syncmap"
)

func TestZeroMap(t *testing.T) {
	var m syncmap.Map
	m.Delete(1)
	if _, ok := m.Load(1); ok || m.CompareAndDelete(1, nil) {
		t.Error("the zero Map has the key 1, want no keys")
	}
	for key := range m.Range {
		t.Errorf("the zero Map has the key %v, want no keys", key)
	}
}

func TestWrites(t *testing.T) {
	var m syncmap.Map
	if previous, loaded := m.Swap("k", 1); loaded {
		t.Errorf("the first Swap = %v, true, want nil, false", previous)
	}
	if previous, loaded := m.Swap("k", 2); previous != 1 || !loaded {
		t.Errorf("the second Swap = %v, %t, want 1, true", previous, loaded)
	}
	if actual, loaded := m.LoadOrStore("k", 3); actual != 2 || !loaded {
		t.Errorf("LoadOrStore = %v, %t, want 2, true", actual, loaded)
	}
	if m.CompareAndDelete("k", 3) || !m.CompareAndDelete("k", 2) {
		t.Error("CompareAndDelete must delete the key only if it has the given value")
	}
	if value, ok := m.Load("k"); ok {
		t.Errorf("Load of a deleted key = %v, true, want nil, false", value)
	}
}

// The first writes race to create the contents, and none of them may be lost.
func TestConcurrentFirstWrites(t *testing.T) {
	const writers = 4
	for range 200 {
		var m syncmap.Map
		var wg sync.WaitGroup
		for i := range writers {
			wg.Go(func() { m.Store(i, 10*i) })
		}
		wg.Wait()
		for i := range writers {
			if got, _ := m.LoadAndDelete(i); got != 10*i {
				t.Fatalf("LoadAndDelete(%d) = %v, want %d", i, got, 10*i)
			}
		}
	}
}
