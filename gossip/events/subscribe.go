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
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/shrink"
)

const (
	// pollInterval is how often a subscription looks for what no write announces: failed senders and elapsed timeouts.
	pollInterval = 2 * time.Second

	// progressInterval is how long an idle subscription waits between calls to SubscribeOptions.Progress.
	progressInterval = time.Minute
)

// Subscribe returns an iterator over the events that any node, including this one, publishes on the topic. Each
// event is delivered at most once and in its sender's order, and a [Gap] is delivered in place of those that are not.
//
// The subscription starts when Subscribe is called, not when iteration begins. Unless opts says otherwise, it omits
// earlier events, even those that arrive later because the node is still joining. An event that is in transit during
// the call may be delivered.
//
// The subscription ends when ctx is done, when the caller breaks out of the loop, or when the node begins to stop.
// The iterator can be used only once. It reads the node's replica on the caller's goroutine, so a slow caller uses no
// additional memory and delays no sender or other subscriber.
//
// Subscribe itself never blocks, and takes time in proportion to the topic's retained events. The error wraps
// [ErrBadTopic], [ErrBadPosition] if the position is from another topic, or [gossip.ErrStopped] if the node has stopped.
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
	topic string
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
	isFull    bool          // a stream has been ignored because of MaxSenders
	untracked bool          // a gap with the reason Untracked is to be delivered
	byNode    map[gossip.NodeID][]*stream
	disowned  map[uint64]*stream // the streams whose senders have changed their IDs, by run
	log       []cursor           // see Position.log
	wake      chan struct{}      // signals a change to the fields below, or that a poll is due

	byNodePeak, streamsPeak shrink.Peak

	mu         sync.Mutex           // guards the fields below and stream.news; never held while blocking
	streams    map[streamID]*stream // only the iterating goroutine modifies it, so that one reads it without mu
	queue      []*stream            // streams that may have something to deliver, each at most once
	hasNewHead bool                 // the replica may have the head of an unknown stream
}

