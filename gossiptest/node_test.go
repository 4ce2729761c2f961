package gossiptest_test

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
)

func TestNewNode(t *testing.T) {
	g := gossiptest.NewNode(t, nil)
	if err := g.AddInfo("color", []byte("green"), 0); err != nil {
		t.Fatal(err)
	}
	if got, err := g.GetInfo("color"); err != nil || string(got) != "green" {
		t.Errorf("GetInfo = %q, %v, want green", got, err)
	}
}

// TestNewNodeHasSeed checks that nodes get a fixed seed. With a random seed, a test that depends on a node's random
// choices would be flaky.
func TestNewNodeHasSeed(t *testing.T) {
	var seeds []uint64
	for range 2 {
		opts := &gossiptest.NodeOptions{Network: memnet.New(nil, nil),
			Configure: func(cfg *gossip.Config) { seeds = append(seeds, cfg.Seed) }}
		gossiptest.NewNode(t, opts)
		gossiptest.NewNode(t, opts)
	}
	if slices.Contains(seeds, 0) || seeds[0] == seeds[1] || !slices.Equal(seeds[:2], seeds[2:]) {
		t.Errorf("two networks of two nodes have seeds %v, want one for each node, the same in both", seeds)
	}
}

// spy is a test that records its failures instead of reporting them.
type spy struct {
	testing.TB
	said []string
}

func (s *spy) Errorf(format string, args ...any) {
	s.said = append(s.said, fmt.Sprintf(format, args...))
}

func (s *spy) Fatalf(format string, args ...any) {
	s.Errorf(format, args...)
	runtime.Goexit()
}

// TestNewNodeFailsEarly checks NewNode's report when Run fails before the node is connected.
func TestNewNodeFailsEarly(t *testing.T) {
	var s spy
	t.Run("node", func(t *testing.T) {
		s.TB = t
		done := make(chan struct{})
		go func() { // on its own goroutine, because Fatalf calls runtime.Goexit
			defer close(done)
			gossiptest.NewNode(&s, &gossiptest.NodeOptions{Configure: func(cfg *gossip.Config) {
				cfg.KeepSentinel = false // otherwise the node would count as connected immediately
				cfg.Transport.Close()
			}})
		}()
		<-done
	})
	if len(s.said) != 2 || !strings.Contains(s.said[0], "node 1 stopped") || !strings.Contains(s.said[1], "accept") {
		t.Errorf("NewNode of a node that cannot run reported %q, want a message that it stopped and the reason", s.said)
	}
}

// hears returns a channel that is closed when g receives key.
func hears(t *testing.T, g *gossiptest.Node, key string) <-chan struct{} {
	t.Helper()
	heard := make(chan struct{})
	_, err := g.RegisterCallback("^"+key+"$", func(string, []byte) { close(heard) })
	if err != nil {
		t.Fatal(err)
	}
	return heard
}

func TestNodesOfOneNetwork(t *testing.T) {
	opts := &gossiptest.NodeOptions{Network: memnet.New(nil, nil)}
	a, b := gossiptest.NewNode(t, opts), gossiptest.NewNode(t, opts)
	heard := hears(t, a, "hello")
	if err := b.AddInfo("hello", nil, 0); err != nil {
		t.Fatal(err)
	}
	<-heard
	if got := slices.Concat(a.Incoming(), a.Outgoing()); len(got) != 1 || got[0] != b.GetNodeID() {
		t.Errorf("%s is linked to %v, want to %d", a, got, b.GetNodeID())
	}
}

// TestNodesOnAManualClock checks that nodes join while the clock stands still, and that delayed
// work happens when it advances.
func TestNodesOnAManualClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := gossiptest.NewClock(time.Time{})
		opts := &gossiptest.NodeOptions{Network: memnet.New(clk, nil)}
		a, b := gossiptest.NewNode(t, opts), gossiptest.NewNode(t, opts)
		if err := b.AddInfo("hello", nil, time.Minute); err != nil {
			t.Fatal(err)
		}
		for range 10 {
			synctest.Wait()
			clk.Advance(gossiptest.Interval)
		}
		synctest.Wait()
		if _, err := a.GetInfo("hello"); err != nil {
			t.Errorf("GetInfo at %s = %v, want the info", a, err)
		}
		clk.Advance(time.Minute)
		if _, err := a.GetInfo("hello"); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("GetInfo at %s after the info's life = %v, want ErrNotFound", a, err)
		}
	})
}

func TestNodeInABubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := memnet.New(nil, &memnet.Options{Latency: time.Millisecond})
		opts := &gossiptest.NodeOptions{Network: net}
		a, b := gossiptest.NewNode(t, opts), gossiptest.NewNode(t, opts)
		b.Crash()
		synctest.Sleep(time.Second)
		if got := slices.Concat(a.Incoming(), a.Outgoing()); len(got) != 0 {
			t.Errorf("after the crash %s is linked to %v", a, got)
		}
	})
}

// TestConcurrentStops stops a slow node from two goroutines in a bubble, and checks that virtual time can advance
// while both wait.
func TestConcurrentStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := gossiptest.NewNode(t, nil)
		if _, err := g.RegisterCallback("^k$", func(string, []byte) { time.Sleep(time.Second) }); err != nil {
			t.Fatal(err)
		}
		if err := g.AddInfo("k", nil, 0); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		var stopping sync.WaitGroup
		for range 2 {
			stopping.Go(func() {
				if err := g.Stop(); err != nil {
					t.Errorf("Stop = %v, want nil", err)
				}
			})
		}
		stopping.Wait()
	})
}

func TestNodeConfigure(t *testing.T) {
	g := gossiptest.NewNode(t, &gossiptest.NodeOptions{Configure: func(cfg *gossip.Config) {
		cfg.NodeID = 42
		cfg.Limits.Value = 16
	}})
	if got := g.GetNodeID(); got != 42 {
		t.Errorf("GetNodeID = %d, want 42", got)
	}
	if err := g.AddInfo("k", make([]byte, 17), 0); !errors.Is(err, gossip.ErrTooLarge) {
		t.Errorf("AddInfo over the limit = %v, want ErrTooLarge", err)
	}
}

// TestStopOnAManualClock checks that Stop advances the manual clock for a node with a hanging
// callback.
func TestStopOnAManualClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := gossiptest.NewClock(time.Time{})
		g := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: memnet.New(clk, nil)})
		started, release := make(chan struct{}), make(chan struct{})
		if _, err := g.RegisterCallback("^stuck$", func(string, []byte) { close(started); <-release }); err != nil {
			t.Fatal(err)
		}
		if err := g.AddInfo("stuck", nil, 0); err != nil {
			t.Fatal(err)
		}
		<-started
		if err := g.Stop(); err == nil {
			t.Error("Stop = nil while a callback hangs, want an error that names it")
		}
		close(release)
	})
}
