package events

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/shrink"
)

// This file decides how long a node keeps its stream on a topic. A stream passes through three states:
//
//   - Open. The node refreshes the head, and subscribers report SenderLost if the node fails.
//   - Ended, after idleTimeout or to make room for another topic. The head says so, and is left to expire. Another event
//     opens the stream again, with the next sequence number.
//   - Forgotten, resumeTimeout later. Another event starts a new stream, with a new run and the sequence number 1.
//
// A forgotten stream cannot be continued, because subscribers forget it too once its head has expired. They would
// report its earlier sequence numbers as missed. Nor can its run be reused, because a subscriber that still has the
// cursor would skip the new events as duplicates.

const (
	// idleTimeout is how long an unused stream stays open.
	idleTimeout = 30 * time.Minute

	// resumeTimeout is how long after its end a stream can be opened again. It must be well below headTTL, so
	// that every subscriber still knows the stream. It must be well above MaxRetention, so that the events have expired
	// before a new stream begins: subscribers cannot order two streams of one incarnation.
	resumeTimeout = 45 * time.Minute

	// expiryStep is the resolution of Bus.expiry. It bounds the rate of calls to maintain, which visits every stream.
	expiryStep = 200 * time.Millisecond
)

// senders holds the streams of a node, by topic. A topic is in at most one of the maps.
type senders struct {
	open  map[string]*sender // at most MaxTopics
	ended map[string]*sender // each has a head in the cluster, so the node's limits bound their number

	openPeak, endedPeak shrink.Peak

	ending  []*sender // the streams whose heads may not say yet that they have ended
	run     uint64    // the run of the next new stream; differs from that of every forgotten stream
	hasLeft bool      // the node writes no more heads

	node gossip.NodeID // the node's ID at the last call to maintain
}

func newSenders(run uint64) senders {
	return senders{open: make(map[string]*sender), ended: make(map[string]*sender), run: run}
}

// end ends the open stream of s, which must have no users. The caller must then arrange for a call to Bus.maintain.
func (all *senders) end(s *sender, now time.Duration) {
	shrink.Delete(&all.open, &all.openPeak, s.topic)
	if s.count > 0 { // otherwise, the head may still be the one that ended the stream earlier
		s.endedAt = now
	}
	s.opening = opening{}
	if s.headKey == "" {
		return // nothing has been written
	}
	if !all.hasLeft {
		all.ending = append(all.ending, s)
	}
	if s.last > 0 {
		all.ended[s.topic] = s
	} else {
		all.forget(s)
	}
}

// forget forgets the stream of s, which must have ended.
func (all *senders) forget(s *sender) {
	shrink.Delete(&all.ended, &all.endedPeak, s.topic)
	all.run += 0x9e3779b97f4a7c15 // an odd step visits every number before it repeats one
}

// expire ends and forgets the streams that have been unused for long enough.
func (all *senders) expire(now time.Duration) {
	for _, s := range slices.Collect(maps.Values(all.open)) {
		if s.users == 0 && now-s.usedAt >= idleTimeout {
			all.end(s, now)
		}
	}
	for _, s := range slices.Collect(maps.Values(all.ended)) {
		if now-s.endedAt >= resumeTimeout {
			all.forget(s)
		}
	}
}

// endOldest ends the least recently used stream, and reports whether there was one to end. It spares a stream that
// was used within minLifetime, because an ended stream does not remember which of its events must not be overwritten.
func (all *senders) endOldest(now time.Duration) bool {
	var oldest *sender
	for _, s := range all.open {
		if s.users == 0 && now-s.usedAt >= minLifetime &&
			(oldest == nil || cmp.Or(cmp.Compare(s.usedAt, oldest.usedAt), byTopic(s, oldest)) < 0) {
			oldest = s
		}
	}
	if oldest != nil {
		all.end(oldest, now)
	}
	return oldest != nil
}

// byTopic is an order that keeps simulations reproducible.
func byTopic(x, y *sender) int { return strings.Compare(x.topic, y.topic) }

