package events

import (
	"cmp"
	"container/heap"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/shrink"
)

// This file keeps the streams of departed senders out of a subscription's regular work.
//
// A subscription must remember a stream for as long as its head exists, or it would report the stream's events as
// missed. But once the stream is settled, only three things can concern it: one of its entries arrives, its sender
// returns from a partition, or it is due to be forgotten. Until then the stream is dormant, and polls and the events
// of other streams do not visit it. All other streams are active.

// nodeRuns holds a subscription's own streams of one node.
type nodeRuns struct {
	active   []*stream
	isSorted bool      // active is in order of incarnation
	started  []*stream // the active streams that have the flag started
	dormant  []*stream

	// No dormant stream has a higher incarnation than highest, and none with the flag started has a higher one than
	// highestStarted. The bounds are not lowered when a stream wakes.
	highest, highestStarted uint64
}

// split returns the active streams whose incarnations are lower than the given one, and the other active streams. Both
// are in order of incarnation.
func (n *nodeRuns) split(incarnation uint64) (lower, others []*stream) {
	if !n.isSorted {
		slices.SortStableFunc(n.active, func(a, b *stream) int { return cmp.Compare(a.incarnation, b.incarnation) })
		n.isSorted = true
	}
	i, _ := slices.BinarySearchFunc(n.active, incarnation, func(st *stream, x uint64) int { return cmp.Compare(st.incarnation, x) })
	return n.active[:i], n.active[i:]
}

// without removes st from list, if it is there.
func without(list []*stream, st *stream) []*stream {
	switch i := slices.Index(list, st); {
	case i < 0:
		return list
	case len(list) == 1:
		return nil
	case i == 0: // runs usually leave in order, and moving all others each time would take quadratic time
		list[0] = nil
		return list[1:]
	default:
		return shrink.Slice(slices.Delete(list, i, i+1))
	}
}

// activate adds st, which is new or has just been dormant, to the active streams.
func (s *subscription) activate(st *stream) {
	st.reading = &reading{headKey: headKey(s.topic, st.id)}
	if st.hasHead() {
		h, _ := parseHead(st.headValue)
		s.setHead(st, st.headValue, h)
	}
	s.active[st.id] = st
	n := st.siblings
	n.active, n.isSorted = append(n.active, st), false
	if st.flags&started != 0 {
		n.started = append(n.started, st)
	}
}

// deactivate undoes activate. The stream must be settled.
func (s *subscription) deactivate(st *stream) {
	st.await(nil)
	st.reading = nil
	shrink.Delete(&s.active, &s.activePeak, st.id)
	n := st.siblings
	n.active, n.started = without(n.active, st), without(n.started, st)
}

// sleep makes the active stream st dormant, if it is settled and has nothing to deliver.
func (s *subscription) sleep(st *stream, now time.Duration) {
	if st.flags&settled == 0 || st.isRunning {
		return
	}
	st.forgetAt = st.moved - s.epoch + headTTL
	if !st.isGone {
		st.forgetAt = max(st.forgetAt, st.activeAt+headTTL)
	}
	if st.forgetAt <= now {
		return // poll decides when to forget st
	}
	s.mu.Lock()
	isIdle := !st.news.isQueued && st.next > st.news.high
	st.news.isDormant = isIdle
	s.mu.Unlock()
	if !isIdle {
		return
	}
	s.deactivate(st)
	n := st.siblings
	n.dormant, n.highest = append(n.dormant, st), max(n.highest, st.incarnation)
	if st.flags&started != 0 {
		n.highestStarted = max(n.highestStarted, st.incarnation)
	}
	heap.Push(&s.dormant, st)
	if st.mayReturn(now) && !st.isListedAsLost {
		s.lost, st.isListedAsLost = append(s.lost, st), true
	}
}

// mayReturn reports whether the sender of st could count as running again without writing an entry.
func (st *stream) mayReturn(now time.Duration) bool {
	return st.hasHead() && !st.hasEnded && now-st.activeAt < staleHeadAge
}

// wakeDue activates the dormant streams that have news, whose senders have returned, or that are due to be forgotten.
func (s *subscription) wakeDue(now time.Duration) {
	s.activateWoken()
	s.lost = shrink.Slice(slices.DeleteFunc(s.lost, func(st *stream) bool {
		st.isListedAsLost = st.mayReturn(now)
		return !st.isListedAsLost
	}))
	s.wakeReturned(s.lost, now)
	if now < s.since+staleHeadAge {
		s.wakeReturned(s.past.lost, now)
	}
	for len(s.dormant) > 0 && s.dormant[0].forgetAt <= now {
		s.wakeStream(s.dormant[0].id)
	}
}

// wakeReturned wakes those of the given streams whose senders are live members.
func (s *subscription) wakeReturned(lost []*stream, now time.Duration) {
	var node gossip.NodeID
	var incarnation uint64
	for _, st := range lost {
		if !st.mayReturn(now) {
			continue
		}
		if st.id.node != node {
			node, incarnation = st.id.node, s.bus.node.Incarnation(uint64(st.id.node))
		}
		if st.incarnation == incarnation {
			s.wakeStream(st.id)
		}
	}
}

// wakeStream makes a known stream active, and queues it for inspection.
func (s *subscription) wakeStream(id streamID) {
	s.mu.Lock()
	if st := s.claim(id); st != nil {
		st.news.isStale = true
		s.enqueue(st)
	}
	s.mu.Unlock()
	s.activateWoken()
}

// activateWoken activates the streams that have been queued while they were dormant.
func (s *subscription) activateWoken() {
	s.mu.Lock()
	woken := s.woken
	s.woken = nil
	s.mu.Unlock()
	for _, st := range woken {
		if st.siblings == nil {
			s.adopt(st)
			continue
		}
		heap.Remove(&s.dormant, st.heapIndex)
		st.siblings.dormant = without(st.siblings.dormant, st)
		s.activate(st)
	}
}

// A dormantHeap is a min-heap of streams by forgetAt. It implements [heap.Interface].
type dormantHeap []*stream

func (h dormantHeap) Len() int           { return len(h) }
func (h dormantHeap) Less(i, j int) bool { return h[i].forgetAt < h[j].forgetAt }

func (h dormantHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

func (h *dormantHeap) Push(x any) {
	st := x.(*stream)
	st.heapIndex, *h = len(*h), append(*h, st)
}

func (h *dormantHeap) Pop() any {
	last := len(*h) - 1
	st := (*h)[last]
	*h = shrink.Slice(slices.Delete(*h, last, last+1))
	return st
}
