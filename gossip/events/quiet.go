package events

import (
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
)

// This file lets idle subscriptions poll rarely.
//
// A subscription is quiet if its node is up to date, and it has read everything from senders that are running. The node
// wakes it for each new entry, so the only urgent news that a poll can bring is that a sender has failed or restarted. The
// Bus checks that once for each sender, instead of once for each subscription and sender.

// quietInterval replaces pollInterval while a subscription is quiet.
const quietInterval = 20 * time.Second

// A lookout polls the member list on behalf of the quiet subscriptions of a Bus.
type lookout struct {
	mu           sync.Mutex               // guards the fields below
	incarnations map[gossip.NodeID]uint64 // of the senders, as the subscriptions have seen them; nil unless timer is pending
	changed      chan struct{}            // closed when incarnations is discarded
	timer        clock.Timer
}

// rest reports whether s is quiet. If so, changed is closed within pollInterval after one of its senders has stopped
// running. The subscription must have just polled, and have nothing to deliver.
func (s *subscription) rest(now time.Duration) (changed <-chan struct{}, isQuiet bool) {
	isCurrent := !s.isBehind && s.checked == s.epoch+now // otherwise the node is partitioned
	if !isCurrent || s.isFull || len(s.lost) > 0 || len(s.past.lost) > 0 && now < s.since+staleHeadAge {
		return nil, false
	}
	s.mu.Lock()
	isQuiet = true
	for _, st := range s.active {
		isQuiet = isQuiet && st.isRunning && st.next > st.news.high
	}
	s.mu.Unlock()
	if !isQuiet || len(s.active) == 0 {
		return nil, isQuiet
	}

	l := &s.bus.lookout
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, st := range s.active {
		if seen, ok := l.incarnations[st.id.node]; ok && seen != st.incarnation {
			return nil, false // one of the two is outdated
		}
	}
	if l.incarnations == nil {
		l.incarnations, l.changed = make(map[gossip.NodeID]uint64), make(chan struct{})
		l.timer = s.bus.g.Clock().AfterFunc(pollInterval, s.bus.lookOut)
	}
	for _, st := range s.active {
		l.incarnations[st.id.node] = st.incarnation
	}
	return l.changed, true
}

// lookOut wakes the quiet subscriptions if the incarnation of a sender has changed, and otherwise schedules its next call.
func (b *Bus) lookOut() {
	isOver, l := b.isStopping() || b.Stats().Subscriptions == 0, &b.lookout
	l.mu.Lock()
	defer l.mu.Unlock()
	for node, incarnation := range l.incarnations {
		isOver = isOver || b.node.Incarnation(uint64(node)) != incarnation
	}
	if !isOver {
		l.timer.Reset(pollInterval)
		return
	}
	close(l.changed)
	l.incarnations = nil
}
