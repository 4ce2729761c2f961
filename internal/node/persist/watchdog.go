package persist

import (
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/infodb"
)

// ErrOverdue is wrapped by the error of a part while one of its calls of the Store is overdue, or has been abandoned.
var ErrOverdue = infodb.ErrOverdue

const (
	// watchInterval is how often a watchdog looks at its call of the Store.
	watchInterval = 5 * time.Second

	// callLimit is how long a call must have been seen before it is overdue. The limit is for one call and not for a whole write,
	// because a large compaction may take long although it makes progress.
	callLimit = 30 * time.Second

	// maxAbandoned is the number of abandoned calls in a row after which one gets trialLimit to show that the Store is only slow.
	maxAbandoned = 4
	trialLimit   = 15 * time.Minute

	// manualGrace is the real time for which a call must also last if the clock is manual, because a test may advance such a
	// clock by hours during a healthy call.
	manualGrace = time.Second
)

// A watchdog reports and abandons a call of the Store that does not return, as on a dead connection. That is safe, because the call does
// no harm whenever it takes effect.
//
// With a fixed deadline, a Store that is merely slow would never succeed. With one that grows, a node would be slow to recover from a long
// outage. So the deadline grows only on evidence: if an abandoned call succeeds after all, the next calls get twice its time. To find
// that out, the watchdog sometimes leaves the context of an abandoned call alive, which is called a trial.
type watchdog struct {
	cfg    *Config
	store  *guardedStore
	report func(error) // is called when a call becomes overdue; may be nil

	users      int       // the calls of watch that unwatch has yet to end
	isWatching bool      // whether a timer is set
	seen       storeCall // the call that was in progress at the last look
	seenAt     int64     // the monotonic time at which that call was first seen
	reported   storeCall // the last call that was overdue
	overdue    error     // wraps ErrOverdue from the report until the write ends or makes progress

	// These fields are reset by work that succeeds without an overdue call.
	wasOverdue bool          // whether a call has been overdue since watch was called
	abandoned  int           // the calls that have been abandoned
	limit      time.Duration // the deadline of a call, if that exceeds callLimit
	hasTrial   bool          // whether a trial has begun within trialLimit
}

func newWatchdog(cfg *Config) watchdog { return watchdog{cfg: cfg, store: newGuardedStore(cfg)} }

// watch gives the calls of w.store a deadline until unwatch is called. Consecutive writes share one timer, which keeps them cheap.
func (w *watchdog) watch() {
	w.users++
	w.setTimer()
}

// unwatch gets the result of the work that has made the calls.
func (w *watchdog) unwatch(err error) {
	if err == nil && !w.wasOverdue {
		w.abandoned, w.limit = 0, 0
	}
	w.users, w.wasOverdue = w.users-1, false
}

func (w *watchdog) setTimer() {
	if !w.isWatching {
		w.isWatching = true
		w.cfg.Jobs.After(watchInterval, w.look)
	}
}

func (w *watchdog) look() {
	w.isWatching = false
	if w.users == 0 {
		return
	}
	w.setTimer()
	now := w.cfg.Jobs.Now().Mono
	switch call, ok := w.store.inProgress(); {
	case !ok || call != w.seen:
		w.seen, w.seenAt = call, now
		if w.overdue != nil {
			w.overdue = nil
			w.cfg.ErrChanged()
		}
	case now-w.seenAt < int64(callLimit):
	case w.cfg.IsClockManual:
		time.AfterFunc(manualGrace, func() { w.cfg.Jobs.Post(func() { w.handleOverdue(call) }) })
	default:
		w.handleOverdue(call)
	}
}

// handleOverdue reports call, and abandons it once its deadline has passed. It does nothing if call has returned.
func (w *watchdog) handleOverdue(call storeCall) {
	if current, _ := w.store.inProgress(); current != call {
		return
	}
	lasted := time.Duration(w.cfg.Jobs.Now().Mono - w.seenAt)
	err := fmt.Errorf("%w: %v has not returned for more than %v", ErrOverdue, call, lasted.Round(time.Second))
	if w.reported != call {
		w.reported, w.overdue, w.wasOverdue = call, err, true
		if w.report != nil {
			w.report(err)
		}
	}
	if late := w.store.takeLate(); w.abandoned > 0 {
		w.limit = max(w.limit, min(2*late, 2*trialLimit))
	}
	if lasted < w.limit {
		return
	}
	isTrial := w.abandoned >= maxAbandoned && !w.hasTrial
	w.abandoned++
	cancel := w.store.abandon(call, err, !isTrial)
	if isTrial {
		w.hasTrial = true
		w.cfg.Jobs.After(trialLimit, func() {
			w.hasTrial = false
			cancel()
		})
	}
}
