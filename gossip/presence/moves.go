package presence

import (
	"time"

	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/shrink"
)

// detectionPings is the number of ping intervals within which the failure of a node is normally detected.
const detectionPings = 10

// moves recognizes the users who have moved to another node, so that Options.RestartDelay does not wait for their old entries.
//
// Suppose that node A crashes, and that Ann then logs out on node B. If she has reconnected to B since the crash, nothing will
// return to A, and she must leave. If she was on B all along, with another device, her session on A may still return.
type moves struct {
	// supersededAt holds the monotonic time at which the user of an entry last connected to another node. It omits
	// the entries that have been announced since then. It is not a field of entry, because most users are on one node.
	supersededAt     map[*entry]time.Duration
	supersededAtPeak shrink.Peak
}

// An announcement is the live entry under a key.
type announcement struct {
	hook.Announcement
	key   string
	stamp time.Time // the timestamp that the key was reported with, or zero
}

// isRewritten reports whether the writer has refreshed or restored a. The write can then be much younger than the announcement.
func (a announcement) isRewritten() bool { return a.stamp.After(time.Unix(0, int64(a.At))) }

// isConnection reports whether a, which is about to replace the contents of e, stands for a session that has just begun. The
// argument shown is the user's current value. The caller must hold x.mu.
//
// Enter and Update make the same write. A run's first announcement of a key is an Enter, and so is the first after a withdrawal.
// Any other counts as one only if it changes no value, which an Update normally does. In doubt, a late leave is
// better than a false one.
func (x *index) isConnection(e *entry, a announcement, shown string) bool {
	if x.restartDelay == leaveDelay || a.At <= e.at || a.isRewritten() {
		return false
	}
	_, written, ok := x.node.Entries.Lookup(a.key)
	if !ok || x.ageOf(written) > detectionPings*x.node.Ping {
		return false // An old announcement is no move, even if this node sees it for the first time, as after a partition.
	}

	switch {
	case e.isGone && e.isDeleted:
		return true
	case e.run == a.Incarnation:
		return a.Value == shown && a.Value == e.value
	case written < x.firstLinkedAt: // The roster cannot have seen the announcements before a.
		return a.Value == shown
	}
	return true
}

// ageOf returns the time since a write, given its monotonic time. It uses no wall clock, because the writer's or this node's may
// be wrong. The age that a write has on arrival omits its time in a socket, which is long if this node was paused.
func (x *index) ageOf(written time.Duration) time.Duration {
	now, _ := x.node.Now()
	age := now - written
	if pauses := x.node.Pauses(); age+x.node.Ping >= pauses.Ago {
		age += pauses.Lost
	}
	return age
}

// supersede records that the user has connected to the node of the live entry e, and so may have moved. It removes the other
// entries that are already gone. The caller must hold x.mu.
func (x *index) supersede(s seat, e *entry) {
	if x.supersededAt == nil {
		x.supersededAt = make(map[*entry]time.Duration)
	}
	for other := x.entries(s); other != nil; other = other.next {
		switch {
		case other == e:
		case other.isGone:
			x.remove(s, other)
		default:
			x.supersededAt[other], _ = x.node.Now()
		}
	}
}

// reinstate forgets that e was superseded. The caller must hold the index's mutex.
func (m *moves) reinstate(e *entry) { shrink.Delete(&m.supersededAt, &m.supersededAtPeak, e) }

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
