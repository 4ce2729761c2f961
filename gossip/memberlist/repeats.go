package memberlist

import (
	"bytes"
	"hash/maphash"
	"slices"
	"sync"
	"time"
)

const (
	// burstSize is the number of distinct messages in one gossip interval beyond which they count as a burst.
	burstSize = 16

	// repeatRounds is how often a burst is repeated, each time at half of the previous rate. Together, the rounds take about
	// as long as memberlist's retransmissions.
	repeatRounds = 3
)

// A repeater delivers the broadcasts of a burst again, at the rate of memberlist's gossip. It is safe for concurrent use.
//
// NotifyMsg must not block, so applications put messages into a bounded queue and drop the excess. On memberlist they lose
// little, because messages arrive slowly and several times. No single rate suits every application, so a bridge first
// delivers at full speed, and then does locally what memberlist would have done. It skips the messages that the application
// has rebroadcast, and has therefore handled.
//
// Each round keeps the order of the first delivery. The messages that have arrived since the burst follow the last round once,
// so that a repetition is never the last word on something that has changed.
type repeater struct {
	seed     maphash.Seed
	interval time.Duration

	mu           sync.Mutex // guards the fields below
	windowEnd    time.Time
	window       []uint64           // the hashes of the first distinct messages in the gossip interval that ends at windowEnd
	this, next   []*repeat          // the rest of this round, and the next round
	later        []*repeat          // the messages since the latest burst
	latest       map[uint64]*repeat // the latest element for each hash
	bytes        int
	round        int
	burstRound   int // the first round after the latest burst
	lastDropping int // the last round to add for an application that is known to drop messages
	due          time.Time
}

type repeat struct {
	message       // the field sends counts the repetitions
	hash          uint64
	lastRound     int
	isRebroadcast bool
}

func newRepeater(interval time.Duration) *repeater {
	return &repeater{seed: maphash.MakeSeed(), interval: interval}
}

// note records the first delivery of m. If it retains m, it returns a copy for the application, which may modify its argument.
func (r *repeater) note(m message, now time.Time) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !now.Before(r.windowEnd) {
		r.windowEnd, r.window = now.Add(r.interval), r.window[:0]
	}
	hash, isIdle := maphash.Bytes(r.seed, m.data), len(r.this)+len(r.next)+len(r.later) == 0
	if len(r.window) <= burstSize && !slices.Contains(r.window, hash) {
		r.window = append(r.window, hash)
	}
	isBurst := len(r.window) > burstSize
	if old := r.latest[hash]; isIdle && !isBurst || old != nil && old.isRebroadcast {
		return m.data
	}
	if isIdle {
		r.latest, r.due = make(map[uint64]*repeat), now.Add(r.interval)
	}
	e := &repeat{message: m, hash: hash}
	r.later, r.latest[hash], r.bytes = append(r.later, e), e, r.bytes+e.size()
	if isBurst {
		for _, e := range r.later {
			e.lastRound = r.round + repeatRounds - 1
		}
		r.this, r.later, r.burstRound = append(r.this, r.later...), nil, r.round
	}
	for _, q := range []*[]*repeat{&r.next, &r.this, &r.later} {
		for r.bytes > maxBacklog && len(*q) > 0 { // gossip would need many minutes for so much
			r.forget(shift(q))
		}
	}
	return bytes.Clone(m.data)
}

// noteQueued records that the application has queued data, and reports whether that is a message of a recent burst.
func (r *repeater) noteQueued(data []byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.latest) == 0 {
		return false
	}
	e := r.latest[maphash.Bytes(r.seed, data)]
	if e != nil && !e.isRebroadcast {
		if e.isRebroadcast = true; e.sends > 0 {
			r.lastDropping = r.round + 2
		}
	}
	return e != nil
}

// take returns a copy of the next message to repeat. If none is due, wait is the time until one may be, or 0 if there is
// none. The rate is in bytes per gossip interval.
func (r *repeater) take(now time.Time, rate int) (m message, ok bool, wait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.this)+len(r.next) > 0 {
		if now.Before(r.due) {
			return m, false, r.due.Sub(now)
		}
		if len(r.this) == 0 {
			r.this, r.next, r.round, r.due = r.next, nil, r.round+1, now.Add(r.interval)
			continue
		}
		e := shift(&r.this)
		if e.isRebroadcast || r.latest[e.hash] != e || e.sends > 0 && r.round > max(e.lastRound, r.lastDropping) {
			r.forget(e)
			continue
		}
		e.sends++
		r.next = append(r.next, e)
		if earliest := now.Add(-r.interval / 16); r.due.Before(earliest) { // make up only for the imprecision of timers
			r.due = earliest
		}
		slowdown := 1 << min(r.round-r.burstRound, repeatRounds-1)
		r.due = r.due.Add(r.interval * time.Duration(slowdown*(len(e.data)+messageOverhead)) / time.Duration(rate))
		return message{data: bytes.Clone(e.data), from: e.from}, true, 0
	}
	for len(r.later) > 0 {
		if now.Before(r.due) {
			return m, false, r.due.Sub(now)
		}
		e := shift(&r.later)
		isWanted := !e.isRebroadcast && r.latest[e.hash] == e
		if r.forget(e); isWanted {
			r.due = now.Add(r.interval / (2 * burstSize)) // faster than messages arrive outside a burst, so that this ends
			return e.message, true, 0
		}
	}
	r.this, r.next, r.later, r.latest = nil, nil, nil, nil
	return m, false, 0
}

func (r *repeater) forget(e *repeat) {
	if r.bytes -= e.size(); r.latest[e.hash] == e {
		delete(r.latest, e.hash)
	}
}

// shift removes and returns the first element of *q.
func shift[T any](q *[]T) (first T) {
	first, (*q)[0] = (*q)[0], first
	*q = (*q)[1:]
	return first
}
