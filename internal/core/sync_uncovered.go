package core

import (
	"math"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// The high-water marks do not account for out-of-order records (those above their origin's mark), so these records
// accompany each exchange of marks. Normally that ends when the digests agree. But nodes evict dead records independently,
// after which their digests differ for up to a day, and they exchange marks all that time. A dead record is therefore sent
// over a link only until the peer has confirmed it, by responding to a ping in the same frame. And a node does not
// pass on a record that it has evicted before, which would otherwise travel around a cycle of such nodes.

// A receipt lists the dead out-of-order records of one frame.
type receipt struct {
	ping uint64 // the ID of the frame's ping, or 0 if it had none
	keys []*store.Key
}

// confirm handles the response to the ping with the given ID.
func (s *syncState) confirm(ping uint64) {
	s.receipts = slices.DeleteFunc(s.receipts, func(r receipt) bool { return r.ping == ping })
}

// awaited returns the number of receipts that a response may still confirm.
func (s *syncState) awaited() (n int) {
	for _, r := range s.receipts {
		if r.ping != 0 {
			n++
		}
	}
	return n
}

// takeUnconfirmed returns the keys of all receipts, and forgets the receipts.
func (s *syncState) takeUnconfirmed() (keys map[*store.Key]bool) {
	if len(s.receipts) > 0 {
		keys = map[*store.Key]bool{}
	}
	for _, r := range s.receipts {
		for _, k := range r.keys {
			keys[k] = true
		}
	}
	s.receipts = nil
	return keys
}

// queueUncovered queues the out-of-order records for the peer of l, except the ones that came from that peer. If isMoving is
// true, writes are arriving constantly, and the method omits live records that it queued before, and all records that may
// still be in flight.
//
// While either end has dropped entries, the digests never agree either. Each live record is then queued only once, and
// all records once more when the peer can store them.
func (s *antiEntropy) queueUncovered(l *link, isMoving bool) {
	if len(l.out.uncovered) > 0 {
		return
	}
	isPeerBehind := l.catchUp.heardAt != 0 && l.catchUp.peer.toCaughtUp > 0
	if l.sync.wasPeerBehind && !isPeerBehind {
		l.sync.uncoveredTo = 0
	}
	l.sync.wasPeerBehind = isPeerBehind
	from, to := int64(math.MinInt64), int64(never)
	if isMoving || isPeerBehind || s.store.HasMissing() {
		from = l.sync.uncoveredTo
	}
	if isMoving {
		to = s.now.Mono - s.cfg.Timers.Ping/quietParts
	}
	done, unconfirmed := min(to, s.now.Mono), l.sync.takeUnconfirmed()
	for _, o := range s.store.Origins() {
		if !o.HasOutOfOrder() && !o.HasWithheldAhead() {
			continue
		}
		// While the parent is still delivering a long range, its records are out of order only because the range is
		// incomplete. The peers will get them through the tree, so sending them now would transfer them twice.
		parent := s.links.find(s.trees.of(o).parent)
		isArriving := parent != nil && parent.Up && s.isReceiving(parent)
		if isArriving {
			done = l.sync.uncoveredTo // consider the records again next time, in case the range is never completed
			if unconfirmed == nil {
				continue
			}
		}
		for _, w := range o.After(o.Covered) {
			k := w.Key
			if !w.IsLast(o) || s.withheld.outOfOrder(k) != o || k.Record.From == l.id {
				continue
			}
			at, first := k.Record.Taken, from
			if k.Record.State != wire.Live {
				if s.store.MayHaveEvicted(k.Record, o) {
					continue
				}
				// An expired record is new from the moment of its expiry.
				at, first = max(at, k.Record.Ended(s.now.Mono)), l.sync.uncoveredTo
			}
			if unconfirmed[k] || !isArriving && at >= first && at < to {
				l.out.queueUncovered(k)
			}
		}
	}
	l.sync.uncoveredTo = done
}

// uncovered appends the queued out-of-order records. They belong to no range, so they do not advance the peer's
// high-water marks.
func (f *frameBuilder) uncovered() {
	w, l := f.w, f.l
	if f.entries > 0 && len(l.out.uncovered) > 0 {
		f.full = true // leave the out-of-order records for the next frame, which will contain no other entries
		l.out.uncoveredNext = true
		return
	}
	if l.out.uncoveredNext {
		l.out.uncoveredNext = false
		f.full = f.full || len(l.out.pushes) > 0
	}
	var dead []*store.Key
	done := 0
	for _, k := range l.out.uncovered {
		if f.isFull() || !f.fits(k) {
			f.full = true
			break
		}
		done++
		o := w.withheld.outOfOrder(k)
		if o == nil {
			continue
		}
		f.entries++
		if k.Record.State != wire.Live {
			dead = append(dead, k)
		}
		if f.mustWithhold(k.Record) {
			f.withhold(k.Record, w.trees.of(o))
		} else {
			// Spell out the incarnation. A peer that has missed its declaration would skip the records, but respond to the ping.
			f.info(k.Record, w.trees.of(o), o.ID.Incarnation, 0)
		}
	}
	l.out.uncovered = slices.Delete(l.out.uncovered, 0, done)
	if len(dead) > 0 {
		f.requestReceipt(dead)
	}
}

// requestReceipt asks the peer to confirm the frame, which has the records of keys. If too many responses are outstanding,
// it does not ask, and the next exchange of marks repeats the records.
func (f *frameBuilder) requestReceipt(keys []*store.Key) {
	l, r := f.l, receipt{keys: keys}
	if l.sync.awaited() < maxReceipts {
		ping := f.w.pings.request(l)
		l.out.pings, r.ping = slices.Insert(l.out.pings, 0, ping), ping.ID // the frame takes the first ping
	}
	l.sync.receipts = append(l.sync.receipts, r)
}
