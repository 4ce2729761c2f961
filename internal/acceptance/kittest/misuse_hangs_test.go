package kittest

// These tests make the mistakes with a manual clock that would block a test forever.

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func manualNetwork(latency time.Duration) *gossiptest.Network {
	return gossiptest.NewNetwork(gossiptest.NewClock(time.Time{}), &gossiptest.NetworkOptions{Latency: latency})
}

func startOnManualClock(t *testing.T) *gossip.Gossip {
	network := manualNetwork(0)
	cfg := bareConfig(network, "a", "a")
	cfg.Clock = network.Clock()
	return startBare(t, cfg)
}

// secondNode starts two nodes on network, and returns the second.
func secondNode(t *testing.T, network *gossiptest.Network) *gossiptest.Node {
	opts := &gossiptest.NodeOptions{Network: network}
	gossiptest.NewNode(t, opts)
	return gossiptest.NewNode(t, opts)
}

// blockInSystemCall keeps a goroutine in a system call until the test ends.
func blockInSystemCall(t *testing.T) {
	r, w, err := os.Pipe()
	nodetest.Must(t, err)
	r.Fd() // makes reads block their thread
	go func() {
		defer r.Close()
		_, _ = io.ReadAll(r)
	}()
	t.Cleanup(func() { w.Close() })
}

var hangs = []usage{
	{"blocked callback", failing, "warning: the Run method passed to Start has not returned.*Run: .*callback", func(t *testing.T) {
		g := startOnManualClock(t)
		entered := make(chan struct{})
		g.RegisterCallback("^k$", func(string, []byte) {
			close(entered)
			<-g.Done()
		})
		nodetest.Must(t, g.AddInfo("k", nil, 0))
		<-entered
	}},
	{"NewNode with latency", failing, "warning: NewNode waits for node 2.*use StartNode", func(t *testing.T) {
		secondNode(t, manualNetwork(time.Millisecond))
	}},
}

func TestHangInBubbleIsNamed(t *testing.T) {
	var usages []usage
	for _, u := range hangs {
		u.run = inBubble(u.run)
		usages = append(usages, u)
	}
	checkUsages(t, []string{"0"}, append(usages,
		usage{"WaitReady without Advance", failing, "warning: the test is blocked in WaitReady.*call Advance.*WaitReady has returned", inBubble(func(t *testing.T) {
			_ = secondNode(t, manualNetwork(0)).WaitReady(t.Context()) // succeeds if the node's peer happens to stop first
			t.Log("WaitReady has returned")
		})},
		usage{"WaitFor with latency", failing, "blocked in WaitFor", inBubble(func(t *testing.T) {
			network := manualNetwork(time.Millisecond)
			a, b := startNamed(t, network, "a"), startNamed(t, network, "b")
			nodetest.Must(t, a.AddInfo("k", nil, 0))
			_, _ = b.WaitFor(t.Context(), "k", nil) // fails when the kit stops the node
		})},
		usage{"WaitReady with a deadline", silent, "", inBubble(func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			if err := secondNode(t, manualNetwork(0)).WaitReady(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("WaitReady: %v, want the deadline to pass", err)
			}
		})},
	))
}

func TestHangInRealTimeIsNamed(t *testing.T) {
	if testing.Short() {
		t.Skip("a hang takes ten seconds or more")
	}
	var usages []usage
	for _, u := range append(slices.Clone(hangs),
		usage{"WaitReady with a deadline", advisory, "the test is blocked in WaitReady.*call Advance", func(t *testing.T) {
			blockInSystemCall(t) // as a test does that waits for a server process
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			if err := secondNode(t, manualNetwork(0)).WaitReady(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("WaitReady: %v, want the deadline to pass", err)
			}
		}},
		usage{"short deadline", silent, "", func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
			defer cancel()
			if _, err := secondNode(t, manualNetwork(0)).WaitFor(ctx, "absent", nil); err == nil {
				t.Error("WaitFor has found an absent key")
			}
		}},
		usage{"slow drain", silent, "", func(t *testing.T) {
			gossiptest.Start(t, runFunc(func(ctx context.Context) error {
				<-ctx.Done()
				time.Sleep(15 * time.Second)
				return nil
			}))
		}},
	) {
		run := u.run
		u.run = func(t *testing.T) {
			t.Parallel()
			run(t)
		}
		usages = append(usages, u)
	}
	checkUsages(t, []string{"0"}, usages)
}
