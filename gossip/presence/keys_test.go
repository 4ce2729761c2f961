package presence

import (
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
)

func FuzzKeys(f *testing.F) {
	f.Add("lobby", "ann", uint64(7))
	f.Add("", "a:b %3A+\xff", uint64(1<<64-1))
	f.Fuzz(func(t *testing.T, room, user string, id uint64) {
		want := seat{room, user}
		key := makeKey("room:", want, gossip.NodeID(id))
		if got, node, ok := parseKey("room:", key); !ok || got != want || uint64(node) != id {
			t.Errorf("parseKey(%q) = %q, %d, %t, want %q, %d, true", key, got, node, ok, want, id)
		}
		if _, _, ok := parseKey("room:", key+":"+user); ok {
			t.Errorf("parseKey accepts %q", key+":"+user)
		}
	})
}
