package report

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// shownSubscribers is the number of hosts that a report names for each outcome of an event.
const shownSubscribers = 3

// A publication is the episode of one call to Publish.
type publication struct {
	*episode
	number     *simhost.Record           // nil if the event was never written
	deliveries map[int][]*simhost.Record // by host
}

// A subscriber is a host that has subscribed to a topic.
type subscriber struct {
	subscriptions []*simhost.Record
	ends          []*simhost.Record // the ends of subscriptions
	gaps          []*simhost.Record
	heard         map[run]bool // the runs of which the host got an event
}

// A run identifies the events of one start of a sender on one topic.
type run struct{ sender, n uint64 }

// events returns an episode for each call to Publish, and for each gap that covers no published event.
func (j *journal) events(c *clues) (all []*episode) {
	type eventID struct {
		topic            string
		sender, run, seq uint64
	}
	var publications []*publication
	var gaps []*simhost.Record
	byStart := map[*simhook.Record]*publication{}
	byID := map[eventID]*publication{}
	subscribers := map[string]map[int]*subscriber{} // by topic and host
	for _, r := range j.records {
		switch p := byStart[r.Of]; {
		case r.Kind == simhook.PublishStarted:
			p = &publication{episode: newEpisode(r), deliveries: map[int][]*simhost.Record{}}
			byStart[r.Record], publications = p, append(publications, p)
		case r.Kind == simhook.PublishNumbered && p != nil:
			p.number, byID[eventID{p.name, r.Node, r.Run, r.Seq}] = r, p
		case r.Kind == simhook.PublishReturned && p != nil:
			p.returned = r
		case r.Kind == simhook.Subscribed:
			if subscribers[r.Name] == nil {
				subscribers[r.Name] = map[int]*subscriber{}
			}
			sub := cmp.Or(subscribers[r.Name][r.Host], &subscriber{heard: map[run]bool{}})
			subscribers[r.Name][r.Host], sub.subscriptions = sub, append(sub.subscriptions, r)
		case r.Kind == simhook.Unsubscribed:
			sub := subscribers[r.Of.Name][r.Host]
			sub.ends = append(sub.ends, r)
		case r.Kind != simhook.Delivered:
		case r.Err != nil:
			sub := subscribers[r.Of.Name][r.Host]
			sub.gaps, gaps = append(sub.gaps, r), append(gaps, r)
		default:
			subscribers[r.Of.Name][r.Host].heard[run{r.Peer, r.Run}] = true
			if p := byID[eventID{r.Of.Name, r.Peer, r.Run, r.Seq}]; p != nil {
				p.deliveries[r.Host] = append(p.deliveries[r.Host], r)
			}
		}
	}
	explained := map[*simhost.Record]bool{}
	for _, p := range publications {
		j.assess(p, subscribers[p.name], explained)
		p.outcome = func() []string { return j.publicationText(p, subscribers[p.name], c) }
		all = append(all, p.episode)
	}
	for _, r := range gaps {
		if !explained[r] {
			e := newEpisode(r)
			e.name, e.action, e.suspicion = r.Of.Name, fmt.Sprintf("gets a gap on %s: %s", r.Of.Name, gapText(r)), weightUnusual
			if host, ok := j.hostOf[r.Peer]; ok {
				e.hosts = append(e.hosts, host)
			}
			all = append(all, e)
		}
	}
	return all
}

// assess completes the episode of p, and adds the gaps that stand for its event to explained.
func (j *journal) assess(p *publication, subscribers map[int]*subscriber, explained map[*simhost.Record]bool) {
	p.action, p.end = "publishes on "+p.name, j.returnedAt(p.episode)
	p.effects = min(len(p.deliveries), 1)
	if p.isRefused() {
		return
	}
	for host, sub := range subscribers {
		p.hosts = append(p.hosts, host)
		switch got := p.deliveries[host]; {
		case len(got) > 0:
			last := got[len(got)-1]
			p.end = max(p.end, last.At)
			if len(got) > 1 && sub.startOf(last).Step > got[0].Step {
				p.suspicion = weightWrong // concurrent subscriptions are meant to get the same events
			}
		case sub.subscriptions[0].At > p.start.At:
			p.suspicion = max(p.suspicion, weightUnusual)
		default:
			p.suspicion = weightWrong
			if gap := sub.gapFor(p); gap != nil {
				p.end, explained[gap] = max(p.end, gap.At), true
			}
		}
	}
}

// isRefused reports whether Publish failed before it wrote the event, so that no subscriber can have missed it.
func (p *publication) isRefused() bool { return p.number == nil }

// startOf returns the start of the subscription that made the delivery d.
func (sub *subscriber) startOf(d *simhost.Record) *simhost.Record {
	return sub.subscriptions[slices.IndexFunc(sub.subscriptions, func(s *simhost.Record) bool { return s.Record == d.Of })]
}

// gapFor returns the gap that sub got in place of the event of p, or nil. A gap of known size is the better explanation.
func (sub *subscriber) gapFor(p *publication) (found *simhost.Record) {
	for _, r := range sub.gaps {
		if r.Step < p.number.Step || r.Peer != p.number.Node || r.Run != p.number.Run || r.Seq > p.number.Seq {
			continue
		}
		switch count := r.Err.(*events.Gap).Count; {
		case p.number.Seq < r.Seq+count:
			return r
		case count == 0 && found == nil:
			found = r
		}
	}
	return found
}

