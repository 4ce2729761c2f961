package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// seeds is the number of nodes that serve as seeds: the nodes that a starting node dials to join the cluster.
const seeds = 3

// zones are the availability zones over which the nodes are spread.
var zones = [...]string{"east", "south", "west"}

// cluster holds all the nodes and the writer for progress messages.
type cluster struct {
	progress  io.Writer
	stableFor time.Duration // How long the links must be unchanged to count as stable.
	resolver  resolver.Resolver
	started   time.Time
	changed   chan struct{} // Signaled when an entry or a link changes. It has capacity 1.
	relinked  chan struct{} // Signaled when a link changes. It has capacity 1.

	// mu guards nodes and each node's fields once the live page is being served.
	mu    sync.Mutex
	nodes []*node
}

// newCluster opens a listener for each node, and then starts them all together.
func newCluster(o options, progress io.Writer) (*cluster, error) {
	c := &cluster{progress: progress, stableFor: o.stableFor, changed: make(chan struct{}, 1), relinked: make(chan struct{}, 1)}
	var transports []transport.Transport
	var known []transport.Addr
	for i := range o.nodes {
		nd := &node{id: gossip.NodeID(i + 1), addr: "127.0.0.1:0", grpc: o.grpc}
		t, err := nd.listen()
		if err != nil {
			for _, t := range transports {
				t.Close()
			}
			return nil, fmt.Errorf("node %d: %w", nd.id, err)
		}
		c.nodes = append(c.nodes, nd)
		transports = append(transports, t)
		if i < seeds {
			known = append(known, t.Addr())
		}
	}
	c.resolver = resolver.Static(known...)
	for i, nd := range c.nodes {
		if err := c.assemble(nd, transports[i]); err != nil {
			return nil, err
		}
	}
	c.started = time.Now()
	for _, nd := range c.nodes {
		nd.start()
	}
	return c, nil
}

// assemble creates the gossip.Gossip for n.
func (c *cluster) assemble(n *node, t transport.Transport) (err error) {
	relink := func(gossip.Peer) {
		notify(c.relinked)
		notify(c.changed)
	}
	n.history = new(inspect.History)
	n.gossip, err = gossip.New(gossip.Config{
		ClusterID: "example",
		Transport: t,
		Resolvers: []resolver.Resolver{c.resolver},
		NodeID:    n.id,
		Zone:      zones[int(n.id-1)%len(zones)],
		Observer:  &gossip.Observer{LinkUp: relink, LinkDown: relink},
	})
	if err == nil {
		_, err = n.gossip.RegisterCallback("", func(key string, _ []byte) {
			n.learned.add(key)
			notify(c.changed)
		})
	}
	if err == nil {
		err = n.serveGreetings()
	}
	if err != nil {
		return fmt.Errorf("node %d: %w", n.id, err)
	}
	return nil
}

// notify signals c, a channel of capacity 1, unless a signal is already pending.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// until waits until done returns true. It calls done again whenever an entry or a link changes.
func (c *cluster) until(ctx context.Context, done func() bool) error {
	for !done() {
		select {
		case <-c.changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// settle waits until no link has opened or closed for c.stableFor. Nodes keep adjusting their links for a while
// after they have discovered each other.
func (c *cluster) settle(ctx context.Context) {
	timer := time.NewTimer(c.stableFor)
	defer timer.Stop()
	for {
		select {
		case <-c.relinked:
			timer.Reset(c.stableFor)
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (c *cluster) alive() []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n.dead })
}

func (c *cluster) stop() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	errs := make([]error, len(c.nodes))
	var wg sync.WaitGroup
	for i, n := range c.nodes {
		wg.Go(func() {
			// The whole cluster ends, so it does not matter that a node cannot hand its writes to one that was killed.
			if err := n.stop(); err != nil && !n.dead && !errors.Is(err, gossip.ErrTooFewPeers) {
				errs[i] = fmt.Errorf("node %d: %w", n.id, err)
			}
		})
	}
	wg.Wait()
	c.nodes = nil // This keeps the live page from restarting a node after shutdown.
	return errors.Join(errs...)
}
