package simhost

import (
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/simhook"
)

// A Record is a [simhook.Record] with its time and place. Records are not part of the hash of a [Log].
type Record struct {
	*simhook.Record
	At      time.Duration
	Step    int // the length of the log at that time
	Host    int
	Process int // see Run.Number

	previous *Record
}

// Record implements [simhook.Recorder], whose comment says why it uses no lock.
func (c Clock) Record(r *simhook.Record) {
	w := c.r.w
	next := &Record{Record: r, At: w.Now(), Step: w.log.Steps(), Host: c.r.host.id, Process: c.r.n}
	for {
		if next.previous = w.log.lastRecord.Load(); w.log.lastRecord.CompareAndSwap(next.previous, next) {
			return
		}
	}
}

// Records returns the records so far, oldest first. They include those that the goroutines of a process made after it
// had exited. The Go scheduler decides the order of the records of one step. Records is safe for concurrent use.
func (l *Log) Records() (all []*Record) {
	for r := l.lastRecord.Load(); r != nil; r = r.previous {
		all = append(all, r)
	}
	slices.Reverse(all)
	return all
}
