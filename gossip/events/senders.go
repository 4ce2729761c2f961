package events

import (
	"cmp"
	"container/heap"
	"container/list"
	"fmt"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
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
)

// senders holds the streams of a node, by name. A name is in at most one of the maps.
type senders struct {
	open  map[topicID]*sender // at most limit
	ended map[topicID]*sender // each has a head in the cluster, so the node's limits bound their number

	limit int // MaxTopics, except in tests

	openPeak, endedPeak shrink.Peak

	// recent holds open streams in order of sender.usedAt. It includes all that have no users.
	recent list.List

	agenda  agenda    // the streams in open and ended
	ending  []*sender // the streams whose heads may not say yet that they have ended
	run     uint64    // the run of the next new stream; differs from that of every forgotten stream
	hasLeft bool      // the node writes no more heads

	// The node's ID and incarnation at the last call to maintain, and how often they have changed.
	node        gossip.NodeID
	incarnation uint64
	generation  uint64
}

func newSenders(run uint64) senders {
	return senders{open: make(map[topicID]*sender), ended: make(map[topicID]*sender), limit: MaxTopics, run: run}
}

// end ends the open stream of s, which must have no users. The caller must then arrange for a call to Bus.maintain.
func (all *senders) end(s *sender, now time.Duration) {
	shrink.Delete(&all.open, &all.openPeak, s.topicID)
	all.unlist(s)
	if s.count > 0 { // otherwise, the head may still be the one that ended the stream earlier
		s.endedAt = now
	}
	s.opening = opening{}
	if s.headKey == "" {
		heap.Remove(&all.agenda, s.index)
		return // nothing has been written
	}
	if !all.hasLeft {
		all.ending = append(all.ending, s)
	}
	if s.last > 0 {
		all.ended[s.topicID] = s
		all.agenda.set(s, s.endedAt+resumeTimeout)
	} else {
		all.forget(s)
	}
}

// forget forgets the stream of s, which must have ended.
func (all *senders) forget(s *sender) {
	shrink.Delete(&all.ended, &all.endedPeak, s.topicID)
	heap.Remove(&all.agenda, s.index)
	all.advanceRun()
}

// advanceRun makes the run of new streams differ from that of all earlier ones.
func (all *senders) advanceRun() {
	all.run += 0x9e3779b97f4a7c15 // an odd step visits every number before it repeats one
}

// find returns the open or ended stream of a name, or nil.
func (all *senders) find(id topicID) *sender { return cmp.Or(all.open[id], all.ended[id]) }

// endUse records that a user of the open stream s has finished.
func (all *senders) endUse(s *sender, now time.Duration) {
	s.users--
	s.usedAt = now
	if s.place == nil {
		s.place = all.recent.PushBack(s)
	} else {
		all.recent.MoveToBack(s.place)
	}
}

// unlist removes s from all.recent, if it is there.
func (all *senders) unlist(s *sender) {
	if s.place != nil {
		all.recent.Remove(s.place)
		s.place = nil
	}
}

// oldest returns the least recently used stream that has no users, if it was last used by the monotonic time latest.
// Otherwise it returns nil.
func (all *senders) oldest(latest time.Duration) *sender {
	for all.recent.Len() > 0 {
		switch s := all.recent.Front().Value.(*sender); {
		case s.users > 0:
			all.unlist(s) // endUse lists it again
		case s.usedAt <= latest:
			return s
		default:
			return nil
		}
	}
	return nil
}

// byTopic is an order that keeps simulations reproducible.
func byTopic(x, y *sender) int {
	return cmp.Or(strings.Compare(x.topic, y.topic), cmp.Compare(x.form, y.form))
}

// newSender returns the sender of a new stream. The caller must hold b.mu.
func (b *Bus) newSender(id topicID, opts Options) *sender {
	s := &sender{bus: b, topicID: topicID{strings.Clone(id.topic), id.form}, turn: make(chan struct{}, 1),
		capacity: cmp.Or(opts.Capacity, defaultCapacity), retention: cmp.Or(opts.Retention, defaultRetention)}
	if other := b.senders.find(id.other()); other != nil {
		// The two streams would overwrite each other's heads and events. Refusing the second one would let a user who chooses
		// a name block the other name.
		b.senders.advanceRun()
		s.isUpper = !other.isUpper
	}
	s.run = b.senders.run
	return s
}

// acquire returns the sender for the topic, whose stream stays open until the caller passes it to release.
func (b *Bus) acquire(id topicID, opts Options) (*sender, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now, _ := b.node.Now()
	all := &b.senders
	if s := all.ended[id]; s != nil && now-s.endedAt >= resumeTimeout {
		all.forget(s)
	}
	s := all.find(id)
	switch {
	case s == nil:
		s = b.newSender(id, opts)
	case cmp.Or(opts.Capacity, s.capacity) != s.capacity, cmp.Or(opts.Retention, s.retention) != s.retention:
		return nil, fmt.Errorf("%w: the node already publishes with Capacity %d and Retention %v",
			gossip.ErrConfig, s.capacity, s.retention)
	}
	if all.open[id] == nil {
		if len(all.open) >= all.limit {
			// Spare a stream that was used within minLifetime, because an ended stream does not remember which of its
			// events must not be overwritten.
			oldest := all.oldest(now - minLifetime)
			if oldest == nil {
				return nil, fmt.Errorf("%w: MaxTopics allows %d within a second", ErrTooManyTopics, all.limit)
			}
			all.end(oldest, now)
		}
		if all.ended[id] == nil {
			s.generation = all.generation
			heap.Push(&all.agenda, s)
		}
		shrink.Delete(&all.ended, &all.endedPeak, id)
		all.open[s.topicID] = s
		s.regularAt = (now + headInterval).Truncate(regularStep)
		all.agenda.set(s, s.regularAt)
	}
	s.users++
	return s, nil
}

// release undoes acquire. It ends the stream immediately if every call since it was opened has been refused.
func (b *Bus) release(s *sender) {
	b.mu.Lock()
	defer b.unlockAndSchedule()
	now, _ := b.node.Now()
	all := &b.senders
	all.endUse(s, now)
	switch {
	case s.users == 0 && s.count == 0 && !s.inDoubt:
		all.end(s, now)
	case s.hasFormerID():
		all.agenda.set(s, immediately)
	default:
		all.agenda.set(s, min(s.dueAt, s.nextVisit(now)))
	}
}
