package presence

import (
	"time"

	"github.com/grapevine-go/grapevine/internal/shrink"
)

// detectionPings is the number of ping intervals within which the failure of a node is normally detected.
const detectionPings = 10

// moves recognizes the users who have moved to another node, so that Options.RestartDelay does not wait for their old entries.
//
// Suppose that node A crashes, and that Ann then logs out on node B. If she has reconnected to B since the crash, nothing will
// return to A, and she must leave. If she was on B all along, with another device, her session on A may still return.
type moves struct {
	// supersededAt holds the monotonic time at which the user of an entry last announced a value on another node. It omits
	// the entries that have been announced since then. It is not a field of entry, because most users are on one node.
	supersededAt     map[*entry]time.Duration
	supersededAtPeak shrink.Peak
}

// supersede records that the live entry e has a new announcement. If the user may have moved, it removes
// the other entries that are already gone. The caller must hold x.mu.
func (x *index) supersede(s seat, e *entry) {
	if x.restartDelay == leaveDelay {
		return
	}
	if x.supersededAt == nil {
		x.supersededAt = make(map[*entry]time.Duration)
	}

	// An old announcement is no move, even if this node sees it for the first time, as after its start or a partition.
	isOld := x.node.Clock.Now().Sub(time.Unix(0, int64(e.at))) > detectionPings*x.node.Ping
	for other := x.entries(s); other != nil; other = other.next {
		switch {
		case other == e:
			shrink.Delete(&x.supersededAt, &x.supersededAtPeak, e)
		case isOld:
		case other.isGone:
			x.remove(s, other)
		default:
			x.supersededAt[other], _ = x.node.Now()
		}
	}
}

// hasMoved reports whether e, which has just disappeared, was superseded so recently that its user has probably moved. A client
// usually reconnects before its node's failure is detected, and a new entry can overtake a withdrawal. The caller must hold x.mu.
func (x *index) hasMoved(s seat, e *entry, hasExpired bool) bool {
	at, ok := x.supersededAt[e]
	if !ok {
		return false
	}
	now, _ := x.node.Now()
	if hasExpired {
		return now-at <= max(leaveDelay, detectionPings*x.node.Ping)
	}
	for other := x.entries(s); other != nil; other = other.next {
		if !other.isGone {
			return now-at <= leaveDelay
		}
	}
	return false // the other session has ended first, so it was only a second tab
}
