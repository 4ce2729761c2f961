package gossip

import (
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/node/stalls"
)

// An env holds what nearly every part of a node uses: its configuration, ID, clock and counters, and the inbox of its
// loop. An env deliberately gives no access to the entries or to the other parts of the loop. A part that needs either
// declares a field for it, so that its struct shows what it depends on. An env is safe for concurrent use.
type env struct {
	pluginTraits
	cfg    Config
	limits frameLimits
	sched  simhook.Scheduler // the simulator's scheduler, or nil in production
	clock  jobs.Clock
	inbox  *inbox
	stats  counters
	stalls *stalls.Watchdog // nil without a Logger

	transport remote.Transport // every dial and accept goes through this, and not through cfg.Transport

	nodeID        atomic.Uint64
	describedName atomic.Pointer[string] // the name in the last descriptor that the application has set; may be nil
	startedAt     atomic.Int64           // monotonic time from which the TTLs of writes made before Run count; 0 until then
	joinedAt      atomic.Int64           // monotonic time at which the node joined the cluster; math.MaxInt64 before it has joined
	confirmedAt   atomic.Int64           // like joinedAt, but the node must also be ready; never earlier than joinedAt
	lastRun       atomic.Uint64          // the incarnation that the Store had at the start; 0 if it had none, or until it has been read
	stopping      atomic.Bool
	stopped       chan struct{} // closed when the node begins to stop, after stopping is set
	killed        chan struct{} // closed when the node has stopped without its event loop; see releaseCallers
}

// self returns the node's ID, or 0 if it does not have one yet.
func (v *env) self() NodeID { return NodeID(v.nodeID.Load()) }

// loggedSelf returns the node's ID and name. Unlike Gossip.NodeName, it still knows the name after the node has left.
func (v *env) loggedSelf() nodelog.Peer {
	self := nodelog.Peer{NodeID: v.nodeID.Load(), Name: v.cfg.Name}
	if name := v.describedName.Load(); name != nil && self.Name == "" {
		self.Name = *name
	}
	return self
}

// now returns the current monotonic and wall time.
func (v *env) now() core.Now { return v.clock.Now() }

// recentPause returns the time that the node has lost to a pause that explains trouble with its peers as of the latest step,
// or 0 if there is no such pause.
func (v *env) recentPause() time.Duration {
	if p := v.stats.pauses.Report(v.clock.LastStep(), v.cfg.Timers.Ping, false); p.IsRecovering {
		return p.Lost
	}
	return 0
}

// report sends e to the event loop to be logged. If the loop has stopped, it counts e as dropped.
func (v *env) report(e nodelog.Event) {
	e.Locate(v.cfg.Logger)
	if !v.inbox.put(message{kind: inReport, body: &e}) {
		v.stats.eventsDropped.Add(1)
	}
}

// reportOn is like report for an event about the peer of k. The loop adds the ID and name from the handshake, which
// other goroutines must not read.
func (v *env) reportOn(k *link, e nodelog.Event) {
	e.Locate(v.cfg.Logger)
	e.Peer = k.peer().logged()
	if !v.inbox.put(message{kind: inReport, link: k, body: &e}) {
		v.stats.eventsDropped.Add(1)
	}
}

// post calls the function put, which hands an API call to the event loop. In a simulation, the scheduler decides
// when that function runs, and the three string arguments describe the API call to the scheduler.
func (v *env) post(what, key, value string, put func()) {
	if v.sched == nil {
		put()
	} else {
		v.sched.Post(what, key, value, put)
	}
}

// gate is called before a blocking API call returns. In a simulation, it blocks until the scheduler lets the caller
// continue, which keeps the run deterministic. Otherwise it does nothing.
func (v *env) gate(what string) {
	if v.sched != nil {
		v.sched.Gate(what)
	}
}

// hasCrashed reports whether a simulator has ended the node's process. The event loop then runs unscheduled until it notices,
// so a call that succeeded meanwhile would do so only in some runs of a seed.
func (v *env) hasCrashed() bool {
	if v.sched == nil {
		return false
	}
	k, ok := v.sched.(simhook.Killer)
	return ok && k.HasExited()
}

// ticket returns a suffix for the argument of gate, which orders the goroutines that wait for the same thing by when they
// called ticket. It returns "" outside a simulation.
func (v *env) ticket() string {
	if v.sched == nil {
		return ""
	}
	return v.sched.Ticket()
}

// cameWhileJoining reports whether rec is part of the state that the node found in the cluster.
//
// A node that is not ready may have joined only other new nodes, so an entry that is older than the node still counts
// as such state. Newer entries do not, because a node may never become ready, and members need time to refute the
// suspicions that arrive when a partition heals.
func (v *env) cameWhileJoining(rec *core.Record) bool {
	return rec.Taken <= v.joinedAt.Load() || rec.Taken <= v.confirmedAt.Load() && rec.Born < v.startedAt.Load()
}
