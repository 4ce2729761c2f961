package gossiptest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// A Node is a gossip node that runs on an in-memory network for the duration of a test. For a node that also has
// members, calls and events as methods, use [StartNode].
type Node struct {
	*gossip.Gossip
	Network *Network       // the network that the node listens on
	Addr    transport.Addr // the node's address on Network

	stop func() error
}

// NodeOptions configures [NewNode]. The zero value creates a node that is alone on a new network.
type NodeOptions struct {
	// Network is the network to listen on. The node joins the other nodes on it. If Network is nil, the node gets a
	// new network with no latency that uses the system clock.
	Network *Network

	// Configure, if not nil, is called to modify the node's configuration after the defaults are set. The defaults
	// are the network's transport, resolver and clock, a unique NodeID, a fixed Seed and ClusterID, KeepSentinel on
	// the first node, and [Interval].
	//
	// If hours of virtual time are to pass, set a longer interval to save CPU time, because an isolated node
	// searches for peers every five intervals.
	Configure func(*gossip.Config)
}

// clusterID is the cluster ID of all nodes that this package configures.
const clusterID = "gossiptest"

// NewNode starts a node, waits until it is connected, and arranges for it to stop when the test ends. If opts is
// nil, NewNode uses the zero NodeOptions.
//
//	g := gossiptest.NewNode(t, nil)
//
// The node is stopped by t.Cleanup, so it outlives everything that the test creates later; use [Start] to run code
// that depends on it. The test fails if the node's Run method then returns an error, unless the test had already
// stopped the node.
//
// The first node on a network is connected immediately, and later nodes are connected once they have heard from a
// peer. That wait has no timeout: NewNode fails the test if the node stops, but blocks if the node cannot join.
//
// NewNode then waits until the node and the others in its cluster know each other as members, so that calls between
// them succeed. It skips the nodes that have stopped or left, and those that the network has cut off. If something
// else keeps two nodes apart for five seconds, NewNode logs that and returns.
//
// With a manual clock, such as a [Clock] or a wrapped Mock, nodes on a zero-latency network join and replicate while
// the time stands still. Move the clock with [Advance]. If such a node does not stop, for example because a callback
// is blocked, the clock is advanced automatically until the node's shutdown times out. Only its hubs can call
// a dial-only node before the clock has moved by a second.
//
// NewNode must be called from the goroutine running the test. It may be called in a testing/synctest bubble.
func NewNode(t testing.TB, opts *NodeOptions) *Node {
	t.Helper()
	opts = cmp.Or(opts, &NodeOptions{})
	n := &Node{Network: cmp.Or(opts.Network, NewNetwork(nil, nil))}
	cfg := nextConfig(n.Network)
	// Nodes from StartNode write the entry that Connected waits for only after a delay, which a manual clock never ends.
	earlier := residents(n.Network)
	isFirst := len(earlier) > 0 && !slices.ContainsFunc(earlier, func(r *resident) bool { return !r.hasView })
	cfg.KeepSentinel = cfg.NodeID == 1 || isFirst
	tr := cfg.Transport
	if opts.Configure != nil {
		opts.Configure(&cfg)
	}
	g, err := gossip.New(cfg)
	if err != nil {
		tr.Close()
		t.Fatalf("gossiptest: node %d: %v", cfg.NodeID, err)
	}
	n.Gossip, n.Addr = g, tr.Addr()
	clk, _ := plugin.As[clock.Manual](cfg.Clock)
	stop, ended := runUntilStopped(t, fmt.Sprintf("node %d: ", cfg.NodeID), clk, g)
	n.stop = stop
	select {
	case <-g.Connected():
	case <-ended: // the cleanup reports the error
		t.Fatalf("gossiptest: node %d stopped before it was connected", cfg.NodeID)
	}
	introduce(t, n.Network, &resident{g: g, addr: n.Addr, cfg: cfg})
	return n
}

// nextConfig adds an endpoint to network, and returns the default configuration of a node that uses it.
func nextConfig(network *Network) gossip.Config {
	id := network.NextID()
	return gossip.Config{
		ClusterID: clusterID,
		Transport: network.Listen(""),
		Resolvers: []resolver.Resolver{networkResolver{network.Resolver()}},
		NodeID:    gossip.NodeID(id),
		Seed:      id,
		Clock:     network.Clock(),
		Interval:  Interval,
	}
}

// Stop shuts the node down cleanly and returns the result of its Run method. The node does not leave the cluster
// first; see [gossip.Gossip.Leave]. Stop may be called more than once.
func (n *Node) Stop() error { return n.stop() }

// Crash simulates a crash of the node's process: its links break, and nothing that it sends afterward is delivered.
// The result of Run is ignored, because the node has lost its transport.
func (n *Node) Crash() {
	n.Network.Crash(n.Addr)
	_ = n.Stop()
}

// Start runs an application for the rest of a test. It calls app.Run on a new goroutine, with a context that is
// canceled when the test ends.
//
//	n := gossiptest.NewNode(t, nil)
//	o := orders.New(n.Gossip)
//	gossiptest.Start(t, o)
//
// The application is stopped by t.Cleanup, so it stops before anything that the test created earlier and can use
// its node to the end. The test fails if Run then returns an error. To stop the application sooner, call stop,
// which returns the result of Run instead of failing the test. It may be called more than once.
//
// Start must be called from the goroutine running the test. It may be called in a testing/synctest bubble.
func Start(t testing.TB, app App) (stop func() error) {
	t.Helper()
	stop, _ = runUntilStopped(t, "", nil, app)
	return stop
}

// stopTimeout is how long to wait for a node with a manual clock to stop; see goroutines.Stopwatch. After that, the test
// helper advances the clock so that the node's own shutdown timeout can expire. Otherwise a blocked callback would
// hang the test.
const stopTimeout = 3 * time.Second

// runUntilStopped runs app on a new goroutine until the returned function stop is called or the test finishes.
// runReturned is closed when app.Run returns. If the application uses a manual clock, clk is that clock; otherwise it
// is nil.
func runUntilStopped(t testing.TB, name string, clk clock.Manual, app App) (stop func() error, runReturned <-chan struct{}) {
	t.Helper()
	// t.Context is canceled before any cleanup runs. Ignore that cancellation so that each application or node is
	// stopped by its own cleanup, one after another, instead of all at once.
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	var result error // valid once done is closed
	done := make(chan struct{})
	go func() {
		defer close(done)
		result = app.Run(ctx)
	}()
	end := func() error {
		cancel()
		for clk != nil && !isClosedWithin(done, stopTimeout) {
			clk.Advance(time.Minute)
		}
		<-done
		return result
	}
	var stopped atomic.Bool // whether the test called the stop function, and so received the error itself
	t.Cleanup(func() {
		if err := end(); err != nil && !stopped.Load() {
			t.Errorf("gossiptest: %sRun: %v", name, err)
		}
	})
	return func() error {
		stopped.Store(true)
		return end()
	}, done
}

// isClosedWithin waits until done is closed or the timeout has expired, and reports whether done is closed.
func isClosedWithin(done <-chan struct{}, timeout time.Duration) bool {
	ctx, cancel := goroutines.WithTimeout(context.Background(), timeout)
	defer cancel()
	select {
	case <-done:
	case <-ctx.Done():
	}
	return isDone(done)
}

// String returns the node's ID and address, for test messages.
func (n *Node) String() string { return fmt.Sprintf("node %d at %s", n.GetNodeID(), n.Addr) }
