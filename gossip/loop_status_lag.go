package gossip

import (
	"log/slog"
	"time"

	"github.com/grapevine-go/grapevine/internal/backoff"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/transport"
)

// lagWarnings is the sequence of intervals at which a node repeats the warning that it is behind.
var lagWarnings = backoff.New(time.Minute, 10*time.Minute)

// lagReporter publishes and logs the lag that the core measures. It is owned by the loop.
type lagReporter struct {
	loopEnv
	core           *coreRef
	state          *statusDraft
	nodeName       func(NodeID) string
	advertisedAddr func(NodeID) transport.Addr

	paths   pathEvidence
	last    core.Lag      // the lag that was last published
	warnAt  int64         // monotonic time at which to repeat the warning
	backoff time.Duration // the time between the last warning and warnAt
}

// noteEvent collects evidence about the network. What a node observes while it is late itself proves nothing.
func (r *lagReporter) noteEvent(e *coreEvent) {
	switch e.Kind {
	case core.LinkUp, core.LinkDown, core.PeerRefused, core.PeerRefusedUs, core.DialFailed, core.Suspecting:
		if r.recentPause() != 0 {
			r.paths = pathEvidence{}
		} else {
			r.paths.note(e, r.clock.LastStep(), r.cfg.Timers.Ping)
		}
	}
}

// update is called after each step of the core, with the monotonic time of that step.
func (r *lagReporter) update(now int64) {
	lag := r.core.Lag()
	was := r.last

	wasPath := r.stats.dropsLargePackets.Load()
	isPath := lag.Stalled && (wasPath || r.paths.dropsLargePackets(now)) // the diagnosis holds until the stall ends
	if isPath != wasPath {
		r.stats.dropsLargePackets.Store(isPath)
	}

	if lag != was {
		r.last = lag
		r.stats.expectsWrites.Store(lag.Expected)
		r.state.lag.Writes = lag.Writes
		r.state.lag.Peer = NodeID(lag.Peer)
		r.state.lag.Stalled = lag.Stalled
		if lag.Since == 0 {
			r.state.lag.Since = time.Time{}
		} else if lag.Since != was.Since {
			r.state.lag.Since = r.cfg.Clock.Now().Add(time.Duration(lag.Since - now))
		}
		r.state.publish()
	}

	switch {
	case lag.Since == 0 && was.Since != 0:
		r.log.Report(nodelog.Event{
			Level: slog.LevelInfo,
			Text:  "this node is no longer behind its peers",
			Args:  []any{"behind", time.Duration(now - was.Since).Round(time.Second)},
		})
	case lag.Since == 0:
	case was.Since == 0, lag.Stalled && !was.Stalled, isPath && !wasPath, lag.Dropped && !was.Dropped:
		r.backoff = 0
		r.warn(now)
	case now >= r.warnAt:
		r.warn(now)
	}
}

// warn logs the current lag, and schedules the next warning.
func (r *lagReporter) warn(now int64) {
	r.backoff = lagWarnings.After(r.backoff)
	r.warnAt = now + int64(r.backoff)

	e := nodelog.Event{
		Level: slog.LevelWarn,
		Text:  "this node is behind its peers and is catching up",
		Args:  []any{"behind", time.Duration(now - r.last.Since).Round(time.Second)},
	}
	if r.last.Writes > 0 {
		e.Args = append(e.Args, "writes", r.last.Writes)
	}
	if id := NodeID(r.last.Peer); id != 0 {
		e.Peer = nodelog.Peer{NodeID: r.last.Peer, Name: r.nodeName(id), Addr: r.advertisedAddr(id)}
	}

	const stalled = "this node is behind its peers and is not advancing; "
	switch {
	case r.stats.dropsLargePackets.Load():
		e.Text = stalled + "check whether the network drops large packets (MTU)"
	case r.last.Dropped:
		e.Text = stalled + "it is missing entries that its peers had no capacity for; raise their limits, " +
			"and keep the nodes that have all entries running"
	case r.last.Stalled && r.recentPause() != 0:
		e.Text = stalled + "it was paused or is short of CPU"
	case r.last.Stalled:
		e.Text = stalled + "check whether a peer is paused, short of CPU or unreachable"
	case !r.core.CaughtUp():
		e.Level = slog.LevelInfo // a joining node is expected to be behind
	}
	if r.last.Peer != 0 {
		e.Text += "; the named peer has some of the missing writes"
	}

	r.log.Report(e)
}
