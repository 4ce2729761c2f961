package grapevine_test

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

func TestJoin(t *testing.T) {
	secure := func(name, key string) *grapevine.Node {
		return start(t, grapevine.Config{Name: name, Listen: anyPort, Keys: keys(key), Configure: fast})
	}
	a, b, stranger := secure("a", "k"), secure("b", "k"), secure("stranger", "x")
	plain := start(t, grapevine.Config{Name: "plain", Listen: anyPort})
	host, _, _ := net.SplitHostPort(a.Addr())
	dir := t.TempDir()
	for name, content := range map[string]string{"none": "", "peers": a.Addr() + "\n" + b.Addr() + "\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct {
		from    *grapevine.Node
		address string
		want    error
	}{
		{a, "", gossip.ErrConfig},
		{a, "nonsense=" + host, gossip.ErrConfig},
		{a, "file=" + filepath.Join(dir, "none"), gossip.ErrUnreachable},
		{a, "unix:" + filepath.Join(dir, "s"), gossip.ErrUnreachable},
		{a, a.Addr(), gossip.ErrSelf},
		{a, stranger.Addr(), gossip.ErrUnauthorized},
		{a, plain.Addr(), gossip.ErrUnauthorized},
		{plain, a.Addr(), gossip.ErrUnauthorized},
	} {
		_, err := tt.from.Join(t.Context(), tt.address)
		if !errors.Is(err, tt.want) || errors.Is(err, gossip.ErrUnauthorized) != strings.Contains(err.Error(), "Config.Keys") {
			t.Errorf("Join(%q) = %v, want %v", tt.address, err, tt.want)
		}
	}
	for _, address := range []string{"file=" + filepath.Join(dir, "peers"), " " + b.Addr()} {
		peer, err := a.Join(t.Context(), address)
		if err != nil || peer.Name != "b" || len(a.Members()) != 2 {
			t.Errorf("Join(%q) = %v, %v, with the members %v", address, peer, err, a.Members())
		}
	}
}

// TestJoinOnHosts lets hosts without seeds join their neighbors, all at the same time.
func TestJoinOnHosts(t *testing.T) {
	gossiptest.RunSeeds(t, 5, func(s *gossiptest.Sim) {
		const n = 6
		c := gossiptest.NewCluster(s, n, simulated(grapevine.Config{Configure: func(c *gossip.Config) { c.Resolvers = nil }}))
		ctx, cancel := context.WithTimeout(s.Context(), 5*time.Second)
		defer cancel()
		var wg sync.WaitGroup
		for i := range n {
			node, next := c.App(i), c.App((i+1)%n)
			if got := len(node.Members()); got != 1 {
				s.Fatalf("host %d has %d members before Join, want 1", i, got)
			}
			wg.Go(func() {
				if peer, err := node.Join(ctx, next.Addr()); err != nil || peer.NodeID != next.GetNodeID() {
					s.Errorf("host %d: Join = %v, %v", i, peer, err)
				}
			})
		}
		s.RunFor(10 * time.Second)
		wg.Wait()
		for i := range n {
			if got := len(c.App(i).Members()); got != n {
				s.Errorf("host %d has %d members, want %d", i, got, n)
			}
		}
	})
}
