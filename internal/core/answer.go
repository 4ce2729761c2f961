package core

import (
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// exchange writes the answer if something is new, or if the caller has waited long enough. It
// reports whether it has.
func (f *frame) exchange() bool {
	w, l := f.w, f.l
	x := l.exchange
	answer := wire.Exchange{ClusterID: w.cluster}
	if x.bye == nil {
		if w.now.Mono < x.until && !x.lacks(&w.store.Log) {
			return false
		}
		has, complete := f.news(x)
		if complete {
			f.claims(x)
		}
		answer.MaxSeq = int64(has)
		answer.Cursor = wire.Cursor{NodeID: w.node, Incarnation: w.inc, Claimed: x.claimed, Elsewhere: x.elsewhere}
	} else if len(x.bye.Alternates) > 0 {
		f.b = wire.AppendAlternate(f.b, x.bye.Alternates[0].Addr)
	}
	f.b = wire.AppendExchange(f.b, w.node, w.cfg.Addr, &answer)
	if x.bye != nil {
		f.b = wire.AppendBye(f.b, *x.bye)
	}
	f.full = false
	l.endBy(w.now.Mono+w.cfg.Timers.Ping, parting) // the transport ends it before
	return true
}

// lacks reports whether something new has come for the caller. It looks at each entry once, since a
// request may wait through many steps.
func (x *exchange) lacks(log *store.Changelog) bool {
	for _, e := range log.After(x.searchedTo) {
		if e.Key != nil && e.IsLast() && !x.knows(&e) {
			return true
		}
		x.searchedTo = e.Seq
	}
	return false
}

// news writes the changelog entries that the caller lacks, as far as the frame has room. It returns
// the number of the last entry that the caller has now, and whether the caller lacks no other.
func (f *frame) news(x *exchange) (has uint64, complete bool) {
	log := &f.w.store.Log
	has = x.sentTo
	for _, e := range log.After(x.sentTo) {
		if e.Key != nil && e.IsLast() {
			before, entries := len(f.b), f.entries
			if !x.knows(&e) {
				f.public(e.Key.Record)
			}
			f.writers(e.Key)
			if before > 0 && len(f.b) > f.most {
				f.b, f.entries = f.b[:before], entries
				return has, false
			}
		}
		has = e.Seq
	}
	return log.Last, true
}

// knows reports whether the caller has written or brought the record of an entry, or is not to have it.
func (x *exchange) knows(e *store.Entry) bool {
	rec := e.Key.Record
	if rec.IsStored() {
		return true
	}
	own := x.inc != 0 && rec.Node == x.node && rec.Incarnation == x.inc
	return own || e.Via != 0 && x.caller != nil && e.Via == x.caller.ID
}

// public writes an info for a caller, which counts no ages: with the time at which it expires.
func (f *frame) public(rec *Record) {
	f.entries++
	now, body := f.w.now, f.w.bodyOf(rec)
	expires := int64(0)
	left := rec.Expires() - now.Mono
	if body.State == wire.Live && rec.Expires() != never && left <= never-now.Wall {
		expires = now.Wall + left // Past the year 2262 it has no stamp, as if it were for ever.
	}
	f.b = wire.AppendPublicInfo(f.b, body, rec.Incarnation, rec.Hops+1, max(0, now.Mono-rec.Born), expires)
}

// writers writes who else has written the key, as far as the frame has room: for tens of thousands.
func (f *frame) writers(k *store.Key) {
	const others = 4 << 10 // bytes of what is in a frame besides
	for index, seq := range k.Writers() {
		if len(f.b)+len(k.Name())+others >= f.w.cfg.Limits.Frame {
			return
		}
		o := f.w.store.Copied(index)
		if seq == k.Record.Seq && o.Wrote(k) {
			continue
		}
		f.b = wire.AppendStandin(f.b, wire.Standin{
			Key: k.Name(), NodeID: o.ID.Node, Incarnation: o.ID.Incarnation, Seq: seq, Keep: k.ShutsOutOlderFor(f.w.now.Mono),
		})
	}
}

// claims writes up to where the caller covers each origin that has moved since it was told last.
func (f *frame) claims(x *exchange) {
	log := &f.w.store.Log
	for _, e := range log.After(x.claimed) {
		if o := e.Origin; o != nil && e.IsLast() {
			if f.over() {
				return
			}
			f.b = wire.AppendRange(f.b, wire.Range{NodeID: o.ID.Node, Incarnation: o.ID.Incarnation, To: o.Covered})
		}
		x.claimed = e.Seq
	}
	x.claimed = log.Last
}
