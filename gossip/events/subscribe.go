package events

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/contexts"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/shrink"
)

const (
	// pollInterval is how often a subscription looks for what no write reveals: failed senders and elapsed timeouts.
	pollInterval = 2 * time.Second

	// pollStep is the resolution of the regular polls. Waking a process for each of thousands of subscriptions would cost
	// more than the polls themselves.
	pollStep = 250 * time.Millisecond

	// progressInterval is how long an idle subscription waits between calls to SubscribeOptions.Progress.
	progressInterval = time.Minute

	// maxNewHeads is the number of new streams that a subscription notes while its caller is busy. If there are more, it
	// reads all heads instead.
	maxNewHeads = 64
)

// Subscribe returns an iterator over the events that any node, including this one, publishes on the topic. Each
// event is delivered at most once and in its sender's order, and a [Gap] is delivered in place of missed events.
// The package comment lists the losses that cause no gap.
//
// The subscription starts when Subscribe is called, not when iteration begins. Unless opts says otherwise, it omits
// earlier events, even those that arrive later because the node is still joining. An event that is in transit during
// the call may be delivered.
//
// The subscription ends when ctx is done, when the caller breaks out of the loop, or when the node begins to stop.
// The iterator can be used only once. It reads the node's replica on the caller's goroutine, so a slow caller uses no
// additional memory and delays no sender or other subscriber.
//
// Subscribe itself never blocks, and takes time in proportion to the topic's retained events. A replay, a
// resumption, or the first call for a topic in ten minutes also takes time in proportion to the number of runs that
// have published on the topic in the last hour; see [Event.Run].
//
// The error wraps [ErrBadTopic], [ErrBadPosition] if the position is from another topic, or [gossip.ErrStopped] if the
// node has stopped.
func (b *Bus) Subscribe(ctx context.Context, topic string, opts *SubscribeOptions) (iter.Seq[Event[[]byte]], error) {
	opts = cmp.Or(opts, &SubscribeOptions{})
	s, err := b.subscribe(topic, *opts)
	if err != nil {
		return nil, fmt.Errorf("subscribe to %.70q: %w", topic, err)
	}
	release, progress := func() { b.unsubscribe(s) }, opts.Progress
	stop := context.AfterFunc(ctx, release)
	record := b.recordStart(simhook.Subscribed, topic, nil)
	var begun atomic.Bool
	return func(yield func(Event[[]byte]) bool) {
		if begun.Swap(true) {
			return
		}
		defer release()
		defer stop()
		defer b.recordEnd(record)
		s.deliver(ctx, b.recording(record, yield), progress)
	}, nil
}

// Position returns the position after the events of the topic that this node has received. A subscription from that
// position delivers the later ones, so a program can save it before it has received any event. If the node has not
// caught up yet, such a subscription may also deliver earlier events.
//
// Position never blocks. The error wraps [ErrBadTopic], or [gossip.ErrStopped] if the node has stopped.
func (b *Bus) Position(topic string) (Position, error) {
	s, err := b.subscribe(topic, SubscribeOptions{})
	if err != nil {
		return Position{}, fmt.Errorf("get position in %.70q: %w", topic, err)
	}
	b.unsubscribe(s)
	return s.position(), nil
}

