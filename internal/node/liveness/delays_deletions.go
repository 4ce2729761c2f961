package liveness

import (
	"cmp"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// heldChanges hides from readers that a peer has deleted the sentinel, or has deleted or replaced the descriptor of
// another living member. A live owner writes the entry again, so that readers see only a refresh. Otherwise the change
// becomes visible after a timeout. The core stores and forwards it without delay, or the owner would never learn of it.
// Only the event loop may use heldChanges.
type heldChanges struct {
	cfg LoopConfig

	held []*heldChange // in order of arrival
}

// A heldChange is a key whose latest record is hidden from readers.
type heldChange struct {
	rec     *core.Record // the latest record of the key, which readers do not see
	timer   *jobs.Timer  // sets overdue
	overdue bool         // whether the change has been hidden for as long as it may be
}

// filter returns the changes to publish after a step of the core: those of the step that need not be hidden, followed by
// one for each key that need not be hidden any longer. It does not modify changes.
func (h *heldChanges) filter(changes []core.Change) []core.Change {
	if len(h.held) == 0 && !slices.ContainsFunc(changes, h.mustHide) {
		return changes
	}

	var result []core.Change
	for _, c := range changes {
		i := slices.IndexFunc(h.held, func(k *heldChange) bool { return k.rec.Key() == c.Record.Key() })
		switch {
		case i >= 0:
			h.held[i].rec = c.Record
		case h.mustHide(c):
			h.hold(c.Record)
		default:
			result = append(result, c)
		}
	}
	return h.release(result)
}

// hold hides the key of rec until its timeout at the latest.
func (h *heldChanges) hold(rec *core.Record) {
	k := &heldChange{rec: rec}
	k.timer = h.cfg.Jobs.After(time.Duration(h.timeout(rec)), func() {
		k.overdue = true
		h.cfg.Publish(nil, h.cfg.Jobs.Now())
	})
	h.held = append(h.held, k)
}

// release appends a change to changes for each key that need not be hidden any longer, and forgets those keys.
func (h *heldChanges) release(changes []core.Change) []core.Change {
	h.held = slices.DeleteFunc(h.held, func(k *heldChange) bool {
		// The core reports no change when a tombstone replaces another, as happens if the member leaves meanwhile.
		k.rec = cmp.Or(h.cfg.Core().Record(k.rec.Key()), k.rec)
		if !k.overdue && h.timeout(k.rec) > 0 {
			return false
		}

		k.timer.Stop()
		changes = append(changes, h.changeTo(k.rec))
		return true
	})
	return changes
}

// mustHide reports whether c is a change of a visible entry that has to wait.
func (h *heldChanges) mustHide(c core.Change) bool {
	return (c.Kind == core.Deleted || c.Kind == core.Updated || c.Kind == core.Refreshed) && h.timeout(c.Record) > 0
}

// timeout returns how long the record rec may be hidden, in nanoseconds, or 0 if it must be visible.
func (h *heldChanges) timeout(rec *core.Record) int64 {
	if rec.From == 0 || rec.From == core.FromBase || rec.State == wire.Expired {
		return 0
	}

	if rec.Key() == syskeys.Sentinel && rec.State == wire.Tombstone && h.cfg.Tracker.IsProtected(syskeys.Sentinel) {
		remaining := h.cfg.Tracker.record(syskeys.Sentinel).Expires() - h.cfg.Jobs.Now().Mono
		return min(remaining, int64(h.cfg.Sentinel))
	}

	id, ok := descriptorNode(rec.Key())
	if !ok || id == rec.Node || core.IsForced(rec) || h.cfg.Tracker.livingDescriptor(id) == nil {
		return 0
	}
	now := h.cfg.Jobs.Now()
	_, failsAt := h.cfg.Tracker.LiveIncarnation(id, now)
	return min(failsAt-now.Mono, core.RefutePings*int64(h.cfg.Ping))
}

// changeTo returns the change from the record that readers see to rec.
func (h *heldChanges) changeTo(rec *core.Record) core.Change {
	c := core.Change{Kind: core.Updated, Record: rec}
	visible := h.cfg.Tracker.record(rec.Key())
	switch {
	case rec.State == wire.Tombstone:
		c.Kind = core.Deleted
	case rec.State == wire.Expired:
		c.Kind = core.Expired
	case visible == nil:
		c.Kind = core.Added
	case visible.Value() == rec.Value():
		c.Kind = core.Refreshed
	}
	return c
}
