package events

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/contexts"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
)

const (
	// minLifetime is how long an event is safe from being overwritten. A sender that reused keys as fast as it could
	// would overwrite the events of a burst before they had left the node.
	minLifetime = time.Second

	// headInterval is the interval at which a head is brought up to date. Subscribers need the head's sequence number
	// only if the events themselves did not arrive, so writing it for every event would double the traffic in vain.
	headInterval = 30 * time.Second
)

// Publish sends a copy of payload to the subscribers of the topic on all nodes, including this one. It returns when
// this node has accepted the event, or when [Options.Replicas] peers have it. It never waits for subscribers.
//
// Publish blocks until the node is running. It also blocks as necessary to keep within [Options.Capacity] events per
// second on the topic, and within [gossip.Limits.WriteRate].
//
// Nothing was published if the error wraps one of:
//
//   - [ErrBadTopic] or [ErrTooManyTopics]
//   - [gossip.ErrTooLarge], if the payload exceeds [MaxPayload] or the node's limit on values
//   - [gossip.ErrConfig], if opts is invalid or contradicts the node's first event on the topic
//   - [gossip.ErrLimit], if there is no capacity for the event, or for the entry that describes this node's events
//     on the topic to subscribers
//   - [gossip.ErrNoNodeID]
//
// After any other error, subscribers may receive the event, a gap in its place, or nothing, so publishing it again
// may duplicate it. Such an error wraps [gossip.ErrTooFewPeers], [gossip.ErrStopped] or context.Cause(ctx).
//
// An event that the node does not accept is counted in [Stats.Refused], and reported in the log and on the status page.
func (b *Bus) Publish(ctx context.Context, topic string, payload []byte, opts *Options) error {
	record := b.recordStart(simhook.PublishStarted, topic, payload)
	key, err := b.publish(ctx, topic, payload, opts, record)
	isAccepted := err == nil
	if isAccepted && opts != nil && opts.Replicas > 0 {
		err = b.node.Entries.AwaitReplicas(ctx, key, opts.Replicas)
	}
	b.recordReturn(record, err)
	if err == nil {
		return nil
	}
	isCanceled := contexts.Err(ctx) == context.Canceled && errors.Is(err, context.Cause(ctx))
	err = fmt.Errorf("publish on %.70q: %w", topic, err)
	if !isAccepted && !isCanceled {
		b.noteRefusal(err)
	}
	return err
}

// noteRefusal tells the operator about an event that was not published.
func (b *Bus) noteRefusal(err error) {
	b.refused.Add(1)
	if !errors.Is(err, gossip.ErrStopped) { // publishers may outlast a node that shuts down
		b.node.Report(hook.Problem{Text: "events are refused", Cause: err})
	}
}

// publish writes an event, and returns its key.
func (b *Bus) publish(ctx context.Context, name string, payload []byte, options *Options, record *simhook.Record) (string, error) {
	topic, topicErr := keyTopic(name)
	opts, err := options.check()
	if err := cmp.Or(topicErr, err); err != nil {
		return "", err
	}
	if len(payload) > MaxPayload {
		return "", fmt.Errorf("%w: %d bytes exceed MaxPayload (%d)", gossip.ErrTooLarge, len(payload), MaxPayload)
	}
	s, err := b.acquire(topicID{topic, formOf(name, topic)}, opts)
	if err != nil {
		return "", err
	}
	defer b.release(s)
	return s.publish(ctx, payload, record)
}

// A sender publishes this node's stream on one topic.
type sender struct {
	topicID
	isUpper   bool // see head
	bus       *Bus
	run       uint64
	capacity  int
	retention time.Duration

	// Bus.mu guards these fields.
	users   int           // number of calls to Publish that have acquired the sender
	usedAt  time.Duration // monotonic time at which the latest of those calls ended
	endedAt time.Duration // monotonic time at which the stream last ended after an event
	place   *list.Element // in senders.recent, or nil

	// Bus.mu also guards the stream's place in senders.agenda.
	index      int
	generation uint64        // value of senders.generation at the last visit
	dueAt      time.Duration // monotonic time of the next visit
	regularAt  time.Duration // monotonic time from which a visit is a regular one; see updateHead

	// turn holds a token while a call to publish is in progress. It is a channel because its holder blocks, and a
	// goroutine that waits for a mutex can neither be canceled nor let virtual time advance.
	turn chan struct{}

	// opening belongs to the holder of turn, or to the holder of Bus.mu while users is 0.
	opening

	backup backup

	mu sync.Mutex // guards declaration against the event loop; only the holder of turn modifies it
	declaration
}

