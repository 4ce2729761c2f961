package shrink_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/shrink"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
)

func TestDeleteFreesMemory(t *testing.T) {
	const n, kept = 100_000, 10
	before, m := heap.Live(), make(map[int]int)
	for i := range n {
		m[i] = i
	}
	grown := heap.Live() - before
	var peak shrink.Peak
	for i := kept; i < n; i++ {
		shrink.Delete(&m, &peak, i)
	}
	left := heap.Live() - before
	t.Logf("%d of %d bytes remain", left, grown)
	if left > grown/10 {
		t.Error("want at most a tenth")
	}
	if len(m) != kept || m[kept-1] != kept-1 {
		t.Errorf("the map is %v, want the first %d elements", m, kept)
	}
}

func TestSlice(t *testing.T) {
	s := append(make([]int, 0, 1000), 7)
	if got := shrink.Slice(s); len(got) != 1 || got[0] != 7 || cap(got) > 8 {
		t.Errorf("Slice = %v with capacity %d, want [7] with little spare capacity", got, cap(got))
	}
}