// A subscription follows the streams of one topic. It holds a cursor for each stream, but no events: the node only
// tells it which streams to look at. Its fields belong to the iterating goroutine unless mu guards them.
type subscription struct {
	bus   *Bus
	topic string        // as it appears in keys
	form  nameForm      // of the topic's name
	index int           // in Bus.subscriptions[topic], or -1 once the subscription has ended; guarded by Bus.mu
	name  string        // lets a simulation order the subscriptions of a node without relying on goroutine IDs
	since time.Duration // monotonic time before which events are too old to be delivered
	epoch time.Duration // converts monotonic time to time since the Unix epoch; see followClock

	// checked is the last time, since the Unix epoch, at which the subscription knew all heads that the cluster had.
	// If that is long ago, a sender may have come and gone unnoticed.
	checked     time.Duration
	isInherited bool // checked comes from a position, and so perhaps from another clock

	isFromFuture bool // the subscription has resumed from a position whose clock was ahead of this node's

	nextProgress time.Duration // monotonic time

	nextPoll  time.Duration // monotonic time
	isBehind  bool          // at the last poll, the node had not caught up or was lagging
	caughtUp  bool          // the node had caught up at the last poll, and so still has
	isFull    bool          // a stream has been ignored because of MaxSenders
	untracked bool          // a gap with the reason Untracked is to be delivered
	byNode    map[gossip.NodeID]*nodeRuns
	disowned  map[uint64]*stream // the streams whose senders have changed their IDs, by run
	log       []cursor           // see Position.log
	wake      chan struct{}      // signals a change to the fields below, or that a poll is due

	// Each of the subscription's own streams is in active or in dormant.
	active  map[streamID]*stream
	dormant dormantHeap
	lost    []*stream // includes the dormant streams for which mayReturn holds

	start  start
	shared int // number of streams in past that are not in streams

	byNodePeak, streamsPeak, activePeak shrink.Peak

	mu sync.Mutex // guards the fields below and stream.news; never held while blocking

	// Only the iterating goroutine modifies these two fields, so it reads them without mu.
	streams map[streamID]*stream // the subscription's own streams, which take precedence over past
	past    past

	queue    []*stream            // streams that may have something to deliver, each at most once
	woken    []*stream            // the queued streams that have yet to be activated
	copies   map[streamID]*stream // the streams in woken that have been copied from past
	newHeads []streamID           // unknown streams whose heads have arrived; at most maxNewHeads
	mustScan bool                 // the replica may have the head of an unknown stream that is not in newHeads
	hasStray bool                 // an entry of an unknown stream has arrived since the last poll
}

func (b *Bus) subscribe(name string, opts SubscribeOptions) (*subscription, error) {
	topic, err := keyTopic(name)
	if err != nil {
		return nil, err
	}
	from := opts.From
	if !from.IsZero() && from.topic != topic {
		return nil, fmt.Errorf("%w: it belongs to the topic %q", ErrBadPosition, from.topic)
	}
	if b.isStopping() {
		return nil, gossip.ErrStopped
	}
	now, wall := b.node.Now()
	s := &subscription{bus: b, topic: topic, form: formOf(name, topic), since: math.MinInt64, epoch: wall - now, checked: wall,
		byNode: make(map[gossip.NodeID]*nodeRuns), streams: make(map[streamID]*stream), active: make(map[streamID]*stream),
		wake: make(chan struct{}, 1), nextProgress: now}
	s.name = fmt.Sprintf("subscription %s replay=%t resume=%t", topic, opts.Replay, !from.IsZero()) + b.node.Ticket()
	if !from.IsZero() {
		s.checked, s.isInherited, s.isFromFuture = from.checked, true, from.checked > wall
		for _, c := range from.cursors() {
			c.moved = min(c.moved, wall)
			s.add(c)
		}
	}
	if from.IsZero() && !opts.Replay {
		s.since = now
	}
	var known listing
	b.mu.Lock()
	if s.startsNow() {
		known = b.list(topic, s.form, now)
	}
	s.past, s.shared, s.mustScan = known.past, len(known.past.streams), !s.startsNow()
	s.index, b.subscriptions[topic] = len(b.subscriptions[topic]), append(b.subscriptions[topic], s)
	b.numSubscriptions++
	b.mu.Unlock()
	if s.startsNow() {
		s.skipExisting(known, now)
	}
	return s, nil
}

// unsubscribe stops notifying s. It is idempotent.
func (b *Bus) unsubscribe(s *subscription) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if s.index < 0 {
		return
	}
	all := b.subscriptions[s.topic]
	last := len(all) - 1
	all[s.index], all[last].index = all[last], s.index
	all[last], s.index = nil, -1
	b.numSubscriptions--
	b.subscriptions[s.topic] = shrink.Slice(all[:last])
	if last == 0 {
		shrink.Delete(&b.subscriptions, &b.subscriptionsPeak, s.topic)
	}
}

func (b *Bus) isStopping() bool {
	select {
	case <-b.node.Stopping:
		return true
	default:
		return false
	}
}

// skipExisting moves the subscription past the events that the node has already received.
func (s *subscription) skipExisting(known listing, now time.Duration) {
	s.start = start{at: s.epoch + now, flags: settled}
	if s.bus.node.IsCaughtUp() {
		s.start.flags |= exact
	}
	if known.isComplete {
		s.discover(known.others, now)
	} else {
		s.discoverAll(now)
	}
	streams := s.sortedActive()
	for _, st := range streams {
		st.next = s.inspect(st, now).high + 1
	}
	for _, st := range streams {
		st.flags |= s.start.flags & exact
		if st.flags&settled == 0 && (st.hasEnded || s.wasReplaced(st)) {
			st.flags |= settled
		}
	}
	s.share(streams, now)
	s.compact()
	s.updateCatalog(known, streams)
}

