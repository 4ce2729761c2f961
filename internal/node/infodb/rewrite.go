package infodb

import (
	"context"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core"
)

// Rewrite replaces all segments that the DB has seen with the records in all. It fails unless CanRewrite is true.
//
// It replaces the segments in steps, oldest first. Each step is complete in itself, and stores about as much as it replaces. So an
// interrupted rewrite leaves nothing to clean up, and a full store needs room for only one step.
func (db *DB) Rewrite(ctx context.Context, note Note, all map[string]*core.Record) (err error) {
	c, err := db.beginCompaction(ctx, note, all)
	if err != nil {
		return err
	}
	defer func() { c.end(ctx, err) }()
	attempted := db.last.n
	for _, p := range c.parts {
		if c.isStepFull(p) {
			if err := c.flush(ctx); err != nil {
				return err
			}
		}
		c.include(p)
	}
	if len(c.rest) > 0 && len(c.parts) > 0 && db.MayBeFull(note) {
		// The new keys must not take the room of the spare, or the store could never be compacted again.
		if err := c.flush(ctx); err != nil {
			return err
		}
		if !note.IsFinal {
			db.restoreSpare(ctx)
		}
		c.step.isCompaction = false
	}

	// Only now that all records are stored is it safe to replace the segments whose contents the DB has not looked at.
	w := c.step
	w.recs, w.isStep, w.endsRecovery = append(w.recs, c.rest...), false, true
	w.replaces = union(w.replaces, db.former)
	w.replaces.addSpan(db.last.run, span{1, attempted}) // includes the failed calls of Put, which may yet take effect
	if err := db.write(ctx, w); err != nil {
		return err
	}
	db.unrepaired, db.former = nil, nil
	clear(db.failed)
	return nil
}

// A compaction stores parts in steps.
type compaction struct {
	db        *DB
	note      Note
	mayBeFull bool // the result of DB.MayBeFull at its beginning
	hadSpare  bool
	limit     int // of the size of a step in bytes, unless it has a single part

	parts []part         // the results of plan
	rest  []*core.Record // likewise

	step *write // the parts that have yet to be stored
	size int    // of their records
}

func (db *DB) beginCompaction(ctx context.Context, note Note, all map[string]*core.Record) (c *compaction, err error) {
	if db.problem != nil {
		return nil, db.problem
	}
	if !db.CanRewrite() {
		return nil, errUnsettled
	}
	c = &compaction{db: db, note: note, mayBeFull: db.MayBeFull(note), hadSpare: len(db.spares) > 0, limit: db.chunkSize}
	if c.mayBeFull {
		c.limit = min(c.limit, db.Size()/(2*spareShare))
	}
	c.beginStep()
	c.parts, c.rest, err = db.plan(ctx, all, c.limit)
	return c, err
}

func (c *compaction) beginStep() {
	c.step, c.size = &write{Note: c.note, replaces: make(set), isCompaction: true, isStep: true, mayBeFull: c.mayBeFull}, 0
}

// isStepFull reports whether p must wait for the next step.
func (c *compaction) isStepFull(p part) bool {
	return len(c.step.replaces) > 0 && c.size+p.size > c.limit
}

// include adds p to the current step.
func (c *compaction) include(p part) {
	c.step.recs, c.size = append(c.step.recs, p.recs...), c.size+p.size
	c.step.replaces.addAll(p.segments)
}

// flush stores the current step.
func (c *compaction) flush(ctx context.Context) error {
	defer c.beginStep()
	return c.db.write(ctx, c.step)
}

// end stores the spare again, before appends take its room. err is the result of the compaction.
func (c *compaction) end(ctx context.Context, err error) {
	if db := c.db; (c.hadSpare || db.isFull()) && len(db.spares) == 0 && !c.note.IsFinal && (err == nil || mayRepeat(ctx, err)) {
		db.restoreSpare(ctx)
	}
}

// A part is the smallest unit of a rewrite: some segments, and the records that must be stored in order to replace them.
type part struct {
	segments set
	recs     []*core.Record
	size     int // of recs, in bytes
	weight   int // of the records in the segments, or 0 if unknown

	// isDependent is false if the part may also be stored before the earlier ones. No earlier segment then holds one of its
	// keys, or has a value that its garbage-collected tombstone hides.
	isDependent bool
}

