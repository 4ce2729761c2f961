package kittest

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

type orderNode struct{ *gossip.Gossip }

func newOrderNode(h *gossiptest.Host) orderNode {
	g, err := gossip.New(h.Config())
	if err != nil {
		h.Sim().Fatal(err)
	}
	return orderNode{g}
}

// countUnderMutex adds one to a counter from each of n goroutines, under a mutex. No increment is
// lost, because a node reads its own writes immediately and applies them in call order.
func countUnderMutex(ctx context.Context, g *gossip.Gossip, n int) string {
	var mu sync.Mutex
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() {
			mu.Lock()
			defer mu.Unlock()
			b, _ := g.GetInfo("count")
			i, _ := strconv.Atoi(string(b))
			_ = g.AddInfo("count", []byte(strconv.Itoa(i+1)), 0)
		})
	}
	wg.Wait()
	_ = g.Sync(ctx)
	b, _ := g.GetInfo("count")
	return string(b)
}

func TestWritesUnderAMutexKeepTheirOrder(t *testing.T) {
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 1, newOrderNode)
		s.RunFor(time.Second)
		if got := countUnderMutex(s.Context(), c.App(0).Gossip, 3); got != "3" {
			s.Errorf("the count is %s, want 3", got)
		}
	})
}

func TestWritesDuringAPauseKeepTheirOrder(t *testing.T) {
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		g := gossiptest.NewCluster(s, 1, newOrderNode).App(0)
		s.Faults(fault.Fault{Kind: fault.Pause, At: time.Second, For: 5 * time.Second, Nodes: []int{0}})
		s.At(2*time.Second, func() { _ = g.AddInfo("k", []byte("1"), 0) })
		s.At(5*time.Second, func() { _ = g.AddInfo("k", []byte("2"), 0) })
		s.RunFor(10 * time.Second)
		if b, _ := g.GetInfo("k"); string(b) != "2" {
			s.Errorf("k is %s, want 2", b)
		}
	})
}

// A crashed node's event loop runs unscheduled until it notices the crash. It must not complete any call meanwhile, or a seed
// would give different runs.
func TestCallsFailWhenAPausedHostCrashes(t *testing.T) {
	callers := shortrun.Size(50, 4)
	gossiptest.RunSeeds(t, shortrun.Size(10, 1), func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 1, newOrderNode)
		g, errs := c.App(0), make(chan error, 3*callers)
		s.Faults(fault.Fault{Kind: fault.Pause, At: time.Second, For: 5 * time.Second, Nodes: []int{0}})
		for i := range callers {
			key := strconv.Itoa(i)
			s.At(2*time.Second, func() { errs <- g.Put(s.Context(), key, nil, nil) })
			s.At(2*time.Second, func() { errs <- g.Sync(s.Context()) })
			s.At(2*time.Second, func() { _, err := g.Revision(s.Context(), key); errs <- err })
		}
		s.RunFor(3 * time.Second)
		c.Crash(0)
		for range cap(errs) {
			if err := <-errs; !errors.Is(err, gossip.ErrStopped) {
				s.Fatalf("a call returned %v, want ErrStopped", err)
			}
		}
	})
}

// drainingNode is an application that stops its node only with Shutdown.
type drainingNode struct{ *gossip.Gossip }

func (n drainingNode) Run(ctx context.Context) error {
	go func() {
		<-ctx.Done()
		n.Shutdown(context.Background())
	}()
	return n.Gossip.Run(context.Background())
}

// A node notices the crash of its host when the listener fails. One with another transport does not, so Shutdown must stop it.
func TestShutdownStopsTheNodeOfACrashedHost(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) drainingNode {
			cfg := h.Config()
			cfg.Transport, cfg.Resolvers = gossiptest.NewNetwork(nil, nil).Listen("alone"), nil
			g, err := gossip.New(cfg)
			if err != nil {
				s.Fatal(err)
			}
			return drainingNode{g}
		})
		g := c.App(0)
		s.RunFor(time.Second)
		c.Crash(0)
		s.RunFor(time.Second)
		select {
		case <-g.Done():
		default:
			s.Fatal("the node still runs after Shutdown")
		}
	})
}

func TestWritesKeepTheirOrderWithoutRun(t *testing.T) {
	n := gossiptest.NewNode(t, nil)
	for i := 1; i <= 100; i++ {
		if got := countUnderMutex(t.Context(), n.Gossip, 3); got != strconv.Itoa(3*i) {
			t.Fatalf("the count is %s, want %d", got, 3*i)
		}
	}
}
