package core_test

import "github.com/grapevine-go/grapevine/internal/core"

// stepEarly steps node i one nanosecond before its deadline, where it must have nothing to do. This checks that
// Core.next accounts for every timer that Core.due acts on. Nodes that are missing entries for lack of capacity are
// skipped, because they check for free capacity at every step.
func (w *world) stepEarly(i int) {
	n, now := &w.nodes[i], w.now
	if n.next != now || n.stepped >= now-1 || n.skew != n.seenSkew || w.cache != nil || n.core.HasMissing() {
		return
	}
	w.now, w.isEarly = now-1, true
	w.step(i, core.Input{Kind: core.InDeadline})
	w.now, w.isEarly = now, false
}

// isIdle reports whether a step had no effects. It ignores two things that a node may do at any step: dialing
// another seed if the first is slow, and dropping tombstones when at capacity.
func isIdle(out *core.Outputs) bool {
	done := len(out.Sends) + len(out.Closes) + len(out.Changes) + len(out.Replies)
	for _, e := range out.Events {
		if e.Kind != core.LimitHit {
			done++
		}
	}
	return done == 0 && !out.Links && !out.Resolve && out.Persist == 0 && out.Fatal == 0
}
