package msgtransport

import (
	"fmt"
	"time"
)

// One call of Conn.Publish at a time serves all peers. If each call waits for a distant broker, heartbeats queue behind other
// messages, and the peers suspect each other. The transport names that cause, because the node's own warnings blame the peers.
const (
	// Publish is too slow if it takes busyPercent of a period of at least loadPeriod, and slowCall on average. The last condition
	// excludes a fast adapter during a bulk transfer.
	loadPeriod  = 3 * time.Second
	busyPercent = 90
	slowCall    = 5 * time.Millisecond
)

// A load sums up the calls of Conn.Publish in the current period.
type load struct {
	since instant // when the first call began
	busy  time.Duration
	calls int
}

// notePublish records a call of Publish, and reports a period in which the calls were too slow. The caller holds e.mu.
func (e *endpoint) notePublish(began, now instant) {
	l := &e.load
	if l.calls == 0 || began-l.since-l.busy > loadPeriod*(100-busyPercent)/100 {
		*l = load{since: began} // the earlier period has had too much idle time
	}
	l.busy += now - began
	l.calls++
	period := now - l.since
	if period < loadPeriod {
		return
	}
	if mean := l.busy / time.Duration(l.calls); mean >= slowCall && now >= e.slowAt {
		e.slowAt = now + noticeInterval
		e.notify(notice(slowText, fmt.Errorf("Conn.Publish was busy for %d%% of %v, and took %v per message, so messages to all peers are late; "+
			"use a nearer broker, or an adapter that does not wait for the broker's reply",
			100*l.busy/period, period.Round(time.Second), mean.Round(time.Millisecond))))
	}
	*l = load{}
}
