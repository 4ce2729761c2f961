package gossiptest

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// Node is a gossip node that runs during a test.
type Node struct {
	*gossip.Gossip
	Network *Network       // the network of NodeOptions, or the node's own
	Addr    transport.Addr // on Network

	stop func() error
}

// NodeOptions configure a node. The zero value gives a node with a network of its own.
type NodeOptions struct {
	// Network is where the node listens, and what it joins: its resolver returns all nodes on it.
	// Nil means a new network without latency, on the system's clock.
	Network *Network

	// Configure, if not nil, may change the node's configuration. The defaults are set already: a transport
	// and a resolver of the network, a unique NodeID, a Seed that is the same in each run, a ClusterID,
	// KeepSentinel for the first node, Interval as the interval, and the network's Clock. A longer interval
	// saves much work if hours are to pass in a bubble, since an isolated node searches for others every five
	// intervals.
	Configure func(*gossip.Config)
}

// clusterID is the cluster ID of all nodes in tests.
const clusterID = "gossiptest"

// NewNode starts a node, waits until it is connected, and stops it at the end of the test. Run must
// return nil then, unless the test has stopped the node before. Nil opts mean the zero NodeOptions.
// The node is stopped by a t.Cleanup, so after everything that the test creates later: use [Start]
// to run what depends on the node.
//
//	g := gossiptest.NewNode(t, nil)
//
// The first node of a network is connected at once, and any other as soon as it has heard from the others.
// NewNode waits as long as the test may take: it does not fail if a node cannot join, only if the node ends.
//
// On a manual [Clock], a node joins a network without latency while the clock stands still, but
// infos may need the clock to advance. Use a testing/synctest bubble to know when to advance it:
// synctest.Wait, then Advance. If a node on a manual clock does not stop, for example because a
// Callback hangs, the clock is advanced until Run gives up.
//
// NewNode must be called from the goroutine of the test, and may be called in a testing/synctest bubble.
func NewNode(t testing.TB, opts *NodeOptions) *Node {
	t.Helper()
	opts = cmp.Or(opts, &NodeOptions{})
	n := &Node{Network: cmp.Or(opts.Network, NewNetwork(nil, nil))}
	tr := n.Network.Listen("")
	id := gossip.NodeID(n.Network.NextID())
	cfg := gossip.Config{
		ClusterID:    clusterID,
		Transport:    tr,
		Resolvers:    []resolver.Resolver{n.Network.Resolver()},
		NodeID:       id,
		Seed:         uint64(id),
		KeepSentinel: id == 1,
		Clock:        n.Network.Clock(),
		Interval:     Interval,
	}
	if opts.Configure != nil {
		opts.Configure(&cfg)
	}
	g, err := gossip.New(cfg)
	if err != nil {
		tr.Close()
		t.Fatalf("gossiptest: node %d: %v", cfg.NodeID, err)
	}
	n.Gossip, n.Addr = g, tr.Addr()
	clk, _ := cfg.Clock.(*Clock)
	stop, ended := runUntilStopped(t, fmt.Sprintf("node %d: ", cfg.NodeID), clk, g)
	n.stop = stop
	select {
	case <-g.Connected():
	case <-ended: // the cleanup reports the error
		t.Fatalf("gossiptest: node %d ended before it was connected", cfg.NodeID)
	}
	return n
}

// Stop stops the node as an orderly shutdown of its process would, and returns the result of Run. The node
// does not leave the cluster first: see gossip.Gossip.Leave. Stop may be called any number of times.
func (n *Node) Stop() error { return n.stop() }

// Crash stops the node as a crash of its process would: its links break, and nothing it still sends
// gets out. The result of Run is ignored, since the node has lost its transport.
func (n *Node) Crash() {
	n.Network.Crash(n.Addr)
	_ = n.Stop()
}

// Start runs an application during a test, as a [Cluster] does on its hosts: it calls app.Run on a new
// goroutine, with a context that ends with the test. Run must return nil then, unless the test has stopped it
// before.
//
//	n := gossiptest.NewNode(t, nil)
//	o := orders.New(n.Gossip)
//	gossiptest.Start(t, o)
//
// The application is stopped by a t.Cleanup, so before everything that the test created earlier. It can use
// its node until the end. stop stops it earlier, and returns the result of Run; it may be called any number
// of times.
//
// Start must be called from the goroutine of the test, and may be called in a testing/synctest bubble.
func Start(t testing.TB, app App) (stop func() error) {
	t.Helper()
	stop, _ = runUntilStopped(t, "", nil, app)
	return stop
}

// patience is how long a node on a manual clock may take to stop, in real time, before the clock is advanced
// for it: Run gives up on code that hangs only after some time on that clock.
const stopTimeout = 3 * time.Second

// runUntilStopped calls app.Run on a new goroutine, until stop is called or the test ends. clk is the manual
// clock on which the app may wait, or nil.
func runUntilStopped(t testing.TB, name string, clk *Clock, app App) (stop func() error, ended <-chan struct{}) {
	t.Helper()
	// The context must outlive the test's, so that the app stops in its turn among the cleanups.
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	var result error // may be read once done is closed
	done := make(chan struct{})
	go func() {
		defer close(done)
		result = app.Run(ctx)
	}()
	end := func() error {
		cancel()
		var late <-chan time.Time
		if clk != nil {
			ticker := time.NewTicker(stopTimeout)
			defer ticker.Stop()
			late = ticker.C
		}
		for {
			select {
			case <-done:
				return result
			case <-late:
				clk.Advance(time.Minute)
			}
		}
	}
	var stopped atomic.Bool // by the test, which handles the result of Run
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

// String returns the node's ID and address, for test messages.
func (n *Node) String() string { return fmt.Sprintf("node %d at %s", n.GetNodeID(), n.Addr) }
