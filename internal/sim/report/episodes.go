package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/printable"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// A report shows at most maxEpisodes episodes. If none seems to belong to the failure, it shows the last few.
const maxEpisodes, fewEpisodes = 6, 2

// An episode is one item of a failure report: a call, an event or a gap in a subscription, together with its outcome.
type episode struct {
	subject
	start    *simhost.Record
	returned *simhost.Record // the return of Call or Publish, or nil

	action  string          // what the host did, such as "calls charge on n1"
	outcome func() []string // the lines below the action; may be nil
	hosts   []int           // the hosts that took part
	end     time.Duration   // the time until which a fault could affect the episode

	effects   int      // the number of handlers that ran, or 1 for an event that was delivered
	suspicion int      // the sum of the weights of what went wrong
	repeats   *episode // the earlier episode with the same subject that had failed, or nil
}

// A subject identifies a call or an event by its contents, so that a report can recognize a retry of it.
type subject struct {
	kind    simhook.RecordKind
	name    string
	payload simhook.Payload
}

func newEpisode(r *simhost.Record) *episode {
	return &episode{subject: subject{r.Kind, r.Name, r.Payload}, start: r, hosts: []int{r.Host}, end: r.At}
}

// failed reports whether Call or Publish returned an error or did not return.
func (e *episode) failed() bool {
	return e.kind != simhook.Delivered && (e.returned == nil || e.returned.Err != nil)
}

// A journal holds what the hosts recorded until a run failed.
type journal struct {
	records []*simhost.Record
	exits   map[process]time.Duration
	hostOf  map[uint64]int // by node ID
	end     time.Duration  // the time of the failure
}

// A process identifies one start of a host.
type process struct{ host, n int }

func processOf(r *simhost.Record) process { return process{r.Host, r.Process} }

// newJournal omits the records that follow the failure f, and those of processes that no longer existed.
func newJournal(records []*simhost.Record, f Failure) *journal {
	j := &journal{exits: map[process]time.Duration{}, hostOf: map[uint64]int{}, end: f.At}
	for _, r := range records {
		isLate := r.At > f.At || r.At == f.At && f.Step > 0 && r.Step > f.Step // a leak has no step
		if _, exited := j.exits[processOf(r)]; exited || isLate {
			continue
		}
		if r.Kind == simhook.ProcessExited {
			j.exits[processOf(r)] = r.At
		}
		if r.Node != 0 && !r.ByHost {
			j.hostOf[r.Node] = r.Host
		}
		j.records = append(j.records, r)
	}
	return j
}

// unfinished says why something that began with r has not ended.
func (j *journal) unfinished(r *simhost.Record, otherwise string) string {
	if at, ok := j.exits[processOf(r)]; ok {
		return fmt.Sprintf("%s went down at %s", simhost.Name(r.Host), millis(at))
	}
	return otherwise
}

// returnedAt returns the time at which the caller of e got its result or went down, or else the time of the failure.
func (j *journal) returnedAt(e *episode) time.Duration {
	if e.returned != nil {
		return e.returned.At
	}
	return cmp.Or(j.exits[processOf(e.start)], j.end)
}

// returnText describes how Call or Publish ended for the caller of e.
func (j *journal) returnText(e *episode) string {
	host := simhost.Name(e.start.Host)
	switch r := e.returned; {
	case r == nil:
		return j.unfinished(e.start, host+" was still waiting")
	case r.Err != nil:
		return fmt.Sprintf("%s got an error at %s: %s", host, millis(r.At), printable.String(fmt.Sprint(r.Err)))
	default:
		return fmt.Sprintf("%s got the response at %s", host, millis(r.At))
	}
}

// episodes returns all episodes, in an order that does not depend on the Go scheduler.
func (j *journal) episodes(c *clues) []*episode {
	all := append(j.calls(c), j.events(c)...)
	slices.SortStableFunc(all, func(a, b *episode) int {
		return cmp.Or(cmp.Compare(a.start.Step, b.start.Step), cmp.Compare(a.start.At, b.start.At), cmp.Compare(a.start.Host, b.start.Host),
			strings.Compare(a.action, b.action), strings.Compare(a.payload.Start, b.payload.Start))
	})
	j.linkRepetitions(all)
	return all
}

// linkRepetitions links each episode to the failed one that it seems to repeat. A retry may come from another host or go
// to another member, but a failed episode with the same hosts is the likeliest.
func (j *journal) linkRepetitions(all []*episode) {
	failed := map[subject][]*episode{}
	for _, e := range all {
		open := failed[e.subject]
		for _, f := range open {
			if j.returnedAt(f) <= e.start.At && (e.repeats == nil || f.start.Host == e.start.Host && f.action == e.action) {
				e.repeats = f
			}
		}
		open = slices.DeleteFunc(open, func(f *episode) bool { return f == e.repeats })
		if e.failed() {
			open = append(open, e)
		}
		failed[e.subject] = open
	}
}

// scoreEpisodes rates how likely each episode is to belong to the failure.
func scoreEpisodes(all []*episode, c *clues) []int {
	type occurrence struct {
		subject
		action string
	}
	type chain struct{ effects, score int } // an episode and its repetitions
	texts := make([]string, len(all))
	chains := map[*episode]*chain{}
	occurrences := map[occurrence]int{}
	for i, e := range all {
		texts[i] = e.name + " " + e.payload.Start
		chains[e] = cmp.Or(chains[e.repeats], new(chain))
		chains[e].effects += e.effects
		occurrences[occurrence{e.subject, e.action}] += e.effects
	}
	scores := c.mentions(texts)
	for i, e := range all {
		score := scores[i] + e.suspicion
		switch {
		case chains[e].effects > 1:
			score += weightWrong
		case occurrences[occurrence{e.subject, e.action}] == 2: // more occurrences suggest a routine request
			score += weightUnusual
		}
		if e.failed() {
			score += weightUnusual
		}
		if c.isDisturbed(e.hosts, e.start.At, e.end) {
			score += weightDisturbed
		}
		chains[e].score = max(chains[e].score, score)
	}
	// Show a chain as a whole. If it is too long, omit the attempts that had no effect.
	for i, e := range all {
		scores[i] = chains[e].score
		if e.repeats != nil && e.effects == 0 {
			scores[i]--
		}
	}
	// A fault disturbs every call of a method that is polled, which must not displace the other methods and topics.
	shown := map[string]int{}
	for _, i := range ranking(scores) {
		shown[all[i].name]++
		if shown[all[i].name] > maxEpisodes-fewEpisodes {
			scores[i] /= 2
		}
	}
	return scores
}

// episodesText formats the calls, events and gaps that most likely belong to the failure.
func episodesText(j *journal, c *clues) string {
	all := j.episodes(c)
	if len(all) == 0 {
		return ""
	}
	shown := choose(scoreEpisodes(all, c), fewEpisodes, maxEpisodes)
	var b strings.Builder
	fmt.Fprintf(&b, "  calls and events (%d of %d shown):\n", len(shown), len(all))
	for _, i := range shown {
		e := all[i]
		fmt.Fprintf(&b, "    %12s  %s %s", millis(e.start.At), simhost.Name(e.start.Host), printable.String(e.action))
		if e.kind != simhook.Delivered {
			b.WriteString(": " + c.excerpt(e.payload))
		}
		if e.repeats != nil {
			fmt.Fprintf(&b, " (same as the failed call at %s)", millis(e.repeats.start.At))
		}
		b.WriteString("\n")
		if e.outcome != nil {
			b.WriteString(Indent(strings.Join(e.outcome(), "\n"), strings.Repeat(" ", 20)))
		}
	}
	return b.String()
}
