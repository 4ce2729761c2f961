package announce

// A key that several nodes have announced must not disappear when one of them withdraws it. That node therefore hands the
// key over: it backdates its announcement, so that any other node replaces it, and deletes the entry only if none has done
// so within handoverTime (rule J3 in gossip/DESIGN.md).

// handoverTime is how long a handover waits. The node that takes over the key may have to wait for restoreInterval.
const handoverTime = 2 * restoreInterval

// isHandover reports whether a only keeps a withdrawn entry in place. It is earlier than any real announcement.
func (a *Announcement) isHandover() bool { return a.at == 0 }

// isShared reports whether another node may have an announcement of k. If two nodes announce a key concurrently, readers on
// the winner's node never see the other entry, so isShared asks the core.
func (s *Publisher) isShared(k *announcedKey) bool {
	return k.hasReplaced || s.cfg.Core().ForeignWrites(k.latest.Key()) != k.foreignWrites
}

// release ends all of this node's announcements of k, with a handover if another node may have one too. It must not be
// called during a step.
func (s *Publisher) release(k *announcedKey) {
	a := k.latest
	if a.isHandover() || !s.isShared(k) || !s.isPublished(a.Key()) {
		s.End(a.Key())
		return
	}
	handover := &Announcement{owner: k}
	handover.text.Store(a.text.Load())
	k.latest = handover
	s.handovers++
	s.publish(k)
	s.cfg.Jobs.Source.AfterFunc(handoverTime, func() { s.cfg.Jobs.Post(func() { s.Withdraw(handover) }) })
}

// noteHandedOver is called when a handover has ended, whether or not another node has taken over the key.
func (s *Publisher) noteHandedOver() {
	s.handovers--
	if s.handovers == 0 {
		s.stopWaiting()
	}
}

// stopWaiting lets the node leave.
func (s *Publisher) stopWaiting() {
	for _, done := range s.leaving {
		close(done)
	}
	s.leaving = nil
}

// ReleaseShared hands over all keys that another node may have announced too, and closes done once those handovers have ended.
func (s *Publisher) ReleaseShared(done chan struct{}) {
	var shared []*announcedKey
	for k := range s.refreshes.all {
		if s.isShared(k) {
			shared = append(shared, k)
		}
	}
	s.leaving = append(s.leaving, done)
	s.handovers++ // stands for the batches that have yet to begin
	s.releaseAll(shared)
}

// releaseAll releases the keys in batches, between which the loop turns to other work.
func (s *Publisher) releaseAll(keys []*announcedKey) {
	n := min(len(keys), refreshBatch)
	for _, k := range keys[:n] {
		if k.latest == nil || k.latest.isHandover() {
			continue
		}
		for a := k.latest; a != nil; a = a.earlier {
			a.owner = nil
		}
		s.release(k)
	}
	if n == len(keys) {
		s.noteHandedOver()
		if s.handovers > 0 {
			s.cfg.Jobs.After(handoverTime, s.stopWaiting) // do not wait for the handovers that begin from now on
		}
		return
	}
	s.cfg.Jobs.Post(func() { s.releaseAll(keys[n:]) })
}