// notice tells the subscriptions and the sender of a topic about a new entry under KeyPrefix. It runs on the node's event loop.
func (b *Bus) notice(key, value string, written time.Duration) {
	topic, rest, _ := strings.Cut(key[len(KeyPrefix):], ":")
	var seq uint64
	var ok bool
	usedAt := written // when seq was used
	id, isHead := parseHeadKey(topic, key)
	if isHead {
		var h head
		h, ok = parseHead(value)
		seq, usedAt = h.last, written-h.idle
	} else {
		var rec record
		rec, ok = parseRecord(value)
		node, _, _ := strings.Cut(rest, ":")
		n, _ := strconv.ParseUint(node, 16, 64) // after an error, the ID matches no stream
		id, seq = streamID{gossip.NodeID(n), rec.run}, rec.seq
	}
	b.mu.Lock()
	b.notified = b.notified[:0]
	if ok {
		b.notified = append(b.notified, b.subscriptions[topic]...)
		b.noteArrival(topic, id)
	}
	name := topicID{topic, formOf(topic, topic)} // a key does not show which of two names it belongs to
	own := [...]*sender{b.senders.open[name], b.senders.open[name.other()]}
	b.mu.Unlock()
	for _, s := range own {
		if s != nil {
			s.noticeEntry(key, value, written)
		}
	}
	for _, s := range b.notified {
		s.notify(id, isHead, seq, usedAt)
	}
	clear(b.notified)
}

// notify records that an event or a head of a stream has arrived. It shows that the event seq was written at the given
// monotonic time.
func (s *subscription) notify(id streamID, isHead bool, seq uint64, written time.Duration) {
	s.mu.Lock()
	st := s.claim(id)
	s.hasStray = s.hasStray || st == nil
	switch {
	case st != nil:
		if isHead {
			st.news.isStale = true
		} else {
			st.news.stored = max(st.news.stored, seq)
		}
		st.news.note(seq, written < s.since)
		s.enqueue(st)
	case !isHead: // an event that precedes its head is found when the head arrives
	case len(s.newHeads) < maxNewHeads:
		s.newHeads = append(s.newHeads, id)
	default:
		s.mustScan = true
	}
	s.mu.Unlock()
	s.signal()
}

func (s *subscription) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// enqueue adds st to the queue unless it is there, and wakes it if it is dormant. The caller must hold s.mu.
func (s *subscription) enqueue(st *stream) {
	if st.news.isDormant {
		st.news.isDormant, st.news.isStale = false, true // polls have not kept it up to date
		s.woken = append(s.woken, st)
	}
	if !st.news.isQueued {
		st.news.isQueued = true
		s.queue = append(s.queue, st)
	}
}

// deliver yields events until the subscription ends. The function progress may be nil.
func (s *subscription) deliver(ctx context.Context, yield func(Event[[]byte]) bool, progress func(Position)) {
	b := s.bus
	b.node.Gate(s.name) // the caller is often a new goroutine, whose timer would race with others
	timer := b.g.Clock().AfterFunc(pollInterval, s.signal)
	defer timer.Stop()
	for contexts.Err(ctx) == nil && !b.isStopping() {
		now, _ := b.node.Now()
		isPoll := now >= s.nextPoll
		if isPoll {
			s.poll(now)
			s.nextPoll = (now + pollInterval).Truncate(pollStep)
		}
		e, ok := s.next(now)
		if !ok && progress != nil && now >= s.nextProgress {
			s.nextProgress = now + progressInterval
			progress(s.position())
			continue
		}
		if !ok {
			var changed <-chan struct{}
			wakeAt, isQuiet := s.nextPoll, false
			if isPoll {
				changed, isQuiet = s.rest(now)
			}
			if isQuiet {
				wakeAt = (now + quietInterval).Truncate(pollStep)
				if progress != nil {
					wakeAt = min(wakeAt, s.nextProgress)
				}
			}
			timer.Reset(wakeAt - now)
			select {
			case <-s.wake:
			case <-changed:
				s.nextPoll = now
			case <-ctx.Done():
			case <-b.node.Stopping:
			}
			b.node.Gate(s.name)
			continue
		}
		if e.gap == nil {
			b.delivered.Add(1)
		} else {
			b.gaps.Add(1)
			b.missed.Add(e.gap.Count)
		}
		e.Position, s.nextProgress = s.position(), now+progressInterval
		if !yield(e) {
			return
		}
	}
}

