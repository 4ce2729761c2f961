package presence

import (
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// A fakeNode lets a test decide what an index finds, and in which order. In a cluster, that depends on the timing of frames.
type fakeNode struct {
	hook.Host
	live        fakeEntries
	foundFailed map[uint64]bool
	index       *index
}

type fakeEntries struct {
	hook.Entries
	byKey map[string]hook.Announcement
}

func (n *fakeNode) HasLinks() bool                  { return true }
func (n *fakeNode) Now() (mono, wall time.Duration) { return 0, 0 }
func (n *fakeNode) Pauses() hook.Pauses             { return hook.Pauses{} }
func (n *fakeNode) WasFoundFailed(id uint64) bool   { return n.foundFailed[id] }

func (e fakeEntries) Announcement(key string) (hook.Announcement, bool) {
	a, ok := e.byKey[key]
	return a, ok
}

// Lookup dates every write at the monotonic time 0.
func (e fakeEntries) Lookup(key string) (value string, written time.Duration, ok bool) {
	a, ok := e.byKey[key]
	return a.Value, 0, ok
}

func newFakeNode() *fakeNode {
	n := &fakeNode{live: fakeEntries{byKey: make(map[string]hook.Announcement)}, foundFailed: make(map[uint64]bool)}
	n.index = &index{node: &hook.Node{Host: n, Entries: n.live}, prefix: "room:", restartDelay: leaveDelay}
	return n
}

// announce reports an entry of the user ann in the room r. All entries have the same time.
func (n *fakeNode) announce(writer gossip.NodeID, value string) {
	key := makeKey(n.index.prefix, seat{"r", "ann"}, writer)
	n.live.byKey[key] = hook.Announcement{Value: value, Writer: uint64(writer), Incarnation: 1, At: time.Hour}
	n.index.refresh(key, reportedLive, time.Time{})
}

// hide reports that the entry of announce has disappeared.
func (n *fakeNode) hide(writer gossip.NodeID) {
	key := makeKey(n.index.prefix, seat{"r", "ann"}, writer)
	delete(n.live.byKey, key)
	n.index.refresh(key, reportedExpired, time.Time{})
}

// Nodes receive simultaneous announcements in different orders, and must still list the same value.
func TestHighestNodeIDBreaksTie(t *testing.T) {
	for _, order := range [][]gossip.NodeID{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}} {
		n := newFakeNode()
		for _, writer := range order {
			n.announce(writer, []string{1: "one", 2: "two", 3: "three"}[writer])
		}
		if got, want := n.index.usersOf("r"), []userValue{{"ann", "three"}}; !slices.Equal(got, want) {
			t.Errorf("after the entries of nodes %v, the users are %v, want %v", order, got, want)
		}
	}
}

// An entry disappears and returns, and is then removed without a delay. Its first departure is still waiting, and must not
// remove the entry a second time.
func TestDepartureEndsAfterWriterWasFoundFailed(t *testing.T) {
	n := newFakeNode()
	x := n.index
	n.announce(1, "first")
	n.hide(1)
	n.announce(1, "again")
	n.foundFailed[1] = true
	n.hide(1)
	if got := x.usersOf("r"); len(got) != 0 {
		t.Fatalf("after the writer was found failed, the users are %v, want none", got)
	}

	n.announce(2, "elsewhere")
	for range 2 * leaveDelay / busyInterval {
		x.interval = busyInterval
		x.tick()
	}
	if got, want := x.usersOf("r"), []userValue{{"ann", "elsewhere"}}; !slices.Equal(got, want) || len(x.leaving) != 0 {
		t.Errorf("after the delay, the users are %v and %d departures wait, want %v and none", got, len(x.leaving), want)
	}
}

// A new roster cannot tell whether a recent write from before its first link was an Enter or an Update, so it goes by the value.
func TestAnnouncementBeforeFirstLink(t *testing.T) {
	for value, wantMove := range map[string]bool{"online": true, "away": false} {
		n := newFakeNode()
		n.index.restartDelay = time.Minute
		n.index.firstLinkedAt = time.Second
		n.announce(1, "online")
		n.announce(2, value)
		if got := len(n.index.supersededAt) > 0; got != wantMove {
			t.Errorf("the value %q after \"online\" is a move: %t, want %t", value, got, wantMove)
		}
	}
}
