package simhost

// When the first node is created, an earlier group without nodes may consist of servers that are still preparing, or of clients. The
// node must wait for servers, but would wait forever for clients, and only the future tells them apart.
//
// The simulation therefore turns into a preview, after which its caller starts over. In a preview the test stands still, and no
// node runs, so nothing can observe a wrong guess. A goroutine exits when it creates a node or dials a host that has been held
// back, because its code might take an error for a failure of the test.
//
// Ending a goroutine can break code that waits for its result or its mutex. There is therefore no preview for earlier groups that
// already serve, as a fake database does, unless the node waits for readiness. Such a node would pass without the data of a
// server that answers health checks while it prepares.

import (
	"math"
	"runtime"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/transport"
)

// previewLength limits the cost of clients that stay busy without dialing. It delays nothing in the simulation that follows.
const previewLength = time.Minute

// EarlierGroups describes the groups that precede the one that has created the first node. Each is named by its first host.
type EarlierGroups struct {
	Awaited []int // those in Options.Awaited
	Late    []int // the others that have created a node since
	Idle    []int // the rest
}

// EarlierGroups returns the state of the groups so far.
func (w *World) EarlierGroups() (e EarlierGroups) {
	w.mu.Lock()
	defer w.mu.Unlock()
	first := w.firstWithNodes.Load()
	if first == nil {
		return e
	}
	for g := first.previous; g != nil; g = g.previous {
		switch {
		case g.isAwaited:
			e.Awaited = slices.Insert(e.Awaited, 0, g.first)
		case g.hasNodes.Load():
			e.Late = slices.Insert(e.Late, 0, g.first)
		default:
			e.Idle = slices.Insert(e.Idle, 0, g.first)
		}
	}
	return e
}

// IsPreview reports whether the simulation has turned into a preview. Its only result is then [EarlierGroups.Late].
func (w *World) IsPreview() bool { return w.isPreview.Load() }

// ForbidPreview keeps a preview from beginning. It takes no lock, so it does not affect a seeded schedule.
func (w *World) ForbidPreview() { w.forbidsPreview.Store(true) }

// isClientOf reports whether g has dialed a host of the later group, or beyond it. The caller must hold World.mu.
func (g *group) isClientOf(later *group) bool { return g.farthest >= later.first }

// followsIdle reports whether an earlier group has neither created a node nor dialed g. A group that serves counts only if
// includeServing is set. The caller must hold World.mu.
func (g *group) followsIdle(includeServing bool) bool {
	for earlier := g.previous; earlier != nil; earlier = earlier.previous {
		if !earlier.hasNodes.Load() && !earlier.isClientOf(g) && (includeServing || !earlier.serves.Load()) {
			return true
		}
	}
	return false
}

// noteDial updates group.farthest, and returns the index of the dialed host. The caller must hold World.mu.
func (r *Run) noteDial(to transport.Addr) int {
	host, ok := r.w.hostAt(to)
	if !ok {
		host = math.MaxInt
	}
	r.host.group.farthest = max(r.host.group.farthest, host)
	return host
}

// previewNode is called when r creates a node. It begins a preview if one is needed, and does not return during a preview. It takes
// no lock if the first group creates the first node, so it does not affect the seeded schedules of such simulations.
func (r *Run) previewNode(traits simhook.NodeTraits) {
	w, g := r.w, r.host.group
	isFirstNode := w.firstWithNodes.Load() == nil
	mayBegin := w.opts.MayPreview && isFirstNode && g.previous != nil
	if !mayBegin && !w.IsPreview() {
		return
	}
	w.lock()
	defer w.unlock()
	if !w.IsPreview() && !w.beginPreview(g, traits) {
		return
	}
	switch {
	case traits.IsDialOnly: // no other node can wait for such a node
		g.farthest = math.MaxInt
	case w.Now() < w.previewEnd:
		w.noteNode(g)
	}
	if w.opts.OnPreviewExit != nil {
		w.opts.OnPreviewExit()
	}
	w.exitFromPreview()
}

// beginPreview reports whether the first node, which g is creating, needs a preview, and if so begins it. The caller must hold w.mu.
func (w *World) beginPreview(g *group, traits simhook.NodeTraits) bool {
	canHoldTest := len(w.sleepers) > w.watching && !w.stopped
	if !canHoldTest || w.forbidsPreview.Load() || !g.followsIdle(traits.WaitsForReadiness) {
		return false
	}
	w.noteNode(g)
	w.isPreview.Store(true)
	w.previewEnd = w.Now() + previewLength
	w.net.After(previewLength, func() { w.stopped = true })
	return true
}

// previewDial is called before r dials. During a preview, it returns only if the dialed host belongs to an earlier group.
func (r *Run) previewDial(to transport.Addr) {
	w := r.w
	if !w.IsPreview() {
		return
	}
	w.lock()
	defer w.unlock()
	if r.noteDial(to) >= w.firstWithNodes.Load().first {
		w.exitFromPreview()
	}
}

// exitFromPreview ends the calling goroutine, and also the preview if it has nothing left to find. The caller must hold w.mu, and
// release it in a deferred call.
func (w *World) exitFromPreview() {
	if !w.firstWithNodes.Load().followsIdle(true) {
		w.net.After(0, func() { w.stopped = true })
	}
	runtime.Goexit()
}

// unlessPreview returns a function that calls f, which resumes the test or begins a fault, except during a preview.
func (w *World) unlessPreview(f func()) func() {
	return func() {
		if !w.IsPreview() {
			f()
		}
	}
}
