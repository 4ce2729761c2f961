package store_test

import (
	"fmt"
	"testing"
)

// TestChangelogListsLatestArrivals checks that the changelog lists each key and origin only at its latest change,
// along with the client that supplied it.
func TestChangelogListsLatestArrivals(t *testing.T) {
	n := newNode()
	n.put(write{node: 2, seq: 1, key: "b", claims: true})
	n.put(write{node: 2, seq: 2, key: "a", claims: true})
	if got := len(n.Log.After(0)); got != 0 {
		t.Errorf("the changelog has %d entries before it begins", got)
	}
	n.StartLog(100)
	latest := func(after uint64) string {
		text := ""
		for _, e := range n.Log.After(after) {
			switch {
			case !e.IsLast():
			case e.Key != nil:
				text += fmt.Sprintf("%d:%s via %d, ", e.Seq, e.Key.Name(), e.Via)
			default:
				text += fmt.Sprintf("%d:origin %d, ", e.Seq, e.Origin.ID.Node)
			}
		}
		return text
	}
	if got, want := latest(100), "101:a via 0, 102:b via 0, 103:origin 2, "; got != want {
		t.Errorf("the changelog begins with %q, want %q", got, want)
	}
	n.Log.Via = 7
	n.put(write{node: 3, seq: 5, key: "a", wall: 1})
	n.Log.Via = 0
	n.put(write{node: 2, seq: 3, key: "c", claims: true})
	if got, want := latest(100), "102:b via 0, 104:a via 7, 105:c via 0, 106:origin 2, "; got != want {
		t.Errorf("after three arrivals the changelog has %q, want %q", got, want)
	}
	if got, want := latest(104), "105:c via 0, 106:origin 2, "; got != want {
		t.Errorf("after position 104 the changelog has %q, want %q", got, want)
	}
}

// TestChangelogStaysShort checks that the changelog is compacted when one key is written many times.
func TestChangelogStaysShort(t *testing.T) {
	n := newNode()
	n.StartLog(0)
	for seq := uint64(1); seq <= 1000; seq++ {
		n.put(write{node: 2, seq: seq, key: "k", wall: int64(seq), again: seq > 1, claims: true})
	}
	if got := len(n.Log.After(0)); got > 50 {
		t.Errorf("the changelog has %d entries for one key and one origin, want 50 at most", got)
	}
}