// acquire returns the sender for the topic, whose stream stays open until the caller passes it to release.
func (b *Bus) acquire(topic string, opts Options) (*sender, error) {
	now, _ := b.node.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	all := &b.senders
	if s := all.ended[topic]; s != nil && now-s.endedAt >= resumeTimeout {
		all.forget(s)
	}
	s := cmp.Or(all.open[topic], all.ended[topic])
	switch {
	case s == nil:
		s = &sender{bus: b, topic: strings.Clone(topic), run: all.run, turn: make(chan struct{}, 1),
			capacity: cmp.Or(opts.Capacity, defaultCapacity), retention: cmp.Or(opts.Retention, defaultRetention)}
	case cmp.Or(opts.Capacity, s.capacity) != s.capacity, cmp.Or(opts.Retention, s.retention) != s.retention:
		return nil, fmt.Errorf("%w: the node already publishes with Capacity %d and Retention %v",
			gossip.ErrConfig, s.capacity, s.retention)
	}
	if all.open[topic] == nil {
		if len(all.open) >= MaxTopics && !all.endOldest(now) {
			return nil, fmt.Errorf("%w: the limit is %d per second", ErrTooManyTopics, MaxTopics)
		}
		shrink.Delete(&all.ended, &all.endedPeak, topic)
		all.open[s.topic] = s
	}
	s.users++
	return s, nil
}

// release undoes acquire. It ends the stream immediately if every call since it was opened has been refused.
func (b *Bus) release(s *sender) {
	now, _ := b.node.Now()
	b.mu.Lock()
	s.users--
	s.usedAt = now
	isEmpty := s.users == 0 && s.count == 0 && !s.inDoubt
	if isEmpty {
		b.senders.end(s, now)
	}
	b.watchExpiry(s, now)
	mustWake := isEmpty && len(b.senders.ending) > 0 || s.hasFormerID()
	b.mu.Unlock()
	if mustWake {
		b.node.Wake()
	}
}

// maintain ends unused streams, updates the heads, and schedules its next call. It runs on the node's event loop.
func (b *Bus) maintain(t hook.Turn) {
	now, _ := b.node.Now()
	b.mu.Lock()
	all, isRegular := &b.senders, b.isDue
	if isRegular {
		b.isDue, b.timer = false, nil
		all.expire(now)
		b.expireCatalogs(now)
	}
	// If a stream is opened again from here on, the node processes its new head after the one that ends it.
	ending := slices.DeleteFunc(all.ending, func(s *sender) bool { return all.open[s.topic] == s })
	all.ending, all.hasLeft = nil, t.Last
	if node := b.g.GetNodeID(); node != all.node { // the streams that have ended must be disowned too
		all.node, ending = node, slices.AppendSeq(ending, maps.Values(all.ended))
	}
	open := slices.SortedFunc(maps.Values(all.open), byTopic)
	switch {
	case t.Last && b.timer != nil:
		b.timer.Stop()
		b.timer = nil
	case !t.Last && b.timer == nil && len(all.open)+len(all.ended)+len(b.catalogs) > 0:
		b.timer = b.g.Clock().AfterFunc(headInterval, b.tick)
	}
	if t.Last && b.expiry != nil {
		b.expiry.Stop()
	}
	var moving []*sender
	for _, s := range open {
		b.watchExpiry(s, now)
		if !t.Last && s.hasFormerID() {
			s.users++
			moving = append(moving, s)
		}
	}
	b.mu.Unlock()
	for _, s := range moving {
		s.move(t)
		b.mu.Lock()
		s.users--
		b.mu.Unlock()
	}
	slices.SortStableFunc(ending, byTopic)
	for _, s := range ending {
		s.backup = backup{}
		s.updateHead(t, true, isRegular)
	}
	for _, s := range open {
		s.restore(t, now)
		s.updateHead(t, t.Last, isRegular)
	}
}

// watchExpiry arranges for a call to maintain once the last event of s has expired, unless a regular call comes first.
// From then on, only the head can tell a subscriber what it has missed. The caller must hold b.mu.
func (b *Bus) watchExpiry(s *sender, now time.Duration) {
	if s.retention >= headInterval || b.senders.hasLeft {
		return
	}
	s.mu.Lock()
	expires := s.lastAt + s.retention
	s.mu.Unlock()
	at := expires.Truncate(expiryStep) + expiryStep
	if expires <= now || b.expiryAt != 0 && b.expiryAt <= at {
		return
	}
	if b.expiryAt = at; b.expiry != nil {
		b.expiry.Reset(at - now)
		return
	}
	b.expiry = b.g.Clock().AfterFunc(at-now, func() {
		b.mu.Lock()
		b.expiryAt = 0
		b.mu.Unlock()
		b.node.Wake()
	})
}

// tick arranges for a regular call to maintain.
func (b *Bus) tick() {
	b.mu.Lock()
	b.isDue = true
	b.mu.Unlock()
	b.node.Wake()
}
