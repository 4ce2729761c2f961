package gossip

import (
	"time"

	"github.com/grapevine-go/grapevine/internal/node/announce"
)

const (
	// clockAgreement is the largest difference at which a peer's wall clock confirms this node's.
	clockAgreement = 10 * time.Second

	// leastLostTime is the shortest time that counts as lost. It exceeds the difference between any two clocks that agree.
	leastLostTime = 3 * clockAgreement
)

// lostTime finds out that this node has been out of contact for much longer than its monotonic clock says, as happens when its
// machine is suspended. The node's copies of announced entries have then not aged, whereas their withdrawals have expired
// on all other nodes, so that no peer can report them as missed. It is owned by the loop.
//
// The evidence is the lead of the peers' wall clocks over the local monotonic clock, which grows by the time slept. The local
// wall clock would not do, because it may stand still too, and be set at any later time.
type lostTime struct {
	// The latest trusted ping came from the process instance, which was last heard at the monotonic time heardAt. That is 0
	// before the first one.
	instance uint64
	heardAt  int64

	// lead is the highest lead of a trusted ping, in nanoseconds. A lower one means that the ping was delayed, or that a clock is behind.
	lead int64

	// excess is how far the latest ping of instance was ahead of lead, if this node's clock did not confirm it.
	excess time.Duration
}

// notePing records a ping that arrived on k at the monotonic time now. The arguments theirs and ours are the wall times of the
// peer and of this node, in nanoseconds. It reports whether withdrawals may have expired while this node was suspended.
func (t *lostTime) notePing(k *link, now, theirs, ours int64) (missedWithdrawals bool) {
	// A peer's clock may simply be wrong, so it needs confirmation. A node with one peer cannot correct its own clock,
	// and relies on that peer having been right before.
	isConfirmed := time.Duration(theirs-ours).Abs() <= clockAgreement
	if !isConfirmed && k.instance != t.instance {
		return false
	}

	lead := theirs - now
	lost := time.Duration(lead - t.lead)
	if !isConfirmed {
		lost -= t.excess
	}
	absence := time.Duration(now-t.heardAt) + lost
	isNewLink := t.heardAt != 0 && k.openedAt >= t.heardAt // a link that has survived proves that only a clock was set
	missedWithdrawals = isNewLink && lost >= leastLostTime && absence >= announce.TTL

	if !isConfirmed && !missedWithdrawals {
		if t.heardAt != 0 {
			t.heardAt = now
			t.excess = max(0, time.Duration(lead-t.lead))
		}
		return false
	}

	if t.heardAt == 0 || lead > t.lead {
		t.lead = lead
	}
	t.instance = k.instance
	t.heardAt = now
	t.excess = 0
	return missedWithdrawals
}

// checkLostTime is called with the wall time in a ping on k, in milliseconds, or with 0 if the ping has none.
func (l *loop) checkLostTime(k *link, wall int64) {
	if wall == 0 || k.node == 0 {
		return
	}
	now := l.now()
	theirs := wall * int64(time.Millisecond)
	if l.lostTime.notePing(k, now.Mono, theirs, now.Wall+int64(l.state.clockOffset)) {
		now.Wall = theirs // the local wall clock may be far behind
		l.warnOfWithdrawals(Peer{}, now, "it was suspended, unless the clocks were set while it was cut off, and its peers no longer "+
			"retain the withdrawals of that time; restart it")
	}
}
