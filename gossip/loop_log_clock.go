package gossip

import (
	"log/slog"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/nodelog"
)

// leastSetback is the smallest step backward of Config.Clock that the node reports. It exceeds a leap second, and the usual
// corrections of NTP, which delay the timers too little to matter.
const leastSetback = 3 * time.Second

// checkClock warns once when Config.Clock has fallen behind the latest step by the given time. The node's monotonic time never
// decreases, so it stands still until the clock has caught up. A manual clock is exempt, because the test decides its time.
func (l *loop) checkClock(behind time.Duration) {
	if behind == 0 {
		l.isClockBehind = false
	}
	if behind < leastSetback || l.isClockBehind || l.isClockManual {
		return
	}
	l.isClockBehind = true
	const hint = "heartbeats, timeouts and TTLs stand still until the clock has caught up; restart the node, and make " +
		"Config.Clock keep the monotonic reading of time.Now, which UTC, In, Round and Truncate drop"
	l.log.Report(nodelog.Event{
		Level: slog.LevelWarn,
		Text:  "clock was set back",
		Args:  []any{"by", behind.Round(time.Second), "hint", hint},
	})
}
