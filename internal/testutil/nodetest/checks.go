package nodetest

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/grapevine-go/grapevine/gossip"
)

// Calls records the calls of a callback.
type Calls struct {
	mu  sync.Mutex // guards All
	All []string
}

// Add is a [gossip.Callback] that records its call as "key=content".
func (c *Calls) Add(key string, content []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.All = append(c.All, key+"="+string(content))
	clear(content) // content belongs to the callback
}

// Want fails the test unless the calls made since the previous check equal want.
func (c *Calls) Want(t *testing.T, want ...string) {
	t.Helper()
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Equal(c.All, want) {
		t.Errorf("called with %q, want %q", c.All, want)
	}
	c.All = nil
}

// Register registers a callback, and ends the test if that fails.
func Register(
	t *testing.T, g *gossip.Gossip, pattern string, f gossip.Callback,
) (unregister func()) {
	t.Helper()
	unregister, err := g.RegisterCallback(pattern, f)
	if err != nil {
		t.Fatal(err)
	}
	return unregister
}

// CountInfos returns the number of entries of g whose keys begin with prefix.
func CountInfos(g *gossip.Gossip, prefix string) (n int) {
	for range g.Infos(prefix) {
		n++
	}
	return n
}

// WantMembers fails the test unless each node knows the descriptors of all.
func WantMembers(t *testing.T, nodes ...*gossip.Gossip) {
	t.Helper()
	for _, g := range nodes {
		known := 0
		for range g.Infos("node:") {
			known++
		}
		if known != len(nodes) {
			t.Errorf("node %d knows %d of %d nodes", g.GetNodeID(), known, len(nodes))
		}
	}
}

// WantOutgoing fails the test unless g has dialed exactly these nodes.
func WantOutgoing(t *testing.T, g *gossip.Gossip, want ...gossip.NodeID) {
	t.Helper()
	if got := g.Outgoing(); !slices.Equal(got, want) {
		t.Errorf("node %d: Outgoing = %v, want %v", g.GetNodeID(), got, want)
	}
}

// IsClosed reports whether c is closed.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// NoWait queues a write without waiting for the node.
var NoWait = &gossip.WriteOptions{NoWait: true}

// EventText formats an event for comparison, as in "added k=v", "replay added k=v" or "3 dropped: added k=v".
func EventText(e gossip.Event) string {
	s := fmt.Sprintf("%v %s", e.Kind, e.Key)
	if e.Kind != gossip.Expired && e.Kind != gossip.Deleted {
		s += "=" + string(e.Info.Value)
	}
	if e.Replay {
		s = "replay " + s
	}
	if e.Dropped > 0 {
		s = fmt.Sprintf("%d dropped: %s", e.Dropped, s)
	}
	return s
}

// MustDelete queues the deletion of key, and ends the test if that fails.
func MustDelete(t *testing.T, g *gossip.Gossip, key string) {
	t.Helper()
	if err := g.Delete(t.Context(), key, NoWait); err != nil {
		t.Fatal(err)
	}
}