func gapText(r *simhost.Record) string { return strings.TrimPrefix(r.Err.Error(), "events: ") }

// publicationText says which of the hosts that subscribed to the topic got the event of p, and how often.
func (j *journal) publicationText(p *publication, subscribers map[int]*subscriber, c *clues) (lines []string) {
	if p.failed() {
		lines = append(lines, j.returnText(p.episode))
	}
	if p.isRefused() {
		return lines
	}
	if len(subscribers) == 0 {
		return append(lines, "no host had subscribed")
	}
	var delivered, repeated, missed []string
	for _, host := range slices.Sorted(maps.Keys(subscribers)) {
		sub, name, got := subscribers[host], simhost.Name(host), p.deliveries[host]
		if len(got) == 0 {
			missed = append(missed, "not delivered to "+name+j.whyMissed(p, sub, c))
			continue
		}
		delivered = append(delivered, fmt.Sprintf("%s at %s", name, millis(got[0].At)))
		if len(got) > 1 {
			line := fmt.Sprintf("delivered again to %s at %s", name, millis(got[1].At))
			if len(got) > 2 {
				line += fmt.Sprintf(" (%d times in all)", len(got))
			}
			repeated = append(repeated, line+j.resubscription(sub, sub.startOf(got[0]), sub.startOf(got[1])))
		}
	}
	if len(delivered) > 0 {
		lines = append(lines, "delivered to "+strings.Join(firstSubscribers(delivered), ", "))
	}
	return slices.Concat(lines, firstSubscribers(repeated), firstSubscribers(missed))
}

// whyMissed returns what is known about why sub did not get the event of p, as the end of a sentence.
func (j *journal) whyMissed(p *publication, sub *subscriber, c *clues) string {
	if gap := sub.gapFor(p); gap != nil {
		return fmt.Sprintf(", which got a gap at %s: %s", millis(gap.At), gapText(gap))
	}
	next := slices.IndexFunc(sub.subscriptions, func(s *simhost.Record) bool { return s.At > p.start.At })
	if next == 0 {
		return ", which first subscribed at " + millis(sub.subscriptions[0].At)
	}

	// The event was due at the subscription that began last before it. Whichever ended first, that subscription or the
	// process of the sender, is the likelier reason.
	due := sub.subscriptions[len(sub.subscriptions)-1]
	if next > 0 {
		due = sub.subscriptions[next-1]
	}
	host, sender := simhost.Name(due.Host), simhost.Name(p.start.Host)
	endedAt, hasEnded := j.endOf(sub, due)
	downAt, isDown := j.exits[processOf(p.start)]
	switch {
	case isDown && (!hasEnded || downAt < endedAt):
		why := fmt.Sprintf(", which got no gap either; %s went down at %s", sender, millis(downAt))
		if !sub.heard[run{p.number.Node, p.number.Run}] {
			why += fmt.Sprintf(", and %s got no event of that run", host)
		}
		return why + c.obstacle(p.start.Host, due.Host, p.start.At, downAt)
	case next > 0:
		return j.resubscription(sub, due, sub.subscriptions[next])
	case hasEnded:
		return j.endText(sub, due)
	}
	return fmt.Sprintf(", which was still subscribed at %s, and had got no gap", millis(j.end)) +
		c.obstacle(p.start.Host, due.Host, p.start.At, j.end)
}

// endOf returns the time at which the subscription that began with start ended, or its process did.
func (j *journal) endOf(sub *subscriber, start *simhost.Record) (at time.Duration, hasEnded bool) {
	if i := slices.IndexFunc(sub.ends, func(r *simhost.Record) bool { return r.Of == start.Record }); i >= 0 {
		return sub.ends[i].At, true
	}
	at, hasEnded = j.exits[processOf(start)]
	return at, hasEnded
}

// endText says when the subscription that began with start ended, as the end of a sentence. It returns "" if the
// subscription is active.
func (j *journal) endText(sub *subscriber, start *simhost.Record) string {
	if i := slices.IndexFunc(sub.ends, func(r *simhost.Record) bool { return r.Of == start.Record }); i >= 0 {
		return fmt.Sprintf("; %s ended its subscription at %s", simhost.Name(start.Host), millis(sub.ends[i].At))
	}
	if down := j.unfinished(start, ""); down != "" {
		return "; " + down
	}
	return ""
}

// resubscription describes the change from one subscription of a host to another, as the end of a sentence.
func (j *journal) resubscription(sub *subscriber, earlier, later *simhost.Record) string {
	if end := j.endText(sub, earlier); end != "" {
		return end + ", and subscribed at " + millis(later.At)
	}
	return fmt.Sprintf("; %s subscribed at %s and at %s", simhost.Name(later.Host), millis(earlier.At), millis(later.At))
}

func firstSubscribers(list []string) []string {
	if more := len(list) - shownSubscribers; more > 1 {
		return append(list[:shownSubscribers], fmt.Sprintf("and %d more hosts", more))
	}
	return list
}
