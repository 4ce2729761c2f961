package persist

import (
	"errors"
	"fmt"
	"time"
)

// ErrOverdue is wrapped by the error of a part while one of its calls of the Store is overdue.
var ErrOverdue = errors.New("the store has stalled")

const (
	// watchInterval is how often a writer looks at its call of the Store. A call that it sees twice is overdue. The limit is for
	// one call and not for a whole write, because a large compaction may take long although it makes progress.
	watchInterval = 30 * time.Second

	// manualGrace is the real time for which a call must also last if the clock is manual, because a test may advance such a
	// clock by hours during a healthy call.
	manualGrace = time.Second
)

// A watchdog reports a call of the Store that does not return. It does not cancel the call, because a write that is merely
// slow would then never succeed.
type watchdog struct {
	isWatching bool      // whether a timer is set
	seen       storeCall // the call that was in progress at the last look
	seenAt     int64     // the monotonic time at which that call was first seen
	overdue    error     // wraps ErrOverdue from the report until the write ends or makes progress
}

// watch looks at the write in flight after watchInterval. Consecutive writes share one timer, which keeps them cheap.
func (w *writer) watch() {
	if !w.isWatching {
		w.isWatching = true
		w.cfg.Jobs.After(watchInterval, w.look)
	}
}

func (w *writer) look() {
	w.isWatching = false
	if !w.busy || w.due != nil {
		return
	}
	w.watch()
	switch call, ok := w.store.inProgress(); {
	case !ok || call != w.seen:
		w.seen, w.seenAt = call, w.cfg.Jobs.Now().Mono
		if w.overdue != nil {
			w.overdue = nil
			w.cfg.ErrChanged()
		}
	case w.cfg.IsClockManual && w.overdue == nil:
		time.AfterFunc(manualGrace, func() { w.cfg.Jobs.Post(func() { w.reportOverdue(call) }) })
	default:
		w.reportOverdue(call)
	}
}

// reportOverdue reports call as a failure, unless it has returned.
func (w *writer) reportOverdue(call storeCall) {
	if current, _ := w.store.inProgress(); current != call {
		return
	}
	lasted := time.Duration(w.cfg.Jobs.Now().Mono - w.seenAt).Round(time.Second)
	w.overdue = fmt.Errorf("%w: %v has not returned for more than %v; the node waits for it, so restart the node if the call cannot end",
		ErrOverdue, call, lasted)
	w.cfg.Errors.Add(1)
	w.cfg.ErrChanged()
	e := w.failure
	e.Err = w.overdue
	w.cfg.Log.Report(e)
}
