// Package grpctest_test tests nodes and the test kit together with gRPC.
//
// These tests cannot be in the packages that they test. In a user's module, "go mod tidy" loads the tests of every
// imported package, and gRPC imports a package that old versions of google.golang.org/genproto also contain. The
// import would then be ambiguous even for users who never use gRPC.
package grpctest_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
)

// skipIfShort skips a slow test under -short. reason says what makes it slow.
func skipIfShort(t *testing.T, reason string) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipped with -short: " + reason)
	}
}

// start runs a node until the test ends, and fails the test if Run returns an error.
func start(t *testing.T, cfg gossip.Config) *gossip.Gossip {
	t.Helper()
	g, err := gossip.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	stop := g.Start(context.Background())
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Errorf("Run of node %d: %v", cfg.NodeID, err)
		}
	})
	return g
}

// mustStop calls stop, fails the test if it returns an error, and returns how long it took.
func mustStop(t *testing.T, stop func() error) time.Duration {
	t.Helper()
	begin := time.Now()
	if err := stop(); err != nil {
		t.Errorf("stop = %v, want nil", err)
	}
	return time.Since(begin)
}

func mustAdd(t *testing.T, g *gossip.Gossip, key, val string) {
	t.Helper()
	if err := g.AddInfo(key, []byte(val), 0); err != nil {
		t.Fatal(err)
	}
}

func mustParse(t *testing.T, spec string) resolver.Resolver {
	t.Helper()
	r, err := resolver.Parse(spec)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// wantInfo fails the test unless g has val under key. An empty val means that the key must be absent.
func wantInfo(t *testing.T, g *gossip.Gossip, key, val string) {
	t.Helper()
	got, err := g.GetInfo(key)
	if string(got) != val || (err == nil) != (val != "") {
		t.Errorf("node %d: GetInfo(%q) = %q, %v, want %q", g.GetNodeID(), key, got, err, val)
	}
}

// pass advances the bubble's fake time by d and waits until all goroutines are blocked.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// observerCalls records the calls of an Observer.
type observerCalls struct {
	mu      sync.Mutex // guards what follows
	refused []*gossip.RefusedError
	infos   []string
	up      []gossip.Peer
	down    []gossip.Peer
}

func (o *observerCalls) observer() *gossip.Observer {
	return &gossip.Observer{
		LinkUp: func(p gossip.Peer) { o.mu.Lock(); defer o.mu.Unlock(); o.up = append(o.up, p) },
		LinkDown: func(p gossip.Peer) {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.down = append(o.down, p)
		},
		Refused: func(e *gossip.RefusedError) {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.refused = append(o.refused, e)
		},
		InfoRefused: func(key string, err error) {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.infos = append(o.infos, key+": "+err.Error())
		},
	}
}
