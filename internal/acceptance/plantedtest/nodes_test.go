package plantedtest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestGossipNodes runs real nodes under the recommended chaos. A write or deletion that was acknowledged as stored
// must be in effect on every node afterward. The planted bug acknowledges without waiting for the store.
func TestGossipNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("runs complete nodes")
	}
	checkPlanted(t, "was acknowledged", func(s *gossiptest.Sim, planted bool) {
		hosts := 3 + s.Rand().IntN(3)
		c := gossiptest.NewCluster(s, hosts, func(h *gossiptest.Host) *grapevine.Node {
			n, err := grapevine.Start(s.Context(), grapevine.Config{Cluster: "test", Name: h.String(), Host: h, Persist: []string{"k:"}})
			if err != nil {
				s.Fatal(err)
			}
			return n
		})
		s.Chaos(recommended())
		want := map[string]string{} // "" for a deleted key; no entry if the outcome of the last request is unknown
		for i := 0; s.Now() < 22*time.Second; i++ {
			// Each key has one writer, because a node cannot delete a version that it has not received.
			host, remove := s.Rand().IntN(hosts), s.Rand().IntN(4) == 0
			key, value := fmt.Sprintf("k:%d/%d", host, s.Rand().IntN(4)), fmt.Sprint(i)
			delete(want, key)
			_, err := c.Ask(host, func(n *grapevine.Node) (any, error) {
				ctx, cancel := context.WithTimeout(s.Context(), time.Second)
				defer cancel()
				opts := &gossip.WriteOptions{Stored: !planted}
				if remove {
					value = ""
					return nil, n.Delete(ctx, key, opts)
				}
				return nil, n.Put(ctx, key, []byte(value), opts)
			})
			if err == nil {
				want[key] = value
			}
			s.RunFor(500 * time.Millisecond)
		}
		c.ConvergedFor(3*time.Second, time.Minute, func(n *grapevine.Node) any {
			values := map[string]string{}
			for key, info := range n.Infos("k:") {
				values[key] = string(info.Value)
			}
			return values
		})
		for _, key := range slices.Sorted(maps.Keys(want)) {
			if got, _ := c.App(0).GetInfo(key); string(got) != want[key] {
				s.Fatalf("%s is %q, but %q was acknowledged", key, got, want[key])
			}
		}
		s.Eventually(time.Minute, "every node lists all members", func() error {
			for i := range hosts {
				if n := len(c.App(i).Members()); n != hosts {
					return fmt.Errorf("n%d lists %d", i, n)
				}
			}
			return nil
		})
	})
}
