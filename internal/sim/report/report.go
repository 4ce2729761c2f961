// Package report explains a failed run of package gossiptest. It records the run's frames, and describes the calls,
// events, writes and frames that most likely belong to the failure.
package report

import (
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// A Run is what a simulation has recorded. It must not change while it is being described.
type Run struct {
	Log      *simhost.Log
	Frames   *Frames
	Hosts    int
	Faults   fault.Schedule
	Failures []Failure // earliest first
}

// A Failure is a check that has failed.
type Failure struct {
	At   time.Duration // since the start of the run
	Step int           // the number of steps of the simulation until then, or 0 for a leak
	Text string
}

// Activity describes the calls and events, and the writes, that belong to the first failure of r. There must be one.
func Activity(r Run) (episodes, writes string) {
	records, clues := r.Log.Records(), newClues(r)
	j := newJournal(records, r.Failures[0])
	episodes = episodesText(j, clues)
	return episodes, writesText(writesOf(j, records), instancesOf(records), clues, episodes != "")
}

// Indent returns text with the prefix by on every line, and with a final newline.
func Indent(text, by string) string {
	var b strings.Builder
	for line := range strings.Lines(text + "\n") {
		b.WriteString(by + line)
	}
	return b.String()
}