func (s *subscription) position() Position {
	return Position{topic: s.topic, checked: s.checked, log: slices.Clip(s.log), past: s.past.streams, start: s.start}
}

// poll notes the state of the node, forgets departed senders, and queues the active streams for inspection.
func (s *subscription) poll(now time.Duration) {
	status, wasBehind := s.bus.g.Status(), s.isBehind
	s.caughtUp = s.bus.node.IsCaughtUp()
	s.isBehind = !s.caughtUp || s.bus.node.ExpectsWrites()
	if wasBehind && !s.isBehind {
		s.nextProgress = now // the last position may be missing the streams that have arrived since
	}
	s.followClock()
	s.wakeDue(now)
	if s.caughtUp && !status.Partitioned {
		if s.isOverdue(now) {
			s.untracked = true
			for _, st := range s.active {
				st.isUntracked = true
			}
		}
		s.checked, s.isInherited = s.epoch+now, false
	}

	// After headTTL, the events that a stream has delivered have long expired, so they cannot be delivered again.
	before := s.count()
	if s.caughtUp && len(s.past.streams) > 0 && now-s.since > headTTL {
		s.forgetPast()
	}
	streams := s.sortedActive()
	s.mu.Lock()
	for _, st := range streams {
		if s.caughtUp && st.isGone && st.flags&settled != 0 && s.epoch+now-st.moved > headTTL && !st.news.isQueued {
			s.remove(st)
			s.save(cursor{id: st.id})
			continue
		}
		st.news.isStale = true
		s.enqueue(st)
	}
	hasIgnored := s.isFull && s.hasStray
	s.hasStray = false
	if s.isFull && s.count() < before {
		s.isFull, s.mustScan = false, true
	}
	s.mu.Unlock()
	if hasIgnored {
		s.reportIgnored()
	}
}

// reportIgnored tells the subscriber and the operator that a stream has been ignored because of MaxSenders.
func (s *subscription) reportIgnored() {
	s.untracked = true
	s.bus.node.Report(hook.Problem{Text: "a topic has more than MaxSenders senders", Subject: s.topic,
		Advice: "Its subscribers miss events. Each run of a node counts for an hour, so use more topics or fewer restarts."})
}

// isOverdue reports whether a sender may have come and gone unnoticed. Heads last twice as long as MaxRetention, which
// leaves a margin for a position from another clock.
func (s *subscription) isOverdue(now time.Duration) bool {
	return (s.epoch + now - s.checked).Abs() > MaxRetention
}

// followClock adjusts the subscription's times if the wall clock has been set. No time has passed for the subscription,
// but its positions would otherwise look old for as long as it lasts.
func (s *subscription) followClock() {
	now, wall := s.bus.node.Now()
	jump := wall - now - s.epoch
	if jump.Abs() < time.Second {
		return
	}
	s.epoch += jump
	if !s.isInherited {
		s.checked += jump
	}
	s.start.at += jump
	for _, st := range s.streams {
		st.moved += jump
	}
	s.compact()
}

// next returns the next event or gap, if there is one. It takes turns among the streams, so that a busy sender does
// not hold up the others.
func (s *subscription) next(now time.Duration) (e Event[[]byte], ok bool) {
	s.mu.Lock()
	newHeads, mustScan := s.newHeads, s.mustScan
	s.newHeads, s.mustScan = nil, false
	s.mu.Unlock()
	if mustScan {
		s.discoverAll(now)
	} else {
		s.discover(newHeads, now)
	}
	if s.untracked {
		s.untracked = false
		return MakeGap[[]byte](Gap{Reason: Untracked}), true
	}
	for !ok {
		s.mu.Lock()
		if len(s.queue) == 0 {
			s.queue = nil // free the array, which may have held every stream
			s.mu.Unlock()
			break
		}
		if len(s.woken) > 0 {
			s.mu.Unlock()
			s.activateWoken()
			continue
		}
		st := s.queue[0]
		s.queue[0], s.queue = nil, s.queue[1:]
		st.news.isQueued = false
		s.mu.Unlock()

		before := st.cursor
		e, ok = s.read(st, now)
		if st.cursor == before {
			s.sleep(st, now)
			continue
		}
		s.save(st.cursor)
		s.mu.Lock()
		s.enqueue(st)
		if st.flags&settled != 0 {
			for _, later := range st.waiters {
				later.awaited = nil
				s.enqueue(later)
			}
			st.waiters = nil
		}
		s.mu.Unlock()
	}
	return e, ok
}

