package presence

import (
	"cmp"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
)

const (
	// leaveDelay is how long an entry still counts after it has disappeared. When a user moves to another node, the
	// withdrawal of the old entry can arrive before the new entry does.
	leaveDelay = 3 * time.Second

	// maxRestartDelay bounds Options.RestartDelay, and with it the number of departures that wait.
	maxRestartDelay = time.Hour

	// maxIsolation is how long a node postpones all leaves after it has lost its last link. The node is probably cut off,
	// and the other nodes' users are still there. The wait must end, because the node may be the only survivor.
	//
	// It also bounds the total postponement of each departure. A peer in a crash loop would otherwise postpone the same
	// departure again with every link that it opens and loses.
	maxIsolation = time.Minute

	// These times are counted in ticks instead of being read from a clock, so they do not elapse while the process is paused.
	// A roster ticks at busyInterval while a departure waits. Otherwise a tick only has to notice that the links are gone.
	busyInterval, idleInterval = 250 * time.Millisecond, time.Second
)

// A tickTime is a point in time, measured as a sum of ticks.
type tickTime struct {
	total     time.Duration
	connected time.Duration // the part of total during which the node was not isolated
}

// leaves holds the entries that have disappeared, until their delay ends.
type leaves struct {
	elapsed tickTime

	// Every departure waits in leaving for leaveDelay. If its writer may be restarting, it then moves to restarting. Both
	// queues are in the order of departure.since, so a tick looks only at the departures that are due.
	leaving, restarting []departure

	timer     clock.Timer   // nil unless the node is running
	interval  time.Duration // the timer's setting, or 0 during a tick
	patience  time.Duration // what remains of maxIsolation
	wasLinked bool          // whether the node had a link at the last check
	linkedAt  time.Duration // the monotonic time of the last check that found a link

	firstLinkedAt time.Duration // the monotonic time of the first check that found a link, or 0
}

// A departure is the disappearance of an entry.
type departure struct {
	seat
	entry      *entry
	since      tickTime // leaves.elapsed at the time
	number     uint32   // entry.departures at the time
	hasExpired bool     // the entry was hidden because its writer had failed, instead of being withdrawn
	hasMoved   bool     // the user has moved to another node, so the entry is not expected to return
}

// isCurrent reports whether the entry has stayed away since d.
func (d departure) isCurrent() bool { return d.entry.isGone && d.entry.departures == d.number }

// depart starts the delay of an entry. The caller must hold x.mu.
func (x *index) depart(s seat, e *entry, hasExpired bool) {
	e.isGone = true
	e.isDeleted = !hasExpired
	e.departures++
	x.leaving = append(x.leaving, departure{s, e, x.elapsed, e.departures, hasExpired, x.hasMoved(s, e, hasExpired)})
	if x.timer != nil && x.interval == idleInterval && x.timer.Stop() {
		x.schedule()
	}
}

// schedule sets the timer for the next tick. The caller must hold x.mu.
func (x *index) schedule() {
	x.interval = idleInterval
	if len(x.leaving)+len(x.restarting) > 0 {
		x.interval = busyInterval
	}
	x.timer.Reset(x.interval)
}

func (x *index) startTicking() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.isIsolated(0)
	x.interval = busyInterval
	x.timer = x.node.Clock.AfterFunc(x.interval, x.tick)
}

func (x *index) stopTicking() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.timer != nil {
		x.timer.Stop()
		x.timer = nil
	}
}

// tick does the roster's periodic work. Ticks do not overlap, because each sets the timer when it has finished.
func (x *index) tick() {
	x.mu.Lock()
	isIsolated := x.isIsolated(x.interval)
	// An idle tick that was too late to be stopped must not count toward the delay of the departure that tried to.
	if x.interval == busyInterval {
		x.elapsed.total += busyInterval
		if !isIsolated {
			x.elapsed.connected += busyInterval
		}
	}
	x.interval = 0
	x.mu.Unlock()

	x.poll()
	var last writerState
	for x.endDelay(&last) {
	}
	x.compactLogs()

	x.mu.Lock()
	defer x.mu.Unlock()
	if x.timer != nil {
		x.schedule()
	}
}

// isIsolated reports whether leaves are postponed, given the time since the previous call. The caller must hold x.mu.
func (x *index) isIsolated(passed time.Duration) bool {
	if x.node.HasLinks() {
		x.wasLinked = true
		x.linkedAt, _ = x.node.Now()
		x.firstLinkedAt = cmp.Or(x.firstLinkedAt, x.linkedAt)
		return false
	}

	x.patience = max(0, x.patience-passed)
	if x.wasLinked {
		x.wasLinked = false
		x.patience = 0
		if x.node.HasOtherMembers(x.linkedAt) { // If all others have left, the node is alone and not cut off.
			x.patience = maxIsolation
		}
	}
	return x.patience > 0
}

// endDelay handles one departure that is due, and returns false if no departure is due.
func (x *index) endDelay(last *writerState) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	d, ok := x.popDue(&x.restarting, x.restartDelay)
	if ok {
		if d.isCurrent() {
			x.remove(d.seat, d.entry)
		}
		return true
	}

	d, ok = x.popDue(&x.leaving, leaveDelay)
	switch {
	case !ok || !d.isCurrent():
	case x.restartDelay > leaveDelay && !d.hasMoved && (d.hasExpired || !x.isServing(d.entry, last)):
		x.restarting = append(x.restarting, d)
	default:
		x.remove(d.seat, d.entry)
	}
	return ok
}

// waited returns how much of the time since d counts toward its delay: all of it, except up to maxIsolation of isolation.
func (l *leaves) waited(d departure) time.Duration {
	return max(l.elapsed.connected-d.since.connected, l.elapsed.total-d.since.total-maxIsolation)
}

// popDue removes and returns the first departure of a queue, if it has waited for longer than delay.
func (l *leaves) popDue(queue *[]departure, delay time.Duration) (d departure, ok bool) {
	q := *queue
	if len(q) == 0 || l.waited(q[0]) <= delay {
		return departure{}, false
	}
	d = q[0]
	q[0] = departure{}
	*queue = q[1:]
	if len(q) == 1 {
		*queue = nil // frees the array, which is large after the failure of a busy node
	}
	return d, true
}

// A writerState caches the result of isServing, because consecutive departures usually have the same writer.
type writerState struct {
	id        gossip.NodeID
	run       uint64
	isServing bool
}

// isServing reports whether the run that wrote e is still in service. The kind of the watch's event cannot tell, because a
// node that shuts down withdraws its entries just as Session.Leave does.
func (x *index) isServing(e *entry, last *writerState) bool {
	if last.id != e.writer || last.run != e.run {
		desc, _ := x.g.GetNodeDescriptor(e.writer) // A node that has left has no descriptor, and no incarnation either.
		isRunning := e.writer == x.g.GetNodeID() || x.node.Incarnation(uint64(e.writer)) == e.run
		*last = writerState{e.writer, e.run, isRunning && !desc.GetDraining()}
	}
	return last.isServing
}
