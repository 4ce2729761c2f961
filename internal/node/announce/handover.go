package announce

// A key that several nodes have announced must not disappear when one of them withdraws it. That node therefore hands the
// key over: it backdates its announcement, so that any other node replaces it, and deletes the entry only if none has done
// so within handoverTime (rule J3 in gossip/DESIGN.md).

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
	var shared []*announcedKey
	for k := range p.refreshes.all {
		if p.isShared(k) {
			shared = append(shared, k)
		}
	}

	p.leaving = append(p.leaving, done)
	p.handovers++ // keeps the count above zero until releaseAll has released the last batch
	p.releaseAll(shared)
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
