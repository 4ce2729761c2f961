package infodb

import (
	"cmp"
	"context"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
)

// compactTime is how long Compact goes on making room for later writes.
const compactTime = 2 * earlyDelay

// Compact is like Append, for a store that may be full of obsolete records. It first replaces enough segments to make room for recs. all
// is as for Rewrite.
//
// In a full store, each few steps must wait for their garbage, so a whole rewrite could take hours. Compact begins with the segments
// that free the most room instead, and leaves the others as they are.
func (db *DB) Compact(ctx context.Context, note Note, all map[string]*core.Record, recs []*core.Record) error {
	if db.unrepaired != nil {
		return db.unrepaired
	}
	began := db.clock.Now().Mono
	c, err := db.beginCompaction(ctx, note, all)
	if err != nil {
		return err
	}
	pending := make(map[string]*core.Record, len(recs))
	for _, rec := range recs {
		pending[rec.Key()] = rec
	}

	needed, left := sizeOf(recs), sizeOf(recs)
	for candidates := db.byGain(c.parts, pending); ; {
		for len(candidates) > 0 && !c.isStepFull(candidates[0].part) {
			p := candidates[0]
			c.include(p.part)
			candidates, needed = candidates[1:], needed-p.gain
			for _, rec := range p.recs {
				if old := pending[rec.Key()]; old != nil {
					left -= old.Size()
					delete(pending, rec.Key())
				}
			}
		}
		if len(c.step.replaces)+len(c.step.recs) > 0 {
			if err := c.flush(ctx); err != nil {
				c.end(ctx, err)
				return err
			}
		}
		// Only an attempt shows how much room the store had before. One of several segments would leave those that have fitted.
		isSmall := left <= db.chunkSize/2
		isWorthMore := len(candidates) > 0 && candidates[0].isWorthwhile && !note.IsFinal && db.since(began) < compactTime
		if len(candidates) > 0 && (isWorthMore || needed > 0 && !isSmall) {
			continue
		}
		c.end(ctx, nil)
		if err := db.Append(ctx, note, sortedByKey(pending)); len(candidates) == 0 || !isSmall || !mayRepeat(ctx, err) {
			return err
		}
	}
}

// A candidate is a part that Compact may store. Its sizes are in bytes.
type candidate struct {
	part
	stored       int  // the size of its segments
	kept         int  // the size of the segment that replaces them
	gain         int  // the room that it frees, plus what its pending records would take in any case
	isWorthwhile bool // whether it is independent, and small or partly obsolete
}

// byGain returns the worthwhile parts, the best first. The others follow in their own order, up to the last one that frees any room.
func (db *DB) byGain(parts []part, pending map[string]*core.Record) []candidate {
	var best, others []candidate
	useful := 0
	for _, p := range parts {
		c := db.rate(p, pending)
		if c.isWorthwhile {
			best = append(best, c)
		} else if others = append(others, c); 256*c.gain > c.stored {
			useful = len(others)
		}
	}
	slices.SortStableFunc(best, func(a, b candidate) int { return cmp.Compare(a.share(), b.share()) })
	return append(best, others[:useful]...)
}

func (db *DB) rate(p part, pending map[string]*core.Record) candidate {
	c := candidate{part: p}
	for x := range p.segments.all() {
		c.stored += db.live[x].size
	}
	scale, kept, unchanged := 1.0, 0, 0
	if p.weight > 0 {
		scale = float64(c.stored) / float64(p.weight)
	}
	for _, rec := range p.recs {
		w := weight(rec.Key(), rec.Value())
		if kept += w; pending[rec.Key()] == nil {
			unchanged += w
		}
	}
	c.kept, c.gain = int(scale*float64(kept)), c.stored-int(scale*float64(unchanged))
	c.isWorthwhile = !p.isDependent && (32*c.gain >= c.stored || c.stored < db.tailSize/4)
	return c
}

// share returns the ratio of the bytes that c stores to those that it replaces.
func (c candidate) share() float64 { return float64(c.kept) / float64(max(c.stored, 1)) }
