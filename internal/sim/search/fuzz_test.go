package search_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/sim/search"
)

// FuzzSchedule checks that no schedule breaks a rule.
func FuzzSchedule(f *testing.F) {
	f.Add([]byte{})
	f.Add([]byte{2, 1, 0, 20, 3, 100, 0, 10, 40, 1, 1, 0, 11, 40, 2, 1, 3, 2, 60, 1, 50, 0})
	f.Add([]byte{5, 9, 5, 10, 255, 0, 0, 12, 20, 0, 2, 20, 6, 20, 1, 100, 30, 9, 30, 4, 200, 100, 7, 50, 0, 250, 40, 10, 55, 3, 0, 0})
	// Slow links that drop frames. The losses closed links, and a suspicion failed to reach any other node within
	// ten seconds.
	f.Add([]byte{
		5, 44, 10, 9, 7, 0, 0, 3, 246, 64, 2, 0, 2, 100, 1, 9, 0, 2, 6, 4, 200, 0, 7, 50, 0, 224, 24, 9, 0, 1, 0, 0, 9, 0, 1, 0, 0,
		9, 0, 1, 0, 0, 9, 0, 1, 0, 0, 8, 0, 250, 251, 12, 4, 220, 55, 3, 0,
	})
	// Most of the nodes that have a write crash, and the remaining ones crash soon afterward.
	f.Add([]byte{
		5, 44, 10, 9, 7, 0, 0, 3, 246, 64, 228, 255, 255, 255, 168, 0, 0, 2, 6, 4, 200, 0, 7, 50, 0, 224, 24, 9, 0, 1, 0, 0,
		9, 0, 1, 0, 0, 9, 0, 1, 0, 243, 9, 0, 1, 0, 0, 8, 0, 250, 251, 12, 4, 220, 55, 3, 0,
	})
	// Nodes persist their entries. All restart after a write while one clock is ahead, and then one node is wiped.
	f.Add([]byte{32, 3, 10, 20, 0, 1, 0, 9, 30, 2, 200, 100, 5, 60, 31, 0, 0, 10, 62, 1, 1, 0, 3, 120, 4, 10, 0, 12, 130, 2, 1, 3})
	// A node crashes and loses its disk just after dialing, so its next incarnation has a lower number.
	f.Add([]byte("\x05\t\x05\n\xff\x00\x00\f\x14\x00\x02(\x06\x14\t\xfc\xa13\x7f\x8b\xe8\xf5" +
		"9\n\xff\x00\x00\x01dd\x00\x00\x80\x00\x1e\t\x1e\x04\xc8d\a2\x00\xfa(\n7\"\x00\x1e\x04\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		s := search.FromBytes(data)
		if _, err := search.Run(s); err != nil {
			t.Errorf("%v\n%v", err, &s)
		}
	})
}