// A declaration is the state of a sender from which its head is made.
type declaration struct {
	headKey  string        // empty until declare has found capacity for the first event
	node     gossip.NodeID // the ID in the keys of the stream
	name     string        // see head
	isGuess  bool          // see head
	nameForm nameForm      // see head.form
	ring     ring
	last     uint64        // the highest sequence number that has been used
	began    time.Duration // monotonic time at which the stream was declared
	lastAt   time.Duration // monotonic time of the latest event, or began
}

// head returns the head of the open stream at the monotonic time now.
func (d *declaration) head(incarnation uint64, retention, now time.Duration) head {
	return head{incarnation: incarnation, capacity: d.ring.capacity, offset: d.ring.offset, last: d.last,
		retention: retention, age: now - d.began, idle: now - d.lastAt, name: d.name, isGuess: d.isGuess,
		form: d.nameForm, isUpper: d.ring.isUpper}
}

// An opening is the state that a sender needs only while its stream is open.
type opening struct {
	declared bool            // the head that opens the stream has been written
	inDoubt  bool            // a write of that head was canceled, and may still take effect
	written  []time.Duration // when each of the latest events was written, by its index modulo the capacity
	count    uint64          // number of events since the stream was opened, and so the index of the next one
}

// publish writes the next event, and returns its key.
func (s *sender) publish(ctx context.Context, payload []byte, record *simhook.Record) (key string, err error) {
	if contexts.Err(ctx) != nil {
		return "", context.Cause(ctx)
	}
	select {
	case s.turn <- struct{}{}:
	default:
		name := "publish" + s.bus.node.Ticket()
		select {
		case s.turn <- struct{}{}:
			s.bus.node.Gate(name)
		case <-ctx.Done():
			s.bus.node.Gate(name)
			return "", context.Cause(ctx)
		}
	}
	defer func() { <-s.turn }()
	b := s.bus
	if s.hasFormerID() {
		former := s.disown()
		b.mu.Lock()
		b.senders.ending = append(b.senders.ending, former)
		b.unlockAndSchedule()
	}
	event := hook.Entry{Value: encodeRecord(s.run, s.last+1, payload), TTL: s.retention}
	if !s.declared || !s.hasFreshHead() {
		if err := s.declare(ctx, event); err != nil {
			return "", err
		}
	}
	if err := s.throttle(ctx); err != nil {
		return "", err
	}
	event.Key = s.ring.key(s.last + 1)
	s.recordNumber(record)
	inDoubt, err := s.bus.node.Entries.Put(ctx, event)
	if err == nil {
		s.bus.published.Add(1)
	}
	if err == nil || inDoubt { // a write that may still take effect must not share its sequence number with another
		s.advance()
	}
	return event.Key, err
}

// hasFormerID reports whether the keys of the stream have an ID that the node has given up.
func (s *sender) hasFormerID() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.headKey != "" && s.node != s.bus.g.GetNodeID()
}

// disown prepares s for a new stream, and returns a sender with which the caller must end the former one. The new
// stream has the same run, by which subscribers recognize it as the continuation.
func (s *sender) disown() (former *sender) {
	former = &sender{bus: s.bus, topicID: s.topicID, run: s.run, retention: s.retention, declaration: s.declaration}
	s.mu.Lock()
	s.declaration = declaration{}
	s.mu.Unlock()
	s.opening = opening{}
	return former
}

// move continues the open stream under the node's new ID, without waiting for the next event. Otherwise subscribers
// would know only a stream that has ended, and would get no gap if the node crashed before its next event had left it.
//
// It runs on the event loop, and the caller must be one of the users of s.
func (s *sender) move(t hook.Turn) {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	default:
		return // Bus.release arranges for another call
	}
	if !s.hasFormerID() {
		return
	}
	former := s.disown()
	d := s.newDeclaration(s.bus.g.GetNodeID()) // the ID is new, so every slot is free
	d.began, _ = s.bus.node.Now()
	d.lastAt = d.began
	s.mu.Lock()
	s.declaration = d
	s.mu.Unlock()
	t.Write(headEntry(d.headKey, d.head(t.Incarnation, s.retention, d.began), true))
	former.updateHead(t, true, false)
}

