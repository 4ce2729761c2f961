package infodb

import (
	"context"

	"github.com/grapevine-go/grapevine/internal/core"
)

// Rewrite replaces all segments that the DB has seen with the records in all. It fails unless CanRewrite is true.
//
// It replaces the segments in steps, oldest first. Each step is complete in itself, and stores about as much as it replaces. So an
// interrupted rewrite leaves nothing to clean up, and a full store needs room for only one step.
func (db *DB) Rewrite(ctx context.Context, note Note, all map[string]*core.Record) (err error) {
	c, err := db.beginCompaction(ctx, note, all, true)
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
		// The new keys must not take the room of the spare, or the store could never be compacted again. That holds for lost
		// keys too: they are mixed with unconfirmed ones, and may not fit even in that room.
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
	isTight   bool // whether the current step must be as small as possible, because it is the first, and no spare guarantees its room
	limit     int  // of the size of a step in bytes, unless it has a single part

	plan

	step *write // the parts that have yet to be stored
	size int    // of their records
}

// beginCompaction reads the store. See DB.plan for mayDrop.
func (db *DB) beginCompaction(ctx context.Context, note Note, all map[string]*core.Record, mayDrop bool) (c *compaction, err error) {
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
	c.isTight = c.mayBeFull && !c.hadSpare
	c.plan, err = db.plan(ctx, all, c.limit, mayDrop)
	return c, err
}

func (c *compaction) beginStep() {
	c.step, c.size = &write{Note: c.note, replaces: make(set), isCompaction: true, isStep: true, mayBeFull: c.mayBeFull}, 0
}

// isStepFull reports whether p must wait for the next step.
func (c *compaction) isStepFull(p part) bool {
	return len(c.step.replaces) > 0 && (c.size+p.size > c.limit || c.isTight && p.size > 0)
}

// include adds p to the current step.
func (c *compaction) include(p part) {
	c.step.recs, c.size = append(c.step.recs, p.recs...), c.size+p.size
	c.step.replaces.addAll(p.segments)
}

// flush stores the current step.
func (c *compaction) flush(ctx context.Context) error {
	defer c.beginStep()
	c.isTight = false
	return c.db.write(ctx, c.step)
}

// end stores the spare again, before appends take its room. err is the result of the compaction.
func (c *compaction) end(ctx context.Context, err error) {
	if db := c.db; (c.hadSpare || db.isFull()) && len(db.spares) == 0 && !c.note.IsFinal && (err == nil || mayRepeat(ctx, err)) {
		db.restoreSpare(ctx)
	}
}
