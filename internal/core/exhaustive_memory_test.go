package core_test

import (
	"fmt"
	"maps"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A stepCache memoizes steps for all worlds that share it, so that a search computes each step only once. A world
// with a cache treats cores as immutable: a step replaces the core instead of modifying it.
type stepCache struct {
	steps  map[stepKey]*stepResult
	frames map[string]*wire.Frame
}

// maxCachedSteps is the size at which a stepCache is cleared. Each step takes some tens of kilobytes.
const maxCachedSteps = 50_000

// A stepKey identifies a step by the core's state, the input and the time.
type stepKey struct {
	node, starts uint64
	core         uint64 // the core's fingerprint
	now          core.Now
	kind         core.Kind
	reason       wire.Refusal
	link         core.LinkID
	dial         core.DialID
	inc          uint64
	frame        *wire.Frame
	cmd          core.Command
	addrs        string
}

type stepResult struct {
	core        *core.Core
	fingerprint uint64
	out         core.Outputs
}

// enableCache makes w cache its steps.
func (w *world) enableCache() {
	w.cache = &stepCache{steps: map[stepKey]*stepResult{}, frames: map[string]*wire.Frame{}}
	for i := range w.nodes {
		if n := &w.nodes[i]; n.up {
			n.fingerprint = n.core.Fingerprint()
		}
	}
}

// clone returns a copy of w that shares its cache. It must be called between steps.
func (w *world) clone() *world {
	x := *w
	x.steps = 0
	x.nodes = slices.Clone(w.nodes)
	for i := range x.nodes {
		n := &x.nodes[i]
		n.events, n.changes, n.replies = slices.Clip(n.events), slices.Clip(n.changes), slices.Clip(n.replies)
		n.dials, n.persists, n.closes = slices.Clip(n.dials), slices.Clip(n.persists), slices.Clip(n.closes)
	}
	x.conns = slices.Clone(w.conns)
	x.todo, x.writes, x.violations = nil, slices.Clip(w.writes), slices.Clip(w.violations)
	return &x
}

// decode decodes a frame, using the cache if there is one.
func (w *world) decode(b []byte) (*wire.Frame, error) {
	if w.cache == nil {
		return decode(b)
	}
	if f := w.cache.frames[string(b)]; f != nil {
		return f, nil
	}
	f, err := decode(b)
	if err == nil {
		w.cache.frames[string(b)] = f
	}
	return f, err
}

// advance steps node n, using the cache if there is one.
func (w *world) advance(n *node, in core.Input) *core.Outputs {
	now := core.Now{Mono: w.now, Wall: epoch + w.now + n.skew}
	if w.cache == nil {
		return n.core.Step(now, in)
	}
	key := stepKey{
		node: n.cfg.Node, starts: n.starts, core: n.fingerprint, now: now, kind: in.Kind, reason: in.Reason, link: in.Link, dial: in.Dial,
		inc: in.Incarnation, frame: in.Frame, addrs: fmt.Sprint(in.Addrs),
	}
	if in.Command != nil {
		key.cmd = *in.Command
	}
	r := w.cache.steps[key]
	if r == nil {
		r = &stepResult{core: n.core.Clone()}
		r.out = copyOutputs(r.core.Step(now, in))
		r.fingerprint = r.core.Fingerprint()
		if len(w.cache.steps) >= maxCachedSteps {
			clear(w.cache.steps)
			clear(w.cache.frames)
		}
		w.cache.steps[key] = r
	}
	n.core, n.fingerprint = r.core, r.fingerprint
	if len(r.out.Changes) > 0 {
		n.view = maps.Clone(n.view)
	}
	return &r.out
}

// forceGC makes node i garbage-collect all origins that are no longer needed.
func (w *world) forceGC(i int) {
	n := &w.nodes[i]
	n.core = n.core.Clone()
	n.core.ForceGC()
	n.fingerprint = n.core.Fingerprint()
	w.do(i, core.Input{Kind: core.InDeadline})
}

// copyOutputs returns a copy of out that remains valid after the core's next step.
func copyOutputs(out *core.Outputs) core.Outputs {
	o := *out
	o.Sends, o.Dials, o.Closes = slices.Clone(o.Sends), slices.Clone(o.Dials), slices.Clone(o.Closes)
	o.Changes, o.Events, o.Replies = slices.Clone(o.Changes), slices.Clone(o.Events), slices.Clone(o.Replies)
	return o
}
