package modeltest

import (
	"slices"

	"github.com/grapevine-go/grapevine/gossip/events"
)

// An excuse is a known fault of the product, which the oracle tolerates in the situation that its text describes.
// TestDeploys reports how often each was used. Whoever fixes a fault removes its excuse.
type excuse string

// KNOWN FAULTS. This is the complete list.
const (
	dialOnlyUncallable excuse = "a dial-only member cannot be called"
	noRoomToRegister   excuse = "a pod cannot write its ephemeral key while the cluster is at a limit"
	noRoomToCount      excuse = "additions to a counter are not published while the cluster is at a limit"
	countsLostAtLimit  excuse = "a pod that shuts down while the cluster is at a limit loses its unpublished additions"
	falseGapAtLimit    excuse = "a pod that shuts down while the cluster is at a limit looks lost to its subscribers"
	waitsForOldEvents  excuse = "a new subscriber waits for overwritten events, and more are overwritten meanwhile"
)

func (f *fleet) excuse(e excuse) bool {
	f.excused[e]++
	return true
}

// excuseUnpublishedCounts forgives the additions that p, which has stopped at a limit, did not even write locally.
func (f *fleet) excuseUnpublishedCounts(p *pod) {
	for _, x := range f.facts {
		if x.by == p && x.count > p.shareOf(p) && !x.forgiven {
			x.forgiven = f.excuse(countsLostAtLimit)
		}
	}
}

func (f *fleet) excuseWaitingCount(x *fact) bool {
	return x.by.isLive() && x.count > x.by.shareOf(x.by) && isFull(x.by) && f.excuse(noRoomToCount)
}

func (f *fleet) excuseGap(p *pod, senders []*pod, gap *events.Gap) bool {
	if gap.Reason == events.Missed {
		return f.plan.fewEvents && slices.Contains(p.waitedFor, gap.Sender) && f.excuse(waitsForOldEvents)
	}
	return gap.Reason == events.SenderLost && slices.ContainsFunc(senders, func(p *pod) bool { return p.endedFull }) &&
		f.excuse(falseGapAtLimit)
}

// excuseAbsentKey reports whether the owner of an ephemeral key has lost it, and has no room to write it again.
// A refused write is repeated only at the next regular refresh.
func (f *fleet) excuseAbsentKey(owner *pod) bool {
	_, err := owner.node.GetInfo(roleKey(owner.slot.index))
	wasFull := owner.fullAt != 0 && f.now() < owner.fullAt+roleTTL/3+grace
	return err != nil && owner.isLive() && (isFull(owner) || wasFull) && f.excuse(noRoomToRegister)
}
