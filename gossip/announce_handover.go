package gossip

import (
	"context"
	"errors"
	"math"
	"time"
)

// A key that several nodes have announced must not disappear when one of them withdraws it. That node therefore hands the
// key over: it backdates its announcement, so that any other node replaces it, and deletes the entry only if none has done
// so within handoverTime (rule J3 in DESIGN.md).

// handoverTime is how long a handover waits. The node that takes over the key may have to wait for restoreInterval.
const handoverTime = 2 * restoreInterval

// isHandover reports whether a only keeps a withdrawn entry in place. It is earlier than any real announcement.
func (a *announcement) isHandover() bool { return a.at == 0 }

// isShared reports whether another node may have an announcement of k. If two nodes announce a key concurrently, readers on
// the winner's node never see the other entry, so isShared asks the core.
func (s *announcements) isShared(k *announcedKey) bool {
	return k.hasReplaced || s.core.ForeignWrites(k.latest.key()) != k.foreignWrites
}

// release ends all of this node's announcements of k, with a handover if another node may have one too. It must not be
// called during a step.
func (s *announcements) release(k *announcedKey) {
	a := k.latest
	if a.isHandover() || !s.isShared(k) || !s.isPublished(a.key()) {
		s.end(a.key())
		return
	}
	handover := &announcement{owner: k}
	handover.text.Store(a.text.Load())
	k.latest = handover
	s.handovers++
	s.publish(k)
	s.cfg.Clock.AfterFunc(handoverTime, func() { s.inbox.call(func() { s.withdraw(handover) }) })
}

// noteHandedOver is called when a handover has ended, whether or not another node has taken over the key.
func (s *announcements) noteHandedOver() {
	if s.handovers--; s.handovers == 0 {
		s.stopWaiting()
	}
}

// stopWaiting lets the node leave.
func (s *announcements) stopWaiting() {
	for _, done := range s.leaving {
		close(done)
	}
	s.leaving = nil
}

// releaseShared hands over all keys that another node may have announced too, and closes done once those handovers have ended.
func (s *announcements) releaseShared(done chan struct{}) {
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
func (s *announcements) releaseAll(keys []*announcedKey) {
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
		if s.noteHandedOver(); s.handovers > 0 {
			s.jobs.After(handoverTime, s.stopWaiting) // do not wait for the handovers that begin from now on
		}
		return
	}
	s.inbox.call(func() { s.releaseAll(keys[n:]) })
}

// completeHandovers waits until other nodes have taken over the keys that they share with this one, which is about to leave.
// Readers would otherwise lose those keys together with this node, until the other nodes had restored them.
//
// The node must leave in any case, so the wait takes at most half of the time that ctx has left. It also ends if the node's
// clock stands still, as a test's may.
func (g *Gossip) completeHandovers(ctx context.Context) {
	if !g.owned.hasAnnounced.Load() || g.commands.left.Load() || !g.snapshot.Load().hasLink() {
		return
	}
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	done := make(chan struct{})
	g.post("hand over", "", "", func() {
		g.inbox.put(message{kind: inQuery, body: func(l *loop) { l.announcements.releaseShared(done) }})
	})
	for at := int64(math.MinInt64); at != g.now().Mono; {
		at = g.now().Mono
		turn, cancel := context.WithTimeout(ctx, stoppedClockCheck)
		err := g.waitUntil(turn, done, "the announcements have been handed over")
		if cancel(); !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return
		}
	}
}
