package announce

import "github.com/grapevine-go/grapevine/internal/core"

// A key that several nodes have announced must not disappear when one of them withdraws it. That node therefore hands the
// key over: it backdates its announcement, so that any other node replaces it, and deletes the entry only if none has done
// so within handoverTime (rule J3 in docs/internals/protocol.md).

// handoverTime is how long a handover waits. The node that takes over the key may have to wait for restoreInterval.
const handoverTime = 2 * restoreInterval

// isHandover reports whether a is the placeholder that keeps a withdrawn entry in place during a handover. Its time is zero,
// so it is earlier than any real announcement.
func (a *Announcement) isHandover() bool { return a.at == 0 }

// isShared reports whether another node may have an announcement of k. If two nodes announce a key concurrently, readers on
// the winner's node never see the other entry, so isShared asks the core.
func (p *Publisher) isShared(k *announcedKey) bool {
	return k.hasReplaced || p.cfg.Core().ForeignWrites(k.latest.Key()) != k.foreignWrites
}

// sharedKeys returns the keys for which isShared is true, in the order of their refreshes.
func (p *Publisher) sharedKeys() (shared []*announcedKey) {
	for k := range p.refreshes.all {
		if p.isShared(k) {
			shared = append(shared, k)
		}
	}
	return shared
}

// release ends all of this node's announcements of k, with a handover if another node may have one too. It must not be
// called during a step.
func (p *Publisher) release(k *announcedKey) {
	a := k.latest
	if a.isHandover() || !p.isShared(k) || !p.isPublished(a.Key()) {
		p.End(a.Key())
		return
	}

	handover := &Announcement{owner: k}
	handover.text.Store(a.text.Load())
	k.latest = handover
	p.handovers++
	p.publish(k)

	p.cfg.Jobs.Source.AfterFunc(handoverTime, func() {
		p.cfg.Jobs.Post(func() { p.Withdraw(handover) })
	})
}

// noteHandedOver is called when a handover has ended, whether or not another node has taken over the key.
func (p *Publisher) noteHandedOver() {
	p.handovers--
	if p.handovers == 0 {
		p.stopWaiting()
	}
}

// stopWaiting closes the channels that were passed to ReleaseShared, which lets the node leave.
func (p *Publisher) stopWaiting() {
	for _, done := range p.leaving {
		close(done)
	}
	p.leaving = nil
}

// ReleaseShared ends this node's announcements of all keys that another node may have announced too, and hands those keys
// over. It closes done when no handover is in progress, or at the latest handoverTime after it has released the last key. The
// loop calls it before the node leaves. It must not be called during a step.
func (p *Publisher) ReleaseShared(done chan struct{}) {
	p.hasReleasedShared = true
	p.leaving = append(p.leaving, done)
	p.handovers++ // keeps the count above zero until releaseAll has released the last batch
	p.releaseAll(p.sharedKeys())
}

// releaseAll releases the keys in batches, between which the loop turns to other work.
func (p *Publisher) releaseAll(keys []*announcedKey) {
	n := min(len(keys), refreshBatch)
	for _, k := range keys[:n] {
		if k.latest == nil || k.latest.isHandover() {
			continue
		}
		for a := k.latest; a != nil; a = a.earlier {
			a.owner = nil
		}
		p.release(k)
	}

	if n < len(keys) {
		p.cfg.Jobs.Post(func() { p.releaseAll(keys[n:]) })
		return
	}

	p.noteHandedOver()
	if p.handovers > 0 {
		p.cfg.Jobs.After(handoverTime, p.stopWaiting) // do not wait for the handovers that begin from now on
	}
}

// HasSkippedHandover reports whether this node, which is about to leave, has announced keys but has not called
// [Publisher.ReleaseShared]. That is the case if it had no link.
func (p *Publisher) HasSkippedHandover() bool { return len(p.byKey) > 0 && !p.hasReleasedShared }

// AbandonShared is like [Publisher.ReleaseShared] for a node that leaves without waiting. It backdates the shared keys, and never
// deletes them, because the node may yet get a link, and the deletions would then arrive before another node had taken over. The other
// nodes hide or free the entries that are not replaced (rules J4 and J5). This node only hides its copies, because it must still
// send them. AbandonShared must not be called during a step, and no key may be announced afterward.
func (p *Publisher) AbandonShared() {
	for _, k := range p.sharedKeys() {
		if k.latest != nil && !k.latest.isHandover() {
			p.release(k)
		}
	}

	var abandoned []core.Change
	for _, k := range p.sharedKeys() {
		if key := k.latest.Key(); p.isPublished(key) {
			p.forget(key)
			abandoned = append(abandoned, core.Change{Kind: core.Moved, Record: p.cfg.Records.Get(key)})
		}
	}
	p.cfg.Hidden.includesOwn = true
	p.cfg.Show(abandoned, p.cfg.Jobs.Now())
}
