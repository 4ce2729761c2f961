// Package throttle keeps a recurring problem from flooding the log.
package throttle

import (
	"sync/atomic"
	"time"
)

// interval is the minimum time between two log messages about the same problem.
const interval = time.Minute

// A Log limits a message to one a minute. The zero value is ready for use, and is safe for concurrent use.
type Log struct{ last atomic.Pointer[time.Time] }

// IsDue reports whether the caller should log the message now.
func (l *Log) IsDue() bool {
	last := l.last.Load()
	return (last == nil || time.Since(*last) >= interval) && l.last.CompareAndSwap(last, new(time.Now()))
}
