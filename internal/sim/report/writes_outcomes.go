package report

import (
	"time"

	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// A write is a write or deletion of a key by the node on a host.
type write struct {
	At         time.Duration
	Host       int
	Run        int // 1 for the first run of the host
	Node       uint64
	Key, Value string
	Deleted    bool
	Outcome    simhook.RecordKind // WriteQueued, WriteApplied or WriteDropped
	Err        error              // why the write was refused, or nil
}

// writesOf returns the writes that were made before the failure, in the order in which the nodes processed them. It needs all
// records of the run, because a test that does not wait for a write can fail a few steps before the outcome, at the same instant.
func writesOf(j *journal, all []*simhost.Record) (writes []write) {
	isEarly, hasOutcome := map[*simhook.Record]bool{}, map[*simhook.Record]bool{}
	for _, r := range j.records {
		isEarly[r.Record] = true
	}
	records := newJournal(all, Failure{At: j.end}).records
	for _, r := range records {
		hasOutcome[r.Of] = true
	}

	for _, r := range records {
		isWrite := r.Kind == simhook.WriteQueued || r.Kind == simhook.WriteApplied || r.Kind == simhook.WriteDropped
		if isWrite && !hasOutcome[r.Record] && (isEarly[r.Record] || isEarly[r.Of]) {
			writes = append(writes, write{r.At, r.Host, r.Process, r.Node, r.Name, r.Payload.Start, r.Deletes, r.Kind, r.Err})
		}
	}
	return writes
}
