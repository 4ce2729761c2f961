package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/backoff"
)

// A cutLink records the losses of quiet links to one peer, which a proxy or firewall may have taken for unused. This is
// rule Q7.
//
// One loss proves nothing, because a stalled process, a short outage and a restarted proxy all look the same. But an idle
// timeout cuts every link that is idle for long enough. The record therefore lasts only until a link to the peer has
// survived being idle for as long as the lost one was. It is kept for each peer, because the timeout may be on only some paths.
type cutLink struct {
	node, inc uint64
	idle      int64 // how long the last link was idle before it was lost, in nanoseconds
	lostAt    int64 // monotonic time of that loss, or 0 once the loss has been counted or excused
	count     int   // the number of losses after which the peer responded promptly
}

// noteFrame records that a frame is sent or received at the given monotonic time.
func (s *quietState) noteFrame(now int64) {
	if s.activeAt != 0 {
		s.idle = max(s.idle, now-s.activeAt)
	}
	s.activeAt = now
}

// cutOf returns the index in q.cuts of the record of the peer of l, or -1.
func (q *quietLinks) cutOf(l *link) int {
	return slices.IndexFunc(q.cuts, func(x cutLink) bool { return x.node == l.Node })
}

// survived is called for each received frame, which shows that l has outlasted its idle periods so far.
func (q *quietLinks) survived(l *link) {
	l.quiet.noteFrame(q.now.Mono)
	if i := q.cutOf(l); i >= 0 && l.quiet.idle >= q.cuts[i].idle {
		q.cuts = slices.Delete(q.cuts, i, i+1)
	}
	l.quiet.idle = 0
}

// linkLost records the loss of l, unless ordinary heartbeats would have left l just as idle, or this node has stalled.
func (q *quietLinks) linkLost(l *link) {
	s, ping := &l.quiet, q.cfg.Timers.Ping
	s.noteFrame(q.now.Mono)
	if min(s.idle, s.expectedAt-l.lastRecv) <= ping*3/2 || q.runningLate() {
		return
	}
	i := q.cutOf(l)
	if i < 0 {
		i, q.cuts = len(q.cuts), append(q.cuts, cutLink{node: l.Node})
	}
	// A healthy link is never idle for as long as one whose heartbeat is late, and perhaps not even for a whole interval,
	// because the refreshes of the sentinel come slightly earlier.
	x := &q.cuts[i]
	x.inc, x.idle, x.lostAt = l.hs.inc, min(s.idle, s.lastInterval-s.lastInterval/20), q.now.Mono
}

// excuseLosses is called when the membership changes, which explains the losses that have not been counted yet.
func (q *quietLinks) excuseLosses() {
	for i := range q.cuts {
		q.cuts[i].lostAt = 0
	}
}

// forgetUnlinked drops the records of former peers.
func (q *quietLinks) forgetUnlinked() {
	q.cuts = slices.DeleteFunc(q.cuts, func(x cutLink) bool { return q.overlay.Linked(x.node) == nil })
}

// heardFrom is called for each Hello. If its sender has only just lost a quiet link to this node, and no member has been
// suspected, both nodes and the path between them work, and the loss counts as a cut.
func (q *quietLinks) heardFrom(l *link) {
	i := q.cutOf(l)
	if i < 0 || q.cuts[i].inc != l.hs.inc || !q.isRecent(q.cuts[i].lostAt) {
		return
	}
	x := &q.cuts[i]
	x.lostAt, x.count = 0, x.count+1
	if isBackingOff := q.settleAt > q.now.Mono+settleAfterPings*q.cfg.Timers.Ping; isBackingOff || x.count < maxCuts {
		return
	}
	q.cutBackoff = backoff.New[int64](minCutBackoff, maxCutBackoff).After(q.cutBackoff)
	q.settleAt = q.now.Mono + q.cutBackoff
	q.event(Event{Kind: QuietLinkCut, Link: l.id, Node: l.Node, Addr: l.Addr})
}
