package gossiptest

import (
	"cmp"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/powerloss"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// maxLossLines is the number of losses that a report shows.
const maxLossLines = 10

// A lossLog records what the power losses of a run did to Host.Dir. It has no mutex, because locking one changes the
// schedule of a seeded run, and saved failures would no longer replay.
type lossLog struct {
	latest atomic.Pointer[outage]
	msync  atomic.Bool // msync was called, and had no effect because the test did not call Sim.Machines
}

// An outage records a power loss in which a host lost unsynced changes to its files.
type outage struct {
	host     int
	at       time.Duration
	lost     []powerloss.Loss
	previous *outage
}

func (l *lossLog) add(host int, at time.Duration, lost []powerloss.Loss) {
	if len(lost) > 0 {
		l.latest.Store(&outage{host, at, lost, l.latest.Load()}) // the goroutines of a seeded run take turns
	}
}

// lossesText lists the losses that are most likely to explain the failure. It returns "" if nothing was lost.
func (o outcome) lossesText() string { return o.formatLosses(maxLossLines) }

// allLossesText is like lossesText but omits nothing. It returns "" if lossesText is complete.
func (o outcome) allLossesText() string {
	if all := o.formatLosses(math.MaxInt); all != o.lossesText() {
		return all
	}
	return ""
}

// formatLosses lists up to limit losses. Those of files that the first failure mentions come first, and those that
// happened after it come last. Otherwise the power losses take turns, latest first, so that each is represented. A loss
// that repeats another, as that of a lock file does, or that lies in a lost directory, waits for all other turns.
func (o outcome) formatLosses(limit int) string {
	if o.losses == nil || o.losses.latest.Load() == nil {
		return ""
	}
	type line struct {
		group, turn int
		text        string
	}
	var lines []line
	seen := make(map[powerloss.Loss]bool)
	for out := o.losses.latest.Load(); out != nil; out = out.previous {
		byRank := func(a, b powerloss.Loss) int { return cmp.Compare(a.Rank, b.Rank) }
		turns := 0
		for _, l := range slices.SortedStableFunc(slices.Values(out.lost), byRank) {
			group := 0
			if o.failed() && out.at > o.failures[0].at {
				group = 1
			} else if o.failed() && mentionsFile(o.failures[0].text, l.Path) {
				group = -1
			}
			turn := math.MaxInt32
			if !seen[l] && !inLostDir(l.Path, out.lost) {
				turn, seen[l] = turns, group <= 0
				turns++
			}
			lines = append(lines, line{group, turn, fmt.Sprintf("    %s at %v: %v\n", simhost.Name(out.host), out.at, l)})
		}
	}
	slices.SortStableFunc(lines, func(a, b line) int { return cmp.Or(a.group-b.group, a.turn-b.turn) })
	var b strings.Builder
	b.WriteString("  unsynced changes in Host.Dir that were lost with the power, most relevant first:\n")
	for _, l := range lines[:min(limit, len(lines))] {
		b.WriteString(l.text)
	}
	if len(lines) > limit {
		fmt.Fprintf(&b, "    and %d more\n", len(lines)-limit)
	}
	if o.losses.msync.Load() {
		b.WriteString("  the code called msync, which makes data durable only if the test calls Sim.Machines\n")
	}
	return b.String()
}

// inLostDir reports whether lost includes the creation of a directory that contains path.
func inLostDir(path string, lost []powerloss.Loss) bool {
	return slices.ContainsFunc(lost, func(l powerloss.Loss) bool {
		return l == powerloss.Creation(l.Path) && strings.HasPrefix(path, l.Path+"/")
	})
}

// mentionsFile reports whether text contains the last element of path as a word.
func mentionsFile(text, path string) bool {
	words := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(" \t\n/:;,=\"'()[]", r) })
	return slices.Contains(words, filepath.Base(path))
}