// newDeclaration returns the declaration of a new stream under the given ID, without its offset and times.
func (s *sender) newDeclaration(node gossip.NodeID) declaration {
	return declaration{headKey: headKey(s.topic, streamID{node, s.run}), node: node, name: s.bus.g.NodeName(node),
		nameForm: s.form, ring: ring{prefix: ringPrefix(s.topic, node), capacity: uint64(s.capacity), isUpper: s.isUpper}}
}

// hasFreshHead reports whether subscribers can find the stream, and can account for its earlier events. The head may
// have been deleted or have expired, or its refreshes may have been refused.
func (s *sender) hasFreshHead() bool {
	value, written, exists := s.bus.node.Entries.Lookup(s.headKey)
	now, _ := s.bus.node.Now()
	if now-s.lastAt >= s.retention {
		// The events may have expired before the head recorded them. A subscription that has started since then would
		// first hear of them from the next event, and report them as missed.
		if h, _ := parseHead(value); h.last != s.last {
			return false
		}
	}
	return exists && now-written < 2*headRefresh
}

// declare writes a head that shows the stream as open, if there is capacity for the next event, whose key it ignores.
// Without that condition, refused calls on ever new topics would fill the reserve with heads.
func (s *sender) declare(ctx context.Context, event hook.Entry) error {
	b := s.bus
	b.mu.Lock()
	incarnation := b.senders.incarnation // known once maintain has run, which saves a round trip to the event loop
	b.mu.Unlock()
	if incarnation == 0 {
		var err error
		if incarnation, err = b.node.Entries.AwaitRunning(ctx); err != nil { // also waits for a node ID from the Store
			return err
		}
	}
	node := b.g.GetNodeID()
	if node == 0 {
		return fmt.Errorf("%w: set Config.Name or Config.NodeID", gossip.ErrNoNodeID)
	}
	d := s.declaration
	if d.headKey == "" { // otherwise, an earlier attempt may have published its offset
		d = s.newDeclaration(node)
		d.ring.offset, d.isGuess = s.chooseOffset(d.ring)
	}
	now, _ := b.node.Now()
	if d.last == 0 {
		d.began, d.lastAt = now, now
	}
	entry := headEntry(d.headKey, d.head(incarnation, s.retention, now), s.headKey != "")
	event.Key = d.ring.key(d.last + 1)
	if err := b.node.Entries.CheckRoom(entry, event); err != nil {
		return err
	}
	s.mu.Lock()
	s.declaration = d
	s.mu.Unlock()
	inDoubt, err := b.node.Entries.Put(ctx, entry)
	s.declared, s.inDoubt = err == nil, s.inDoubt || inDoubt
	b.mu.Lock()
	if incarnation != b.senders.incarnation { // maintain may have visited s for the new one before the head existed
		b.senders.agenda.set(s, immediately)
	}
	b.unlockAndSchedule()
	return err
}

// headEntry returns the entry that holds h. See paddedHeadSize.
func headEntry(key string, h head, isPadded bool) hook.Entry {
	value := h.encode()
	if isPadded {
		value = append(value, make([]byte, max(0, paddedHeadSize+len(h.appendOptional(nil))-len(value)))...)
	}
	return hook.Entry{Key: key, Value: value, TTL: headTTL, Reserve: true}
}

