package ratelimit

import (
	"context"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// This file handles the shutdown of a node during a copy of the buckets, or before one.
//
// Shutdown waits for the calls in progress, and only its caller can cancel a call. A slow copy would therefore make the source
// miss its deadline. So a node that stops with buckets writes a notice under "ratelimit:<name>:<node ID>:stopping", which says
// how long it can wait. The notice outlasts the node, and tells a limiter that comes too late that there was something to copy.
//
// The value is the version byte, the writer's incarnation, and the time that it can wait, in milliseconds. Numbers are unsigned
// varints. A node ignores a notice that has another version or is cut off.

const (
	noticeVersion = 1

	// maxGrace is the longest time for which a copy continues once its source has begun to shut down.
	maxGrace = 4 * time.Second

	// checkInterval is the time between two checks of a copy's source.
	checkInterval = 100 * time.Millisecond
)

// noticeKey returns the key of a node's notice.
func (l *Limiter) noticeKey(id gossip.NodeID) string { return l.key(id) + hook.NoticeSuffix }

// graceWithin returns how long a shutdown with the given deadline can wait for copies. It leaves most of the time to the
// remaining steps, which on a slow link queue behind what has been sent of the copy.
func graceWithin(deadline hook.Deadline) time.Duration {
	if !deadline.IsSet {
		return maxGrace
	}
	return min(max(deadline.Left/4, 0), maxGrace)
}

// beginShutdown cancels the limiter's own copies, and gives those of other members the time grace to finish. Only the first
// call has an effect.
func (l *Limiter) beginShutdown(grace time.Duration) {
	l.mu.Lock()
	needsNotice := !l.isStopping && len(l.table.byID) > 0
	l.isStopping = true
	l.mu.Unlock()
	l.stopCopying()
	if !needsNotice {
		return
	}
	value := appendUvarints([]byte{noticeVersion}, l.g.Status().Incarnation, uint64(grace.Milliseconds()))
	_ = l.g.AddInfo(l.noticeKey(l.g.GetNodeID()), value, retention) // best effort, like the last report
}

// notice returns the time that the given run can wait for a copy. The result ok is false unless the run has written a notice.
func (l *Limiter) notice(r run) (grace time.Duration, ok bool) {
	value, err := l.g.GetInfo(l.noticeKey(r.id))
	if err != nil || len(value) == 0 || value[0] != noticeVersion {
		return 0, false
	}
	var incarnation, millis uint64
	rest := reader(value[1:])
	if !rest.uvarint(&incarnation) || !rest.uvarint(&millis) || incarnation != r.incarnation {
		return 0, false
	}
	return time.Duration(min(millis, uint64(maxGrace.Milliseconds()))) * time.Millisecond, true
}

// findNotice returns a member that has recently stopped with buckets, or 0. The last report of a member that has left counts
// too, because a node that has reached its limits cannot write the notice.
func (l *Limiter) findNotice() gossip.NodeID {
	node := hook.Of(l.g)
	for key, info := range l.g.Infos(l.prefix) {
		id := info.NodeID
		hasLeft := node.IsDeparting(uint64(id)) && node.Incarnation(uint64(id)) == 0
		if key == l.noticeKey(id) || key == l.key(id) && hasLeft {
			return id
		}
	}
	return 0
}

// copyContext returns the context for a copy from the given member. It is canceled after the timeout, or earlier if either
// node shuts down. The parent must derive from l.copying, and the caller must call cancel.
func (l *Limiter) copyContext(parent context.Context, id gossip.NodeID, timeout time.Duration) (_ context.Context, cancel func()) {
	node := hook.Of(l.g)
	ctx, cancel := context.WithCancel(parent)
	source := run{id, node.Incarnation(uint64(id))}
	wasDraining := l.isDraining(id)
	end := l.now() + timeout

	var check func()
	check = func() {
		now := l.now()
		if grace, ok := l.notice(source); ok {
			end = min(end, now+grace)
		} else if !wasDraining && l.isDraining(id) { // the source may be unable to write its notice
			end = min(end, now+maxGrace)
		}
		if now >= end {
			cancel()
		} else if ctx.Err() == nil {
			l.g.Clock().AfterFunc(min(checkInterval, end-now), check)
		}
	}
	check()
	return ctx, cancel
}

// isDraining reports whether a member is draining.
func (l *Limiter) isDraining(id gossip.NodeID) bool {
	m, _ := l.view.Member(id)
	return m.Draining
}
