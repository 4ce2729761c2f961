package infodb

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
)

// compactTime is how long Compact goes on making room for later writes.
const compactTime = 2 * earlyDelay

// Compact is like Append, for a store that may be full of obsolete records. It first replaces enough segments to make room for recs. all
// is as for Rewrite.
//
// In a full store, each few steps must wait for their garbage, so a whole rewrite could take hours. Compact begins with the segments
// that free the most room instead, and leaves the others as they are. It can drop no key that way. If it fails, and the keys that the node
// no longer has take much room, it performs a Rewrite after all.
func (db *DB) Compact(ctx context.Context, note Note, all map[string]*core.Record, recs []*core.Record) error {
	if db.unrepaired != nil {
		return db.unrepaired
	}
	began := db.clock.Now().Mono
	all = including(all, recs)
	c, err := db.newCompaction(note)
	if err != nil {
		return err
	}
	if c.plan, err = db.plan(ctx, db.newSurvey(all), false); err != nil {
		return err
	}
	pc := &partialCompaction{compaction: c, pending: make(map[string]*core.Record, len(recs)), isStored: make(map[*core.Record]bool)}
	for _, rec := range recs {
		pc.pending[rec.Key()] = rec
	}
	pc.needed, pc.left = sizeOf(recs), sizeOf(recs)
	pc.chooseParts()
	for {
		if err := pc.storeStep(ctx); err != nil {
			c.end(ctx, err)
			return err
		}
		// Only an attempt shows how much room the store had before. One of several segments would leave those that have fitted.
		isSmall, isDone := pc.left <= db.chunkSize/2, len(pc.candidates) == 0
		if !isDone && (pc.needed > 0 && !isSmall || !note.IsFinal && db.since(began) < compactTime) {
			continue
		}
		c.end(ctx, nil)
		err := db.Append(ctx, note, sortedByKey(pc.pending))
		switch {
		case !mayRepeat(ctx, err), !isDone && !isSmall:
			return err
		case isDone && minGainShare*c.carried > db.Size():
			return db.Rewrite(ctx, note, all)
		case isDone:
			return err
		}
	}
}

// including returns all, with those of recs for which it has no later record. The node may have dropped a tombstone that it has yet to store.
func including(all map[string]*core.Record, recs []*core.Record) map[string]*core.Record {
	isCopy := false
	for _, rec := range recs {
		if other := all[rec.Key()]; other == nil || other != rec && core.Wins(rec, other) {
			if !isCopy {
				all, isCopy = maps.Collect(maps.All(all)), true
			}
			all[rec.Key()] = rec
		}
	}
	return all
}

// minGainShare is the inverse of the share of its size that a compaction of a segment must free.
const minGainShare = 256

// A partialCompaction is the state of a call of Compact. Its sizes are in bytes.
type partialCompaction struct {
	*compaction
	candidates []candidate // the parts that it has yet to store, the best first
	isStored   map[*core.Record]bool
	unproven   int // the growth since the last proof of room

	pending map[string]*core.Record // the changes that no step has stored
	left    int                     // their size
	needed  int                     // the size of all changes, less the gain of the steps
}

// A candidate is a part that frees room.
type candidate struct {
	part
	index  int     // in the plan
	stored int     // the bytes that its step stores
	growth int     // the bytes by which its pending records make it larger
	share  float64 // the ratio of the bytes that it stores to those that it replaces
	gain   int     // the bytes that it frees, plus those that its pending records would need in any case
}

// These values of candidate.share put a part before all that have been rated.
const (
	orderedShare  = -2 // the part must precede others
	cautiousShare = -1 // the part frees room in a store without a spare; the smallest such part goes first, in a step of its own
)

// lacksSpare reports whether the store may be too full for any but the smallest steps.
func (pc *partialCompaction) lacksSpare() bool {
	return pc.mayBeFull && !pc.hadSpare && pc.db.needsWholeSpare()
}

