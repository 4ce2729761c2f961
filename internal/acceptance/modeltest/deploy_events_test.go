package modeltest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
)

const (
	topic          = "news"
	smallCapacity  = 4
	briefRetention = 20 * time.Second
)

// A publication is one call of Publish. Its payload is its index in ledger.events.
type publication struct {
	by       *pod
	began    time.Duration
	refused  bool
	inDoubt  bool   // Publish has timed out, so subscribers may get the event, a gap in its place, or nothing
	seq      uint64 // the sequence number, or 0 until the event has been delivered somewhere
	received map[*pod]bool
}

// An inbox is the state of a subscriber. It outlives a pod if the successor resumes from its position.
type inbox struct {
	position events.Position
	got      map[*publication]bool
	streams  map[streamID]*stream
	latest   map[gossip.NodeID]int // for each sender, the index of the last publication that was delivered
}

type streamID struct {
	sender gossip.NodeID
	run    uint64
}

// A stream is what a subscriber has received from one run of a sender.
type stream struct {
	next   uint64 // the sequence number that is due, after the events and the gaps of known size
	vague  bool   // a gap of unknown size has been reported since the last event
	missed bool   // a gap of any size has been reported since the last event
	last   int    // the index of the last publication that was delivered, or -1
}

func newInbox() *inbox {
	return &inbox{got: map[*publication]bool{}, streams: map[streamID]*stream{}, latest: map[gossip.NodeID]int{}}
}

// publish publishes one event. It returns nil unless the event was acknowledged. A pod publishes one event at a time,
// which defines their order.
func (f *fleet) publish(p *pod) *fact {
	if p.busy || !p.isServing() {
		return nil
	}
	n, e := len(f.events), &publication{by: p, began: f.now(), received: map[*pod]bool{}}
	f.events = append(f.events, e)
	opts := &events.Options{Retention: 30 * time.Minute}
	if f.plan.fewEvents {
		opts.Capacity = smallCapacity
		if f.plan.briefEvents {
			opts.Retention = briefRetention
		}
	}
	p.busy = true
	err := f.attempt(p, func(ctx context.Context) error { return p.node.Publish(ctx, topic, fmt.Append(nil, n), opts) })
	p.busy = false
	what := fmt.Sprint("event ", n)
	e.inDoubt = errors.Is(err, context.DeadlineExceeded)
	e.refused = f.checkRefusal(p, what, 0, err)
	if err != nil {
		return nil
	}
	f.exercise("Node.Publish", nil)
	return f.acknowledge(&fact{by: p, what: what, event: e})
}

// subscribe starts two subscriptions. The first is owed all events, and fills the inbox. The second starts now.
func (p *pod) subscribe(wg *sync.WaitGroup) error {
	f, opts := p.fleet, &events.SubscribeOptions{Replay: true}
	f.inside(func() { opts.From, p.subscribed, p.subscribedCalm = p.inbox.position, f.now(), f.calm })
	ifLive := func(do func()) {
		f.inside(func() {
			if p.isLive() {
				do()
			}
		})
	}
	opts.Progress = func(at events.Position) { ifLive(func() { p.inbox.position = at }) }
	follow := func(opts *events.SubscribeOptions, each func(*pod, events.Event[[]byte])) error {
		all, err := p.node.Subscribe(p.ctx, topic, opts)
		if err != nil {
			return err
		}
		wg.Go(func() {
			for e := range all {
				ifLive(func() { each(p, e) })
			}
		})
		return nil
	}
	return errors.Join(follow(opts, f.deliver), follow(nil, f.checkRecent))
}

// checkRecent checks that a subscription that omits earlier events is not told of a crash that preceded it, if the
// cluster had heard from the sender again by then.
func (f *fleet) checkRecent(p *pod, e events.Event[[]byte]) {
	if _, err := e.Value(); err == nil || !p.subscribedCalm || !f.calm || f.wasShort(p) {
		return
	}
	for _, q := range f.podsWhere(func(q *pod) bool { return q.id() == e.Sender && q.stream == e.Run }) {
		if slices.ContainsFunc(f.events, func(x *publication) bool {
			return x.by.name == q.name && x.by.run > q.run && x.seq != 0 && x.began+grace < p.subscribed && !x.by.unclean
		}) {
			f.violate(p, "event-old-gap: %v got a gap of %v, which had restarted before the subscription", p, q)
		}
	}
}

