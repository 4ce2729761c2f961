package events

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/eventhook"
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
//   - [gossip.ErrLimit], if the cluster is at capacity
//   - [gossip.ErrNoNodeID]
//
// After any other error, subscribers may receive the event, a gap in its place, or nothing, so publishing it again
// may duplicate it. Such an error wraps [gossip.ErrTooFewPeers], [gossip.ErrStopped] or context.Cause(ctx).
func (b *Bus) Publish(ctx context.Context, topic string, payload []byte, opts *Options) error {
	if err := b.publish(ctx, topic, payload, opts); err != nil {
		return fmt.Errorf("publish on %.70q: %w", topic, err)
	}
	return nil
}

func (b *Bus) publish(ctx context.Context, topic string, payload []byte, options *Options) error {
	opts, err := options.check()
	if err := cmp.Or(checkTopic(topic), err); err != nil {
		return err
	}
	if len(payload) > MaxPayload {
		return fmt.Errorf("%w: %d bytes exceed MaxPayload (%d)", gossip.ErrTooLarge, len(payload), MaxPayload)
	}
	s, err := b.sender(topic, opts)
	if err != nil {
		return err
	}
	key, err := s.publish(ctx, payload)
	if err != nil || opts.Replicas == 0 {
		return err
	}
	return b.host.AwaitReplicas(ctx, key, opts.Replicas)
}

// sender returns the sender for the topic, and creates it if necessary.
func (b *Bus) sender(topic string, opts Options) (*sender, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.senders[topic]
	switch {
	case s == nil && len(b.senders) >= MaxTopics:
		return nil, fmt.Errorf("%w: the limit is %d", ErrTooManyTopics, MaxTopics)
	case s == nil:
		s = &sender{bus: b, topic: topic, turn: make(chan struct{}, 1),
			capacity: cmp.Or(opts.Capacity, defaultCapacity), retention: cmp.Or(opts.Retention, defaultRetention)}
		b.senders[topic] = s
	case cmp.Or(opts.Capacity, s.capacity) != s.capacity, cmp.Or(opts.Retention, s.retention) != s.retention:
		return nil, fmt.Errorf("%w: the node already publishes with Capacity %d and Retention %v",
			gossip.ErrConfig, s.capacity, s.retention)
	}
	return s, nil
}

// maintain updates the heads, and schedules its next call. It runs on the node's event loop.
func (b *Bus) maintain(t eventhook.Turn) {
	b.mu.Lock()
	senders := slices.SortedFunc(maps.Values(b.senders), func(x, y *sender) int {
		return strings.Compare(x.topic, y.topic) // a fixed order keeps simulations reproducible
	})
	if b.timer != nil {
		b.timer.Stop()
	}
	if len(senders) > 0 && !t.Last {
		b.timer = b.g.Clock().AfterFunc(headInterval, b.host.Wake)
	}
	b.mu.Unlock()
	for _, s := range senders {
		if key, h, ok := s.dueHead(t); ok {
			t.Write(key, string(h.encode()), headTTL)
		}
	}
}

// A sender publishes this node's stream on one topic.
type sender struct {
	bus       *Bus
	topic     string
	capacity  int
	retention time.Duration

	// turn holds a token while a call to publish is in progress. It is a channel because its holder blocks, and a
	// goroutine that waits for a mutex can neither be canceled nor let virtual time advance.
	turn     chan struct{}
	declared bool            // whether the first head has been written; guarded by turn
	written  []time.Duration // when each of the latest events was written, by (seq-1) % capacity; guarded by turn

	mu      sync.Mutex // guards the fields below against the event loop; only the holder of turn modifies them
	headKey string     // empty until declare is called
	ring    ring
	last    uint64        // the highest sequence number that has been used
	began   time.Duration // monotonic time at which the stream was declared
	lastAt  time.Duration // monotonic time of the latest event, or began
}

// publish writes the next event, and returns its key.
func (s *sender) publish(ctx context.Context, payload []byte) (key string, err error) {
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}
	select {
	case s.turn <- struct{}{}:
	default:
		select {
		case s.turn <- struct{}{}:
			s.bus.host.Gate("publish")
		case <-ctx.Done():
			s.bus.host.Gate("publish")
			return "", context.Cause(ctx)
		}
	}
	defer func() { <-s.turn }()
	if err := s.declare(ctx); err != nil {
		return "", err
	}
	if err := s.throttle(ctx); err != nil {
		return "", err
	}
	seq := s.last + 1
	key = s.ring.key(seq)
	err = s.bus.g.Put(ctx, key, encodeRecord(s.bus.run, seq, payload), &gossip.WriteOptions{TTL: s.retention})
	switch {
	case err == nil:
		s.bus.published.Add(1)
	case ctx.Err() == nil || !errors.Is(err, context.Cause(ctx)):
		return "", err // the write was refused, or the node has stopped and will not use the number again
	}
	// A canceled write may still take effect, so its sequence number must not be given to another event.
	s.advance()
	return key, err
}