// chooseParts sets pc.candidates.
func (pc *partialCompaction) chooseParts() {
	first := 0 // the parts before this one go first, in their own order
	for i, p := range pc.parts {
		if p.isOrdered {
			first = i
		}
	}
	pc.candidates = nil
	for i, p := range pc.parts {
		if p.segments == nil { // it has been stored
			continue
		}
		c, isUseful := pc.rate(p)
		c.index = i
		switch {
		case i < first:
			c.share, c.stored, isUseful = orderedShare, 0, true
		case pc.lacksSpare() && c.growth <= 0 && minGainShare*c.gain >= c.stored+c.gain:
			c.share = cautiousShare
		default:
			c.stored = 0 // the plan's order decides between equal shares
		}
		if isUseful {
			pc.candidates = append(pc.candidates, c)
		}
	}
	slices.SortStableFunc(pc.candidates, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.share, b.share), cmp.Compare(a.stored, b.stored))
	})
}

// rate also reports whether the unchanged records of p fit into the room of the spare, and p either frees room or is small enough to be worth merging.
func (pc *partialCompaction) rate(p part) (_ candidate, isUseful bool) {
	stored := 0
	for x := range p.segments.all() {
		if s := pc.db.live[x]; s != nil {
			stored += s.size
		}
	}
	weigh := func(recs []*core.Record) (all, unchanged int) {
		for _, rec := range recs {
			if w := weight(rec.Key(), rec.Value()); !pc.isStored[rec] {
				if all += w; pc.pending[rec.Key()] == nil {
					unchanged += w
				}
			}
		}
		return all, unchanged
	}
	own, ownUnchanged := weigh(p.recs)
	shared, sharedUnchanged := weigh(p.shared) // storing one of these makes it obsolete in another part too
	total := float64(max(p.weight, 1))
	c := candidate{part: p, stored: own + shared, share: float64(own+shared/2) / total}
	c.gain = stored - int(float64(stored)*float64(ownUnchanged+sharedUnchanged/2)/total)
	limit := max(p.weight, pc.db.chunkSize) + pc.db.chunkSize/128
	if own+shared > limit { // pending records that have grown need that room in any case, so the part goes last
		c.share += 2
	}
	c.growth = own + shared - max(p.weight, ownUnchanged+sharedUnchanged)
	fits := ownUnchanged+sharedUnchanged <= limit
	return c, fits && (minGainShare*c.gain >= stored || stored < pc.db.tailSize/4)
}

// storeStep stores the best candidates that fit into one step, if any are left.
func (pc *partialCompaction) storeStep(ctx context.Context) error {
	hasShared := false
	pc.isTight = pc.isTight || len(pc.candidates) > 0 && pc.candidates[0].share < 0 && pc.lacksSpare()
	for len(pc.candidates) > 0 {
		c := pc.candidates[0]
		c.recs = slices.DeleteFunc(slices.Concat(c.recs, c.shared), func(rec *core.Record) bool { return pc.isStored[rec] })
		if c.size = sizeOf(c.recs); pc.isStepFull(c.part) {
			break
		}
		if pc.unproven += max(c.growth, 0); c.growth > 0 && pc.unproven > pc.db.chunkSize/128 && pc.db.needsWholeSpare() {
			if len(pc.step.replaces) > 0 {
				break
			}
			if err := pc.db.proveRoom(ctx, c.growth, pc.note.MayWait); err != nil {
				return err
			}
			pc.unproven = 0
		}
		hasShared = hasShared || len(c.shared) > 0 && c.size > 0
		for _, rec := range c.recs {
			pc.noteStored(rec)
		}
		pc.include(c.part)
		pc.candidates, pc.needed, pc.parts[c.index].segments = pc.candidates[1:], pc.needed-c.gain, nil
	}
	if hasShared {
		pc.chooseParts()
	}
	if len(pc.step.replaces) == 0 {
		return nil
	}
	return pc.flush(ctx)
}

// noteStored records that the current step has rec.
func (pc *partialCompaction) noteStored(rec *core.Record) {
	pc.isStored[rec] = true
	if change := pc.pending[rec.Key()]; change != nil {
		pc.left -= change.Size()
		delete(pc.pending, rec.Key())
	}
}
