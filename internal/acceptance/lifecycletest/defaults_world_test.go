package lifecycletest_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
)

// A site runs nodes from grapevine.Start on an in-memory network, in virtual time. Unlike gossiptest.StartNode, it neither
// chooses their seeds nor bootstraps them. A node's name is also its address.
type site struct {
	*testing.T
	network *gossiptest.Network
}

func onSite(t *testing.T, body func(s *site)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		body(&site{t, gossiptest.NewNetwork(nil, &gossiptest.NetworkOptions{Latency: time.Millisecond})})
	})
}

// try starts a node with the named seeds, and gives up after three minutes.
func (s *site) try(name string, cfg grapevine.Config, seeds ...string) (*grapevine.Node, error) {
	cfg.Cluster, cfg.Name, cfg.Transport = "shop", name, s.network.Listen(name)
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	for _, seed := range seeds {
		cfg.Seeds = append(cfg.Seeds, "mem:"+seed)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	n, err := grapevine.Start(ctx, cfg)
	if err == nil {
		s.Cleanup(func() { n.Close() })
	}
	return n, err
}

// start starts a node that must become ready.
func (s *site) start(name string, cfg grapevine.Config, seeds ...string) *grapevine.Node {
	s.Helper()
	n, err := s.try(name, cfg, seeds...)
	s.must(err)
	s.must(n.CheckReady())
	return n
}

// plain starts a node that has nothing but seeds.
func (s *site) plain(name string, seeds ...string) *grapevine.Node {
	s.Helper()
	return s.start(name, grapevine.Config{}, seeds...)
}

// isolate cuts the named addresses off from all others.
func (s *site) isolate(names ...string) {
	var side []transport.Addr
	for _, name := range names {
		side = append(side, transport.MakeAddr("mem", name))
	}
	s.network.Partition(side)
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) put(n *grapevine.Node, key string) {
	s.Helper()
	s.must(n.Put(s.Context(), key, []byte("on"), nil))
}

func (s *site) wantKey(n *grapevine.Node, key string) {
	s.Helper()
	if _, err := n.GetInfo(key); err != nil {
		s.Errorf("node %s: %v", n.Addr(), err)
	}
}

// wantText fails the test unless the text of got has all the given parts.
func (s *site) wantText(got any, parts ...string) {
	s.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(got), part) {
			s.Errorf("got %q, want a text with %q", got, part)
		}
	}
}

func withByteLimit(bytes int64) grapevine.Config {
	return grapevine.Config{Configure: func(c *gossip.Config) { c.Limits.Bytes = bytes }}
}

// A siteLog is a log that is safe for concurrent use.
type siteLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *siteLog) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

func (l *siteLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// lines returns the lines that contain part.
func (l *siteLog) lines(part string) (found []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.text.String()) {
		if strings.Contains(line, part) {
			found = append(found, line)
		}
	}
	return found
}