// chooseOffset returns the slot for the first event of a new stream; see head for isGuess.
//
// Normally, that is the slot after the newest event of this node's earlier runs. Starting there overwrites their oldest
// events first, and leaves the newest for the subscribers that have yet to read them.
//
// But that slot is also the likeliest to hold an event that this node does not know of: one of an earlier run if the
// node has not joined yet, or one of another process if a disk was copied. Only one of the two events would survive, and
// after a clock correction it would be the older one. Such a node starts amid the slots that seem free. The price is that
// it reaches the events of its earlier runs sooner.
func (s *sender) chooseOffset(r ring) (offset uint64, isGuess bool) {
	var newest record
	var used []uint64
	newestAt := time.Duration(math.MinInt64)
	s.bus.node.Entries.Each(r.prefix, func(key, value string, at time.Duration) {
		slot, err := strconv.ParseUint(key[len(r.prefix):], 16, 64)
		rec, ok := parseRecord(value)
		if err != nil || slot < r.base() || slot >= r.base()+r.capacity || !ok {
			return
		}
		slot -= r.base()
		used = append(used, slot)
		// Ages are approximate, so compare them only if sequence numbers cannot decide.
		if rec.run == newest.run && rec.seq > newest.seq || rec.run != newest.run && at > newestAt {
			newest, newestAt, offset = rec, at, (slot+1)%r.capacity
		}
	})
	var mayCollide bool
	if len(used) == 0 {
		mayCollide = s.bus.g.CheckReady() != nil || s.bus.node.MayChangeID()
	} else {
		mayCollide = s.mayContinue(newest.run, newestAt)
	}
	if !mayCollide {
		return offset, false
	}
	free := r.capacity
	for _, slot := range used {
		free = min(free, (slot+r.capacity-offset)%r.capacity)
	}
	skip := free/4 + s.run%(free/2+1) // the run is random, so that two copies of a disk choose different slots
	return (offset + skip) % r.capacity, len(used) == 0
}

// mayContinue reports whether another process with this node's ID may still be publishing the given run, whose newest
// event was written at the monotonic time newestAt.
func (s *sender) mayContinue(run uint64, newestAt time.Duration) bool {
	b := s.bus
	value, _, _ := b.node.Entries.Lookup(headKey(s.topic, streamID{b.g.GetNodeID(), run}))
	if h, _ := parseHead(value); h.ended {
		return b.g.CheckReady() != nil && b.node.MayChangeID() // the head may come from a copied disk, and be outdated
	}
	return newestAt > b.node.Created || b.node.MayChangeID()
}

// throttle waits until the event that the next one will overwrite has existed for minLifetime.
func (s *sender) throttle(ctx context.Context) error {
	if len(s.written) < s.capacity {
		return nil
	}
	b := s.bus
	now, _ := b.node.Now()
	wait := s.written[s.count%s.ring.capacity] + minLifetime - now
	if wait <= 0 {
		return nil
	}
	b.throttled.Add(1)
	elapsed := make(chan struct{})
	timer := b.g.Clock().AfterFunc(wait, func() { close(elapsed) })
	defer timer.Stop()
	defer b.node.Gate("throttle" + b.node.Ticket())
	select {
	case <-elapsed:
		return nil
	case <-b.node.Stopping:
		return gossip.ErrStopped
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// advance marks the next sequence number as used.
func (s *sender) advance() {
	now, _ := s.bus.node.Now()
	if len(s.written) < s.capacity {
		s.written = append(s.written, now)
	} else {
		s.written[s.count%s.ring.capacity] = now
	}
	s.count++
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last++
	s.lastAt = now
}

// updateHead writes the stream's head if it is out of date. If ended is true, the head ends the stream. Unless
// isRegular is true, the head's age does not count, nor do new events until they have all expired, so that the other
// reasons for a visit cause no needless writes.
func (s *sender) updateHead(t hook.Turn, ended, isRegular bool) {
	node := s.bus.node
	s.mu.Lock()
	now, _ := node.Now()
	key, r, h := s.headKey, s.ring, s.head(t.Incarnation, s.retention, now)
	isDisowned := s.node != s.bus.g.GetNodeID()
	s.mu.Unlock()
	h.ended = ended || isDisowned
	if isDisowned {
		h.incarnation = disowned
	}
	value, written, exists := node.Entries.Lookup(key)
	if !exists && h.last == 0 {
		return // the first head is still queued, or was refused
	}
	// The node may have accepted an event whose call to publish has not returned. A final head must include it.
	next, _, _ := node.Entries.Lookup(r.key(h.last + 1))
	if rec, ok := parseRecord(next); ok && rec.run == s.run && rec.seq == h.last+1 {
		h.last, h.idle = rec.seq, 0
	}
	old, _ := parseHead(value)
	if old.ended && old.last == h.last && isDisowned == (old.incarnation == disowned) {
		return // only declare opens a stream again
	}
	mustRecord := h.last != old.last && (isRegular || h.idle >= s.retention)
	if h.ended || h.incarnation != old.incarnation || mustRecord || isRegular && now-written >= headRefresh {
		t.Write(headEntry(key, h, true))
	}
}