// deliver checks that events arrive once and in order, and that a gap accounts for each that is skipped.
func (f *fleet) deliver(p *pod, e events.Event[[]byte]) {
	in, id := p.inbox, streamID{e.Sender, e.Run}
	in.position = e.Position
	if in.streams[id] == nil {
		in.streams[id] = &stream{next: 1, last: -1}
	}
	s := in.streams[id]
	payload, err := e.Value()
	if gap, ok := errors.AsType[*events.Gap](err); ok {
		f.checkGap(p, e, gap)
		if gap.Count > 0 && e.Seq != s.next && !s.vague {
			f.violate(p, "event-order: %v got a gap at number %d, want %d: %v", p, e.Seq, s.next, gap)
		}
		s.missed, s.vague = true, gap.Count == 0
		if gap.Count > 0 {
			s.next = e.Seq + gap.Count
		}
		return
	}

	n, err := strconv.Atoi(string(payload))
	if err != nil || n >= len(f.events) || f.events[n].refused || f.events[n].by.id() != e.Sender {
		f.violate(p, "event-invented: %v got %q from %v", p, payload, f.latest(e.Sender))
		return
	}
	pub := f.events[n]
	between := f.events[min(s.last+1, n):n]
	skipped := slices.ContainsFunc(f.facts, func(x *fact) bool {
		return x.event != nil && x.by == pub.by && !in.got[x.event] && slices.Contains(between, x.event)
	})
	switch previous := f.events[in.latest[e.Sender]]; {
	case in.got[pub]:
		f.violate(p, "event-twice: %v got event %d of %v twice", p, n, pub.by)
	case e.Seq < s.next, n < in.latest[e.Sender]:
		f.violate(p, "event-order: %v got event %d of %v after event %d of %v",
			p, n, pub.by, in.latest[e.Sender], previous.by)
	case e.Seq > s.next && !s.vague, skipped && !s.missed:
		f.violate(p, "event-skipped: %v got event %d of %v as number %d without a gap, want number %d",
			p, n, pub.by, e.Seq, s.next)
	}
	f.counts["events delivered"]++
	in.got[pub], in.latest[e.Sender], pub.received[p], pub.by.stream = true, n, true, e.Run
	pub.seq = e.Seq
	*s = stream{next: e.Seq + 1, last: n}
}

// checkGap checks that a gap has a cause. A deploy is not one.
func (f *fleet) checkGap(p *pod, e events.Event[[]byte], gap *events.Gap) {
	f.counts["gaps"]++
	senders := f.podsWhere(func(q *pod) bool { return q.id() == e.Sender && (q.stream == e.Run || q.stream == 0) })
	f.logf("%v gets a gap at number %d of %v: %v", p, e.Seq, senders, gap)
	wasDue := func(x *publication) bool {
		return x.by.stream == e.Run && x.seq == e.Seq && p.ready != 0 && x.began > p.ready
	}
	isOld := func(x *publication) bool { return x.by.stream == e.Run && x.seq == e.Seq && x.began < p.subscribed }
	if len(senders) > 0 && gap.SenderName != senders[0].name && (f.calm || gap.SenderName != "") && f.losses == 0 {
		f.violate(p, "event-name: %v got a gap of %v with the name %q", p, senders, gap.SenderName)
	}
	var inDoubt uint64 // the sender's events that have timed out and were delivered nowhere
	for _, x := range f.events {
		if x.inDoubt && x.seq == 0 && slices.Contains(senders, x.by) {
			inDoubt++
		}
	}
	switch {
	case gap.Reason == events.Untracked || gap.Reason == events.Undecodable || len(senders) == 0:
	case !f.calm, f.closing, slices.ContainsFunc(senders, func(q *pod) bool { return q.unclean }), f.wasShort(p):
		return
	case gap.Reason == events.Missed && 0 < gap.Count && gap.Count <= inDoubt:
		return
	case f.plan.fewEvents && gap.Reason == events.Missed && !slices.ContainsFunc(f.events, wasDue):
		// The pod joined after the event was published, and perhaps after it was overwritten or had expired.
		if p.subscribedCalm && p.ready != 0 && f.now() > p.ready+grace && slices.ContainsFunc(f.events, isOld) {
			f.violate(p, "event-wait: %v waited %v for an event of %v that was gone", p, f.now()-p.ready, senders)
		}
		return
	}
	f.violate(p, "event-gap: %v got a gap at number %d of %v while the cluster was calm: %v", p, e.Seq, senders, gap)
}

// accountsFor reports whether the subscriber has received e, or a gap in its place.
func (f *fleet) accountsFor(in *inbox, e *publication) bool {
	s := in.streams[streamID{e.by.id(), e.by.stream}]
	return in.got[e] || s != nil && (s.missed || s.last > slices.Index(f.events, e))
}