// plan divides a rewrite into parts, which must be stored in order. It also returns the records of all that are in no part, because the
// store does not have their keys. If all records fit into limit bytes, they form one part.
//
// A key goes with the last segment that has it, provided that each of its segments has seen the one before. Otherwise the record that
// wins may be in an earlier segment, so the key goes with that one. If the node no longer has the key, such concurrent segments form
// one part, because the first may hold the garbage-collected tombstone of a value in the second.
//
// No key goes with a later old chunk. That may be a failed write, which a late call of its writer can still delete or overwrite.
//
// The segments whose keys have all gone with later ones form the first part, which frees room without needing any. So do the
// superseded chunks, which would count again if they outlived the chunks before them.
func (db *DB) plan(ctx context.Context, all map[string]*core.Record, limit int) (parts []part, rest []*core.Record, _ error) {
	size := 0
	for _, rec := range all {
		if size += rec.Size(); size > limit {
			break
		}
	}
	if size <= limit {
		return []part{{segments: union(db.seen), recs: sortedByKey(all), size: size}}, nil, nil
	}

	type holder struct {
		index        int32 // of the segment that the key goes with
		isConcurrent bool
	}
	var (
		reader   = newKeyReader()
		segments []*segment
		kept     = make(map[*core.Record]holder, len(all))
		dropped  = make(map[string]holder)
		recs     = make([][]*core.Record, len(db.live)) // the records that have gone with each segment at some point
		counts   = make([]int, len(db.live))            // the number of records in each segment
		weights  = make([]int, len(db.live))            // of those records
		depends  = make([]bool, len(db.live))           // see part.isDependent
		joins    = make([]int, len(db.live))            // the last segment that must be in the same part as each
	)
	for i, live := range oldestFirst(db.live) {
		s, err := db.readSegment(ctx, live.at.id)
		segments = append(segments, s)
		move := func(h holder, isKnown bool) holder {
			if !isKnown || !h.isConcurrent && (int(h.index) == i || s.saw(segments[h.index])) {
				return holder{index: int32(i)}
			}
			return holder{h.index, true}
		}
		if err == nil {
			err = reader.eachKey(s, func(key string, weight int) {
				counts[i]++
				weights[i] += weight
				if rec := all[key]; rec != nil {
					h, isKnown := kept[rec]
					moved := move(h, isKnown)
					if isKnown && s.run == oldRun && int(h.index) != i {
						moved = holder{h.index, true}
					}
					if kept[rec] = moved; !isKnown || moved.index != h.index {
						recs[i] = append(recs[i], rec)
					}
					depends[i] = depends[i] || int(moved.index) != i
					return
				}
				h, isKnown := dropped[key]
				h, depends[i] = move(h, isKnown), depends[i] || isKnown
				dropped[strings.Clone(key)], joins[h.index] = h, i
			})
			s.chunk = nil
		}
		if db.noteRead(live.at.id, err); err != nil {
			return nil, nil, err
		}
	}

	parts = []part{{segments: make(set)}}
	var obsolete []int
	end := -1 // the last segment of the current part
	for i, s := range segments {
		held := slices.DeleteFunc(recs[i], func(rec *core.Record) bool { return int(kept[rec].index) != i })
		hidesChunks := i > 0 && s.id == id{oldRun, db.index.First} // the chunks before it would count again if they outlived it
		if isObsolete := len(recs[i])-len(held) == counts[i]; isObsolete && !hidesChunks {
			parts[0].segments.add(s.id)
			obsolete = append(obsolete, i)
			continue
		}
		if i > end {
			parts = append(parts, part{segments: make(set)})
		}
		end = max(end, i, joins[i])
		p := &parts[len(parts)-1]
		p.segments.add(s.id)
		p.recs, p.size = append(p.recs, held...), p.size+sizeOf(held)
		p.weight += weights[i]
		p.isDependent = p.isDependent || depends[i] || s.isOld()
	}
	// A step that replaces one empty segment with another frees nothing, and each failed rewrite would lengthen the headers.
	if len(obsolete) == 1 && counts[obsolete[0]] == 0 && !segments[obsolete[0]].isOld() && len(parts) > 1 {
		parts[1].segments.addAll(parts[0].segments)
		parts = parts[1:]
	}
	if len(kept) < len(all) {
		for _, rec := range all {
			if _, ok := kept[rec]; !ok {
				rest = append(rest, rec)
			}
		}
		slices.SortFunc(rest, compareKeys)
	}
	return parts, rest, nil
}
