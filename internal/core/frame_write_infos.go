package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// deltas writes the infos that are queued for the link, origin by origin, and claims the ranges
// that are complete. A range that needs several frames is finished before the next one begins.
func (f *frameBuilder) deltas() {
	l := f.l
	l.out.repaired = nil
	done := 0
	for _, o := range l.out.pushes {
		if f.isFull() || !f.delta(o) {
			break
		}
		l.partial = partialRange{}
		l.of(o).set(inPushes, false)
		done++
	}
	l.out.pushes = slices.Delete(l.out.pushes, 0, done)
	f.w.departure.askDrained(l)
}

// delta writes what the peer lacks of o, and reports whether all of it has found room.
//
// If it needs several frames, each claims its own part, and carries along the keys that o has
// written again further on: without them the claim would promise too much. If these are too many,
// only the last frame claims, for all of them. The frames are numbered then, since one may be lost.
// Uncovered infos of o go along: one of them may stand for a key of the range.
func (f *frameBuilder) delta(o *origin) bool {
	l := f.l
	p := l.of(o)
	if p.known >= o.Covered {
		p.set(asRepair, false)
		return true
	}
	if l.partial.o != o {
		l.partial = partialRange{o: o}
	}
	isShort := o.Lacks(p.known) // then the peer gets what there is, and no claim
	sent := max(p.known, l.partial.seq)
	from, reserved := sent, f.reserve(o, sent)
	defer func() { f.reserved = 0 }()
	writes := o.After(from)
	for i, w := range writes {
		if !w.IsLast(o.Origin) {
			continue
		}
		if !f.fits(w.Key) && isShort {
			f.full, l.partial.seq = true, from
			return false
		}
		if !f.fits(w.Key) {
			f.split(o, sent, from, reserved || !o.HasRewritten(from))
			return false
		}
		claims := uint64(0)
		if i == len(writes)-1 && w.Seq == o.Covered && l.partial.frames == 0 && !isShort {
			claims = o.Covered - p.known // the info says so itself, in three bytes
		}
		if f.entry(o, w, claims) {
			p.known = o.Covered
		}
		from = w.Seq
	}
	if isShort {
		p.known = o.Covered
	} else if p.known < o.Covered {
		f.claim(o, o.Covered)
	}
	if p.is(asRepair) {
		l.out.repaired = o
	}
	p.set(asRepair, false)
	f.w.departure.sent(l, o)
	return true
}

// breakOff ends a full frame that has only some infos of o: those behind sent, up to seq. They can
// be claimed if the frame has room for the keys that o has written again behind seq, as reserve
// says.
func (f *frameBuilder) split(o *origin, sent, seq uint64, claims bool) {
	l := f.l
	f.full = true
	switch to := min(seq, o.Covered); {
	case !claims && seq > sent:
		l.partial = partialRange{o, seq, l.partial.frames + 1}
		f.numbered = true
	case claims && to > l.of(o).known:
		again, _ := o.Rewritten(seq)
		for _, w := range again {
			if w.IsLast(o.Origin) {
				f.entry(o, w, 0)
			}
		}
		f.claim(o, to)
		l.partial = partialRange{}
	}
}

// reserve leaves room for the keys that o has written again behind seq. It reports whether a part
// of the range can be claimed with them.
func (f *frameBuilder) reserve(o *origin, seq uint64) bool {
	again, all := o.Rewritten(seq)
	if !all {
		return false
	}
	size := 0
	for _, w := range again {
		if w.IsLast(o.Origin) {
			size += entrySize(w.Key)
		}
	}
	if size > f.limit/16 { // each frame has them
		return false
	}
	f.reserved = size
	return true
}

// claim writes that the peer covers o up to to now, provided that it has got all frames of the
// range.
func (f *frameBuilder) claim(o *origin, to uint64) {
	p := f.l.of(o)
	r := wire.Range{NodeID: o.ID.Node, Incarnation: f.ref(o), From: p.known, To: to, Repair: p.is(asRepair)}
	if before := f.l.partial.frames; before > 0 {
		r.Parts = before + 1
		f.numbered = true
	}
	f.b = wire.AppendRange(f.b, r)
	p.known = to
}

// entry writes the record that stands for the key of w, which o wrote, unless the frame or the peer
// has it. If the record is that of w, it claims so many writes up to w. It reports whether it has
// claimed them.
func (f *frameBuilder) entry(o *origin, w store.Write, claims uint64) (claimed bool) {
	f.entries++
	rec, by := w.Key.Record, o
	if rec.Seq != w.Seq || !o.Wrote(w.Key) {
		f.b = wire.AppendStandin(f.b, wire.Standin{
			Key: rec.Key(), NodeID: o.ID.Node, Incarnation: f.ref(o), Seq: w.Seq, Keep: w.Key.ShutsOutOlderFor(f.w.now.Mono),
		})
		if by = f.w.trees.origin(rec.Node, rec.Incarnation); f.l.of(by).known >= rec.Seq {
			return false
		}
		claims = 0
	}
	if f.keys[rec.Key()] {
		return false
	}
	if by != o || w.Seq > o.Covered { // it may be met again
		if f.keys == nil {
			f.keys = map[string]bool{}
		}
		f.keys[rec.Key()] = true
	}
	f.info(rec, by, claims)
	return claims > 0
}
