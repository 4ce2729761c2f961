package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
)

// servePage serves every node's live page on a loopback port until ctx is canceled.
func (c *cluster) servePage(ctx context.Context) error {
	for _, n := range c.alive() { // This begins only now, so that it does not slow down what the program measures.
		if err := n.followMembers(); err != nil {
			return err
		}
	}
	if err := c.greet(ctx); err != nil { // A large cluster may be short of CPU, which the page helps to see.
		fmt.Fprintln(c.progress, "\nsome greetings failed:", err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := &http.Server{Handler: c.pages()}
	context.AfterFunc(ctx, func() { server.Close() })
	fmt.Fprintf(c.progress, "\nlive page of node 1: http://%s/1/\n", l.Addr())
	fmt.Fprintln(c.progress, "use it to write values, kill nodes, and partition and heal the network")
	fmt.Fprintln(c.progress, "running until interrupted (Ctrl-C)")
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// pages returns a handler that serves the page of node 1 at /1/, that of node 2 at /2/, and so on. It redirects / to the
// first page.
func (c *cluster) pages() http.Handler {
	everyone := func(*http.Request) bool { return true } // Only this machine can reach the listener.
	options := &inspect.Options{Private: true, Allow: everyone, Nodes: c.gossips, Actions: c.buttons(),
		PageOf: func(id gossip.NodeID) string { return fmt.Sprintf("../%d/", id) }}
	mux := http.NewServeMux()
	mux.Handle("/{$}", http.RedirectHandler("/1/", http.StatusFound))
	mux.HandleFunc("/{node}/", func(w http.ResponseWriter, r *http.Request) {
		id, _ := strconv.ParseUint(r.PathValue("node"), 10, 64) // No node has the ID 0.
		page := http.NotFoundHandler()
		// Look the node up on each request, because a restart replaces its Gossip.
		c.with(gossip.NodeID(id), func(n *node) error {
			page = n.page(*options)
			return nil
		})
		page.ServeHTTP(w, r)
	})
	return mux
}

// page returns the page of n, with the node's own events and buttons added to options.
func (n *node) page(options inspect.Options) http.Handler {
	g := n.gossip
	options.History = n.history
	options.Actions = slices.Concat(options.Actions, []inspect.Action{
		{Name: "Publish an event", Do: func(ctx context.Context, _ gossip.NodeID) error { return publishGreeting(ctx, g) }},
		{Name: "Call all nodes", Do: func(ctx context.Context, _ gossip.NodeID) error { return callAll(ctx, g) }},
	})
	return inspect.Handler(g, &options)
}

func (c *cluster) gossips() []*gossip.Gossip {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all []*gossip.Gossip
	for _, n := range c.nodes {
		all = append(all, n.gossip)
	}
	return all
}

func (c *cluster) buttons() []inspect.Action {
	return []inspect.Action{
		{Name: "Kill", Each: true, Do: c.kill},
		{Name: "Restart", Each: true, Do: c.restart},
		{Name: "Partition the network", Do: c.cut},
		{Name: "Heal the network", Do: c.heal},
	}
}

// kill simulates a crash of the node with the given ID.
func (c *cluster) kill(_ context.Context, id gossip.NodeID) error {
	return c.with(id, func(n *node) error {
		n.kill()
		return nil
	})
}

// restart starts a new node with the given ID at the same address. If the old node is still running, it is killed
// first.
func (c *cluster) restart(_ context.Context, id gossip.NodeID) error {
	return c.with(id, func(n *node) error {
		n.kill()
		n.stop() // Ignore the error, which only reports that the node was killed.
		t, err := n.listen()
		if err != nil {
			return err
		}
		if err := c.assemble(n, t); err != nil {
			return err
		}
		n.start()
		return n.followMembers()
	})
}

func (c *cluster) with(id gossip.NodeID, do func(*node) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.nodes {
		if n.id == id {
			return do(n)
		}
	}
	return fmt.Errorf("there is no node %d", id)
}

// cut partitions the first half of the nodes from the second half, until heal is called.
func (c *cluster) cut(context.Context, gossip.NodeID) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var sides [2][]string
	side := func(i int) int { return 2 * i / len(c.nodes) }
	for i, n := range c.nodes {
		sides[side(i)] = append(sides[side(i)], n.addr)
	}
	var wg sync.WaitGroup
	for i, n := range c.nodes {
		wg.Go(func() { n.sockets.cut(sides[1-side(i)]) })
	}
	wg.Wait()
	return nil
}

// heal removes the partition that cut created.
func (c *cluster) heal(context.Context, gossip.NodeID) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.nodes {
		n.sockets.cut(nil)
	}
	return nil
}
