package infodb

import "context"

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

// newCompaction returns a compaction without a plan. It ends a rewrite that is in progress.
func (db *DB) newCompaction(note Note) (*compaction, error) {
	db.rewrite = nil
	if db.problem != nil {
		return nil, db.problem
	}
	if !db.CanRewrite() {
		return nil, errUnsettled
	}
	c := &compaction{db: db, note: note, mayBeFull: db.MayBeFull(note), hadSpare: len(db.spares) > 0, limit: db.chunkSize}
	if c.mayBeFull {
		c.limit = min(c.limit, db.Size()/(2*spareShare))
	}
	c.beginStep()
	c.isTight = c.mayBeFull && !c.hadSpare
	return c, nil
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
