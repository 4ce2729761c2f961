package simhost

// This file keeps track of which hosts run gossip nodes, and of which are still starting.

import (
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/node/simhook"
)

// A group is a set of hosts that belong together, such as a gossiptest.Cluster.
type group struct {
	first    int    // the index of its first host
	previous *group // nil for the first group

	// hasNodes is set once any host has run a node. A node whose clock is not the host's is recognized by its lookups, or
	// because it accepts links; see Run.LendTransport.
	hasNodes atomic.Bool

	serves atomic.Bool // whether any host has begun to serve; see Run.NoteServing

	isDeployed atomic.Bool // whether its hosts are deployed, and so are the seeds of no other group

	isAwaited bool // whether Options.Awaited lists the group

	// farthest is the highest index that any host has dialed, or math.MaxInt after a dial of an unknown address or, in a
	// preview, after a dial-only node. World.mu guards it.
	farthest int
}

// counts reports whether nodes use the hosts of g as seeds, and leave it to g to bootstrap the cluster.
func (g *group) counts() bool { return !g.isDeployed.Load() && (g.isAwaited || g.hasNodes.Load()) }

// noteNode records that a host of g runs a node.
func (w *World) noteNode(g *group) {
	w.firstWithNodes.CompareAndSwap(nil, g)
	g.hasNodes.Store(true)
}

// NoteServing records that r waits for connections, calls or messages. It takes no lock, so it does not affect a seeded schedule.
func (r *Run) NoteServing() { r.host.group.serves.Store(true) }

// AddNode implements simhook.Registry.
func (c Clock) AddNode(check simhook.StartCheck, traits simhook.NodeTraits) {
	c.r.previewNode(traits)
	c.r.w.noteNode(c.r.host.group)
	c.r.host.hasNode.Store(true)
	c.r.startCheck.Store(&check)
}

// NoteStart implements simhook.Machine.
func (c Clock) NoteStart() { c.r.runningNodes.Add(1) }

// NoteStop implements simhook.Machine.
func (c Clock) NoteStop(hasLastCopies func() bool) {
	if hasLastCopies() {
		c.r.hasLastCopies.Store(true)
	}
	c.r.runningNodes.Add(-1)
}

// NoteStart implements simhook.Machine.
func (t Transport) NoteStart() { t.r.Clock().NoteStart() }

// NoteStop implements simhook.Machine.
func (t Transport) NoteStop(hasLastCopies func() bool) { t.r.Clock().NoteStop(hasLastCopies) }

// KilledNode reports whether the process has exited or crashed while one of its nodes was running.
func (r *Run) KilledNode() bool {
	r.w.mu.Lock()
	defer r.w.mu.Unlock()
	return r.killedNode
}

// HasLastCopies reports whether a node of the run has stopped with writes that no other node has confirmed.
func (r *Run) HasLastCopies() bool { return r.hasLastCopies.Load() }

// BeforeRun implements simhook.Registry.
func (c Clock) BeforeRun() { c.r.w.yield() }

// FirstNodeHost implements simhook.Registry.
func (c Clock) FirstNodeHost() int {
	first := c.r.host.group.first
	for g := c.r.host.group; g != nil; g = g.previous {
		if g.counts() {
			first = g.first
		}
	}
	return first
}

// LendTransport returns the transport for use by the application. If the run then accepts links, it may be running a node.
func (r *Run) LendTransport() Transport {
	r.hasLentTransport.Store(true)
	return r.Transport()
}

// IsStarting reports whether any run has yet to call Started. It takes no lock, so it does not affect a seeded schedule.
func (w *World) IsStarting() bool { return w.starting.Load() > 0 }

// Startup reports whether the run has yet to call Started, or waits for its latest node to become ready. The error says why
// that node is not ready, and may be nil.
func (r *Run) Startup() (isStarting bool, why error) {
	isAwaited := false
	if check := r.startCheck.Load(); check != nil {
		isAwaited, why = (*check)()
	}
	r.w.mu.Lock()
	defer r.w.mu.Unlock()
	return !r.hasStarted || isAwaited && why != nil, why
}
