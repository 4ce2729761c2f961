package msgtransport

import "time"

// This file decides when a node sends beacons and calls, and when it begins to listen.
const (
	// beaconInterval is the average time between two beacons. It is twice as long for a node that is alone.
	beaconInterval = 10 * time.Second

	// A survey has up to maxCalls calls, with pauses that grow by half. A node listens once listenAfter calls have gone unanswered.
	// One node in earlyOdds does so a call earlier, so that most of a crowd never has to.
	maxCalls    = 7
	listenAfter = 3
	earlyOdds   = 4

	// maxUnheard is the number of calls after which a listener that has heard nothing counts as dead.
	maxUnheard = 4

	// When a link that has lasted for lastingLink is closed, a survey follows within surveyDelay, but at most one in each surveyInterval.
	lastingLink    = time.Second
	surveyDelay    = time.Second
	surveyInterval = 4 * time.Second
)

// A schedule has the timers of a lobby. A survey is a series of calls, which ends once the lobby is known to have a listener and no
// dial is waiting.
type schedule struct {
	timer    *time.Timer
	beaconAt instant

	surveyAt   instant // when the next survey begins, or never
	surveyedAt instant // when the last one began

	callAt     instant // never unless a survey is under way
	pause      time.Duration
	callsLeft  int
	isInDoubt  bool // whether the survey has found no listener yet, neither this node nor one that it may dial
	unanswered int  // the calls since a listener was last found, also those of earlier surveys
}

// update does what is due, and sets the timer. It does nothing while the connection to the broker is down.
func (l *lobby) update(now instant) {
	if !l.e.session.isUp || l.e.ctx.Err() != nil {
		return
	}
	// The beacons of a listener are calls, which test its subscription and reveal other listeners.
	if now >= l.surveyAt || now >= l.beaconAt && l.listener != nil {
		l.survey(now)
	}
	if now >= l.callAt {
		l.call(now)
	}
	if now >= l.beaconAt {
		l.beaconAt = now + l.beaconPause()
		if !l.node.IsHidden {
			l.announce(false)
		}
	}
	l.timer.Reset(min(l.beaconAt, l.surveyAt, l.callAt) - now)
}

func (l *lobby) beaconPause() time.Duration {
	if l.isAlone {
		return l.jitter(2 * beaconInterval)
	}
	return l.jitter(beaconInterval)
}

// jitter returns a random duration within a quarter of d.
func (l *lobby) jitter(d time.Duration) time.Duration { return d*3/4 + l.e.random.N(d/2) }

// survey begins a survey, which replaces any that is under way.
func (l *lobby) survey(now instant) {
	l.surveyAt, l.surveyedAt = never, now
	l.callAt, l.pause, l.callsLeft, l.isInDoubt = now, l.patience(), maxCalls, true
	if l.listener != nil {
		l.beaconAt = now + l.beaconPause()
	}
}

// patience returns how long the answer to a call may take. It follows the round trips of the streams, which show a queue at the broker
// sooner than the pings do. Early calls would lengthen that queue, and lead to more listeners, each of which answers every call.
func (l *lobby) patience() time.Duration {
	d := l.e.firstTimeout()
	for _, p := range l.e.paths {
		d = max(d, min(2*p.roundTrip.smoothed+4*p.roundTrip.deviation, maxBackoff))
	}
	return d
}

// call takes the next step of the survey.
func (l *lobby) call(now instant) {
	if li := l.listener; li != nil && li.unheard >= maxUnheard && !li.trial.isRunning() {
		l.dropDeafListener(now)
	}
	isTesting := l.listener != nil && l.listener.unheard > 0
	if l.callsLeft == 0 || !l.isInDoubt && !isTesting && len(l.searches) == 0 {
		l.callAt = never
		return
	}

	if l.unanswered >= listenAfter || l.unanswered == listenAfter-1 && l.e.random.N(earlyOdds) == 0 {
		l.listen(now)
	}
	l.announce(true)
	if li := l.listener; li != nil && li.isConnected {
		li.unheard++
	}
	if l.listener != nil && len(l.searches) > 0 {
		l.checkRecent(now)
	}
	l.unanswered++
	l.callsLeft--
	l.callAt, l.pause = now+l.jitter(l.pause), l.pause*3/2
}

// checkRecent checks a recent node for the searches. If it knows only nodes to avoid, their answer shows that it is not alone.
func (l *lobby) checkRecent(now instant) {
	node, ok := l.pick(now, func(name string) bool { return !l.avoids(name, now) })
	if !ok {
		node, ok = l.pick(now, func(string) bool { return true })
	}
	if ok {
		l.check(node, l.self())
	}
}

// linkClosed plans a survey if a link of the given age has been closed. Its peer may have been the listener, and the next node to
// start would otherwise have to wait for a beacon.
func (l *lobby) linkClosed(age time.Duration, now instant) {
	if age >= lastingLink && l.listener == nil && !l.node.IsHidden {
		l.surveyAt = min(l.surveyAt, max(now, l.surveyedAt+surveyInterval)+surveyDelay/4+l.e.random.N(surveyDelay*3/4))
		l.update(now)
	}
}

// resume continues after a reconnection. A node that was listening does so again immediately, because all others may be about to call.
func (l *lobby) resume(now instant) {
	l.unanswered = 0
	if l.listener != nil {
		l.listener.trial.resume(l.e.session)
	}
	if l.attempts.wasInterrupted {
		l.attempts.wasInterrupted = false
		l.listen(now)
	}
	if l.callAt != never || len(l.searches) > 0 {
		l.survey(now)
	}
	l.update(now)
}
