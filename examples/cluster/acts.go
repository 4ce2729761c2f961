package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// converge waits until every node knows every other node, that is, has received its descriptor (ID and address).
func (c *cluster) converge(ctx context.Context, rep *report) error {
	fmt.Fprintf(c.progress, "starting %d nodes; the first %d are seeds\n", len(c.nodes), min(seeds, len(c.nodes)))
	shown := -1
	err := c.until(ctx, func() bool {
		complete, known := 0, 0
		for _, n := range c.nodes {
			k := n.learned.count(gossip.KeyNodeIDPrefix)
			known += k
			if k == len(c.nodes) {
				complete++
			}
		}
		if step := 4 * known / (len(c.nodes) * len(c.nodes)); step > shown {
			shown = step
			fmt.Fprintf(c.progress, "  %7.1f ms: %d of %d nodes know all members (%.1f known on average)\n", ms(time.Since(c.started)),
				complete, len(c.nodes), float64(known)/float64(len(c.nodes)))
		}
		return complete == len(c.nodes) && ctx.Err() == nil // The nodes keep running after ctx is done.
	})
	if err != nil {
		return fmt.Errorf("not converged: %w", err)
	}
	rep.Converged, rep.ConvergeMS = true, ms(time.Since(c.started))
	return nil
}

// waitReady waits until every node is ready. The nodes of a new cluster become ready only while all their seeds are
// running, so they would wait for a seed that was killed before that.
func (c *cluster) waitReady(ctx context.Context) error {
	for _, n := range c.nodes {
		if err := n.gossip.WaitReady(ctx); err != nil {
			return fmt.Errorf("node %d: %w", n.id, err)
		}
	}
	return nil
}

func (c *cluster) drawLinks(rep *report) {
	fmt.Fprintln(c.progress, "\nlinks (> dialed, < accepted)")
	for _, n := range c.alive() {
		out, in := n.gossip.Outgoing(), n.gossip.Incoming()
		rep.Links += len(out)
		fmt.Fprintf(c.progress, "  node %3d  > %-30s < %s\n", n.id, list(out), list(in))
	}
}

func list(ids []gossip.NodeID) string { return strings.Trim(fmt.Sprint(ids), "[]") }

// update writes an entry on the last node, and measures when each of the other nodes receives it.
func (c *cluster) update(ctx context.Context, rep *report) error {
	const key = "greeting"
	from := c.nodes[len(c.nodes)-1]
	for _, n := range c.nodes {
		k := key
		n.copies.key.Store(&k)
	}
	start := time.Now()
	if err := from.gossip.AddInfo(key, []byte("hello"), time.Minute); err != nil {
		return err
	}
	missing := func(n *node) bool { _, err := n.gossip.GetInfo(key); return err != nil }
	if err := c.until(ctx, func() bool { return !slices.ContainsFunc(c.nodes, missing) }); err != nil {
		return fmt.Errorf("the update did not reach all nodes: %w", err)
	}
	c.settle(ctx) // Wait, so that late duplicates are counted too.
	fmt.Fprintf(c.progress, "\nnode %d writes %q; time until each node received it\n", from.id, key)
	took := func(n *node) (time.Duration, int) {
		e, _ := n.gossip.Explain(key) // This cannot fail, because every node has the key by now.
		return e.Taken.Sub(start), e.Info.Hops
	}
	byTime := slices.SortedFunc(slices.Values(c.nodes), func(a, b *node) int {
		ta, _ := took(a)
		tb, _ := took(b)
		return cmp.Or(cmp.Compare(ta, tb), cmp.Compare(a.id, b.id))
	})
	copies := int64(0)
	for _, n := range byTime {
		t, hops := took(n)
		rep.UpdateMS, rep.UpdateHopsMax = ms(t), max(rep.UpdateHopsMax, hops)
		copies += n.copies.n.Load()
		fmt.Fprintf(c.progress, "  node %3d  %7.2f ms  hops: %d\n", n.id, ms(t), hops)
	}
	rep.UpdateCopies = float64(copies) / float64(max(1, len(c.nodes)-1))
	return nil
}

// killAndRecover kills some nodes, and waits until the survivors receive each other's writes again and have closed
// all links to the killed nodes.
func (c *cluster) killAndRecover(ctx context.Context, kill int, rep *report) error {
	var dead []gossip.NodeID
	start := time.Now()
	for i := range kill { // Spread the victims over all IDs, so that seeds are killed too.
		n := c.nodes[(1+i*len(c.nodes)/kill)%len(c.nodes)]
		n.kill()
		dead = append(dead, n.id)
	}
	rep.Killed = len(dead)
	fmt.Fprintf(c.progress, "\nkilled nodes: %s\n", list(dead))
	alive := c.alive()
	for _, n := range alive {
		if err := n.gossip.AddInfo(gossip.MakeKey("alive", fmt.Sprint(n.id)), nil, time.Minute); err != nil {
			return err
		}
	}
	hasDeadLink := func(n *node) bool {
		return slices.ContainsFunc(n.links(), func(id gossip.NodeID) bool { return slices.Contains(dead, id) })
	}
	lastBehind, lastClean := -1, -1
	err := c.until(ctx, func() bool {
		behind, clean := 0, 0
		for _, n := range alive {
			if n.learned.count("alive") < len(alive) {
				behind++
			}
			if !hasDeadLink(n) {
				clean++
			}
		}
		if behind != lastBehind || clean != lastClean {
			lastBehind, lastClean = behind, clean
			fmt.Fprintf(c.progress, "  %7.1f ms: %d of %d survivors receive writes from all others, %d have no dead link\n", ms(time.Since(start)),
				len(alive)-behind, len(alive), clean)
		}
		return behind == 0 && clean == len(alive)
	})
	if err != nil {
		return fmt.Errorf("not recovered: %w", err)
	}
	rep.Recovered, rep.RecoverMS = true, ms(time.Since(start))
	return nil
}