// discoverAll adds all streams whose heads are new to the subscription.
func (s *subscription) discoverAll(now time.Duration) {
	s.bus.node.Entries.Each(headPrefix(s.topic), func(key, value string, written time.Duration) {
		if id, ok := parseHeadKey(s.topic, key); ok {
			s.addHead(id, value, written, now)
		}
	})
}

// discover is like discoverAll, but looks only for the given streams.
func (s *subscription) discover(ids []streamID, now time.Duration) {
	for _, id := range ids {
		if value, written, ok := s.bus.node.Entries.Lookup(headKey(s.topic, id)); ok && id.node != 0 {
			s.addHead(id, value, written, now)
		}
	}
}

// addHead adds the stream whose head has the given value and time, unless the subscription knows it.
func (s *subscription) addHead(id streamID, value string, written, now time.Duration) {
	if s.streams[id] != nil || s.past.has(id) {
		return
	}
	h, ok := parseHead(value)
	if !ok || !h.belongsTo(s.form) {
		return
	}
	if s.count() >= MaxSenders {
		if !s.isFull { // poll reports the later ones
			s.reportIgnored()
		}
		s.isFull = true
		return
	}
	c := cursor{id: id, incarnation: h.incarnation, next: 1, moved: s.epoch + now}
	// The subscription may have followed and forgotten a stream that is older than headTTL.
	if began := written - h.age; began >= s.since && now-began < headTTL {
		c.flags |= exact
	}
	// Do not report a sender that was lost long before the subscription began. One that was lost shortly before
	// is reported, because it may only have been cut off, and still be publishing.
	if written+headRefresh+2*headInterval < s.since {
		c.flags |= settled
	}
	s.add(c)
}

// count returns the number of streams that the subscription knows.
func (s *subscription) count() int { return len(s.streams) + s.shared }

func (s *subscription) add(c cursor) {
	s.insert(&stream{cursor: c, news: news{isStale: true}, firstIncarnation: c.incarnation})
}

// insert makes st one of the subscription's own streams, and queues it.
func (s *subscription) insert(st *stream) {
	s.indexDisowned(st)
	if st.siblings = s.byNode[st.id.node]; st.siblings == nil {
		st.siblings = new(nodeRuns)
		s.byNode[st.id.node] = st.siblings
	}
	s.activate(st)
	s.mu.Lock()
	s.streams[st.id] = st
	delete(s.copies, st.id)
	if len(s.copies) == 0 {
		s.copies = nil
	}
	s.enqueue(st)
	s.mu.Unlock()
	s.save(st.cursor)
}

// remove forgets the active stream st. The caller must hold s.mu, and keep st out of the queue and the log.
func (s *subscription) remove(st *stream) {
	shrink.Delete(&s.streams, &s.streamsPeak, st.id)
	if s.disowned[st.id.run] == st {
		delete(s.disowned, st.id.run)
	}
	s.deactivate(st)
	if len(st.siblings.active)+len(st.siblings.dormant) == 0 {
		shrink.Delete(&s.byNode, &s.byNodePeak, st.id.node)
	}
}

// sortedActive returns the active streams in an order that keeps simulations reproducible.
func (s *subscription) sortedActive() []*stream {
	all := make([]*stream, 0, len(s.active))
	for _, st := range s.active {
		all = append(all, st)
	}
	slices.SortFunc(all, func(a, b *stream) int { return a.id.compare(b.id) })
	return all
}

// save appends c to the log.
func (s *subscription) save(c cursor) {
	if s.log = append(s.log, c); len(s.log) >= s.logLimit() || len(s.streams) == 0 {
		s.compact()
	}
}

func (s *subscription) logLimit() int { return 2*len(s.streams) + 32 }

// compact starts a new log with one cursor for each stream. Positions may still refer to the old one.
func (s *subscription) compact() {
	s.log = nil
	if len(s.streams) > 0 {
		s.log = make([]cursor, 0, s.logLimit())
	}
	for _, st := range s.streams {
		s.log = append(s.log, st.cursor)
	}
}