// declare writes the stream's first head, unless it has been written.
func (s *sender) declare(ctx context.Context) error {
	if s.declared {
		return nil
	}
	b := s.bus
	incarnation, err := b.host.Incarnation(ctx) // also waits for a node ID that comes from the Store
	if err != nil {
		return err
	}
	node := b.g.GetNodeID()
	r := s.ring
	if r.capacity == 0 || r.prefix != ringPrefix(s.topic, node) { // an earlier attempt may have published its offset
		r = ring{prefix: ringPrefix(s.topic, node), capacity: uint64(s.capacity)}
		r.offset = s.nextSlot(r)
	}
	now, _ := b.host.Now()
	s.mu.Lock()
	s.headKey, s.ring, s.began, s.lastAt = headKey(s.topic, streamID{node, b.run}), r, now, now
	h := s.head(incarnation, now)
	s.mu.Unlock()
	err = b.g.Put(ctx, s.headKey, h.encode(), &gossip.WriteOptions{TTL: headTTL})
	s.declared = err == nil
	b.host.Wake() // start the timer even after an error, because a canceled write may still take effect
	return err
}

// nextSlot returns the slot after the newest event of this node's earlier runs. Starting there overwrites their
// oldest events first, and leaves the newest for the subscribers that have yet to read them.
func (s *sender) nextSlot(r ring) (next uint64) {
	var newest record
	newestAt := time.Duration(math.MinInt64)
	for slot := range r.capacity {
		value, at, _ := s.bus.host.Lookup(r.slotKey(slot))
		rec, ok := parseRecord(value)
		// Ages are approximate, so compare them only if sequence numbers cannot decide.
		if ok && (rec.run == newest.run && rec.seq > newest.seq || rec.run != newest.run && at > newestAt) {
			newest, newestAt, next = rec, at, (slot+1)%r.capacity
		}
	}
	return next
}

// throttle waits until the event that the next one will overwrite has existed for minLifetime.
func (s *sender) throttle(ctx context.Context) error {
	if len(s.written) < s.capacity {
		return nil
	}
	b := s.bus
	now, _ := b.host.Now()
	wait := s.written[s.last%s.ring.capacity] + minLifetime - now
	if wait <= 0 {
		return nil
	}
	b.throttled.Add(1)
	elapsed := make(chan struct{})
	timer := b.g.Clock().AfterFunc(wait, func() { close(elapsed) })
	defer timer.Stop()
	defer b.host.Gate("throttle")
	select {
	case <-elapsed:
		return nil
	case <-b.host.Stopping():
		return gossip.ErrStopped
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// advance marks the next sequence number as used.
func (s *sender) advance() {
	now, _ := s.bus.host.Now()
	if len(s.written) < s.capacity {
		s.written = append(s.written, now)
	} else {
		s.written[s.last%s.ring.capacity] = now
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last++
	s.lastAt = now
}

// head returns the stream's current head. The caller must hold s.mu.
func (s *sender) head(incarnation uint64, now time.Duration) head {
	return head{incarnation: incarnation, capacity: s.ring.capacity, offset: s.ring.offset, last: s.last,
		retention: s.retention, age: now - s.began, idle: now - s.lastAt}
}

// dueHead returns the head to write in this turn, if there is one.
func (s *sender) dueHead(t eventhook.Turn) (key string, h head, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	host := s.bus.host
	value, written, exists := host.Lookup(s.headKey)
	if !exists && s.last == 0 {
		return "", h, false // the first head is still queued, or was refused
	}
	now, _ := host.Now()
	h = s.head(t.Incarnation, now)
	h.ended = t.Last
	// The node may have accepted an event whose call to publish has not returned. A final head must include it.
	next, _, _ := host.Lookup(s.ring.key(s.last + 1))
	if rec, ok := parseRecord(next); ok && rec.run == s.bus.run && rec.seq == s.last+1 {
		h.last, h.idle = rec.seq, 0
	}
	old, _ := parseHead(value)
	return s.headKey, h, h.ended || h.last != old.last || h.incarnation != old.incarnation || now-written >= headRefresh
}