func (b *Bus) subscribe(topic string, opts SubscribeOptions) (*subscription, error) {
	if err := checkTopic(topic); err != nil {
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
	s := &subscription{bus: b, topic: topic, since: math.MinInt64, epoch: wall - now, checked: wall,
		byNode: make(map[gossip.NodeID][]*stream), streams: make(map[streamID]*stream),
		wake: make(chan struct{}, 1), nextProgress: now, hasNewHead: true}
	s.name = fmt.Sprintf("subscription %s replay=%t resume=%t", topic, opts.Replay, !from.IsZero())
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
	b.mu.Lock()
	b.subscriptions[topic] = append(b.subscriptions[topic], s)
	b.mu.Unlock()
	if s.startsNow() {
		s.skipExisting(now)
	}
	return s, nil
}

// unsubscribe stops notifying s. It is idempotent.
func (b *Bus) unsubscribe(s *subscription) {
	b.mu.Lock()
	defer b.mu.Unlock()
	others := shrink.Slice(slices.DeleteFunc(b.subscriptions[s.topic], func(x *subscription) bool { return x == s }))
	if b.subscriptions[s.topic] = others; len(others) == 0 {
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
func (s *subscription) skipExisting(now time.Duration) {
	caughtUp := s.bus.g.Status().CaughtUp
	s.discover(now)
	streams := s.sorted()
	for _, st := range streams {
		st.next = s.inspect(st, now).high + 1
	}
	for _, st := range streams {
		if caughtUp {
			st.flags |= exact
		}
		if s.wasReplaced(st) {
			st.flags |= settled
		}
		s.save(st)
	}
}

// notice tells the subscriptions and the sender of a topic about a new entry under KeyPrefix. It runs on the node's event loop.
func (b *Bus) notice(key, value string, written time.Duration) {
	topic, rest, _ := strings.Cut(key[len(KeyPrefix):], ":")
	b.mu.Lock()
	b.notified = append(b.notified[:0], b.subscriptions[topic]...)
	own := b.senders.open[topic]
	b.mu.Unlock()
	if own != nil {
		own.noticeEntry(key, value, written)
	}
	if len(b.notified) == 0 {
		return
	}
	defer clear(b.notified)
	var seq uint64
	id, isHead := parseHeadKey(topic, key)
	if isHead {
		h, ok := parseHead(value)
		if !ok {
			return
		}
		seq, written = h.last, written-h.idle
	} else {
		rec, ok := parseRecord(value)
		if !ok {
			return
		}
		node, _, _ := strings.Cut(rest, ":")
		n, _ := strconv.ParseUint(node, 16, 64) // after an error, the ID matches no stream
		id, seq = streamID{gossip.NodeID(n), rec.run}, rec.seq
	}
	for _, s := range b.notified {
		s.notify(id, isHead, seq, written)
	}
}

// notify records that an event or a head of a stream has arrived. It shows that the event seq was written at the given
// monotonic time.
func (s *subscription) notify(id streamID, isHead bool, seq uint64, written time.Duration) {
	s.mu.Lock()
	if st := s.streams[id]; st != nil {
		st.news.isStale = st.news.isStale || isHead
		st.news.note(seq, written < s.since)
		s.enqueue(st)
	} else if isHead { // an event that precedes its head is found when the head arrives
		s.hasNewHead = true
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

// enqueue adds st to the queue unless it is there. The caller must hold s.mu.
func (s *subscription) enqueue(st *stream) {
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
	for ctx.Err() == nil && !b.isStopping() {
		now, _ := b.node.Now()
		if now >= s.nextPoll {
			s.poll(now)
			s.nextPoll = now + pollInterval
		}
		e, ok := s.next(now)
		if !ok && progress != nil && now >= s.nextProgress {
			s.nextProgress = now + progressInterval
			progress(s.position())
			continue
		}
		if !ok {
			timer.Reset(s.nextPoll - now)
			select {
			case <-s.wake:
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
	return Position{topic: s.topic, checked: s.checked, log: slices.Clip(s.log)}
}

// poll notes the state of the node, forgets departed senders, and queues the other streams for inspection.
func (s *subscription) poll(now time.Duration) {
	status, wasBehind := s.bus.g.Status(), s.isBehind
	s.isBehind = !status.CaughtUp || !status.Lag.Since.IsZero()
	if wasBehind && !s.isBehind {
		s.nextProgress = now // the last position may be missing the streams that have arrived since
	}
	s.followClock()
	if status.CaughtUp && !status.Partitioned {
		if s.isOverdue(now) {
			s.untracked = true
			for _, st := range s.streams {
				st.isUntracked = true
			}
		}
		s.checked, s.isInherited = s.epoch+now, false
	}
	before := len(s.streams)
	streams := s.sorted()
	s.mu.Lock()
	for _, st := range streams {
		// After headTTL, the events that the stream delivered have long expired, so they cannot be delivered again.
		if status.CaughtUp && st.isGone && st.flags&settled != 0 && s.epoch+now-st.moved > headTTL && !st.news.isQueued {
			s.remove(st)
			continue
		}
		st.news.isStale = true
		s.enqueue(st)
	}
	if s.isFull && len(s.streams) < before {
		s.isFull, s.hasNewHead = false, true
	}
	s.mu.Unlock()
	if len(s.streams) < before {
		s.compact()
	}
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
	for _, st := range s.streams {
		st.moved += jump
	}
	s.compact()
}

// next returns the next event or gap, if there is one. It takes turns among the streams, so that a busy sender does
// not hold up the others.
func (s *subscription) next(now time.Duration) (e Event[[]byte], ok bool) {
	s.mu.Lock()
	hasNewHead := s.hasNewHead
	s.hasNewHead = false
	s.mu.Unlock()
	if hasNewHead {
		s.discover(now)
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
		st := s.queue[0]
		s.queue[0], s.queue = nil, s.queue[1:]
		st.news.isQueued = false
		s.mu.Unlock()

		before := st.cursor
		e, ok = s.read(st, now)
		if st.cursor == before {
			continue
		}
		s.save(st)
		s.mu.Lock()
		s.enqueue(st)
		if st.flags&^before.flags&settled != 0 {
			for _, other := range s.byNode[st.id.node] { // a later run may have been waiting for this one
				s.enqueue(other)
			}
		}
		s.mu.Unlock()
	}
	return e, ok
}

// discover adds the streams whose heads are new to the subscription.
func (s *subscription) discover(now time.Duration) {
	s.bus.node.Entries.Each(headPrefix(s.topic), func(key, value string, written time.Duration) {
		id, ok := parseHeadKey(s.topic, key)
		if !ok || s.streams[id] != nil {
			return
		}
		h, ok := parseHead(value)
		if !ok {
			return
		}
		if len(s.streams) >= MaxSenders {
			s.untracked = s.untracked || !s.isFull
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
	})
}

func (s *subscription) add(c cursor) {
	st := &stream{cursor: c, headKey: headKey(s.topic, c.id), news: news{isStale: true}, firstIncarnation: c.incarnation}
	s.indexDisowned(st)
	s.byNode[c.id.node] = append(s.byNode[c.id.node], st)
	s.mu.Lock()
	s.streams[c.id] = st
	s.enqueue(st)
	s.mu.Unlock()
	s.save(st)
}

// remove forgets st, which must not be queued. The caller must hold s.mu, and call compact afterward.
func (s *subscription) remove(st *stream) {
	shrink.Delete(&s.streams, &s.streamsPeak, st.id)
	if s.disowned[st.id.run] == st {
		delete(s.disowned, st.id.run)
	}
	node := st.id.node
	s.byNode[node] = shrink.Slice(slices.DeleteFunc(s.byNode[node], func(other *stream) bool { return other == st }))
	if len(s.byNode[node]) == 0 {
		shrink.Delete(&s.byNode, &s.byNodePeak, node)
	}
}

// sorted returns the streams in an order that keeps simulations reproducible.
func (s *subscription) sorted() []*stream {
	all := make([]*stream, 0, len(s.streams))
	for _, st := range s.streams {
		all = append(all, st)
	}
	slices.SortFunc(all, func(a, b *stream) int { return a.id.compare(b.id) })
	return all
}

// save appends the cursor of st to the log.
func (s *subscription) save(st *stream) {
	if s.log = append(s.log, st.cursor); len(s.log) >= s.logLimit() {
		s.compact()
	}
}

func (s *subscription) logLimit() int { return 2*len(s.streams) + 32 }

// compact starts a new log with one cursor for each stream. Positions may still refer to the old one.
func (s *subscription) compact() {
	if s.log = nil; len(s.streams) > 0 {
		s.log = make([]cursor, 0, s.logLimit())
	}
	for _, st := range s.streams {
		s.log = append(s.log, st.cursor)
	}
}
