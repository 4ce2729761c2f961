package infodb

import (
	"cmp"
	"context"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
)

// A rewrite replaces the segments that were live at its beginning. Other writes may come between its steps.
type rewrite struct {
	*compaction
	all       map[string]*core.Record // the records at the beginning
	survey    *survey                 // nil once the compaction has its plan
	attempted uint64                  // the number of this run's last Put before the beginning

	// newer has the keys that have been stored since the beginning. A step has seen those segments, so its older record would win
	// against theirs. It stores the record in newer instead, and omits the key if that is nil.
	newer map[string]*core.Record

	wasPaused bool // whether Append has been called since the beginning
	debt      int  // the bytes of those appends that no step has made up for; see DB.IsRewriteBehind
}

// Rewrite replaces all segments that the DB has seen with the records in all. It fails unless CanRewrite is true.
//
// It replaces the segments in steps, oldest first. Each step is complete in itself, and stores about as much as it replaces. So an
// interrupted rewrite leaves nothing to clean up, and a full store needs room for only one step.
func (db *DB) Rewrite(ctx context.Context, note Note, all map[string]*core.Record) error {
	err := db.BeginRewrite(note, all)
	for err == nil && db.IsRewriting() {
		err = db.StepRewrite(ctx, note)
	}
	return err
}

// BeginRewrite is like Rewrite, but does no I/O, and leaves the steps to StepRewrite. If MayPauseRewrite is true, the caller may call
// Refresh, Append and Tidy between the steps. The DB keeps all, and does not modify it.
//
// The rewrite ends early if a write fails, the store has had a loss, or another compaction begins.
func (db *DB) BeginRewrite(note Note, all map[string]*core.Record) error {
	c, err := db.newCompaction(note)
	if err != nil {
		return err
	}
	r := &rewrite{compaction: c, all: all, attempted: db.last.n, newer: make(map[string]*core.Record)}
	if size, fits := sizeWithin(all, c.limit); fits {
		c.parts = []part{{segments: union(db.seen), recs: sortedByKey(all), size: size}}
	} else {
		r.survey = db.newSurvey(all)
	}
	db.rewrite = r
	return nil
}

// MayPauseRewrite reports whether other writes may come between the steps of a rewrite of all. They may not if a single step suffices, if
// the store needs a repair or may be full, or if the rewrite is overdue.
func (db *DB) MayPauseRewrite(note Note, all map[string]*core.Record) bool {
	_, fits := sizeWithin(all, db.chunkSize)
	return !fits && db.CanRewrite() && !db.isRecovering && !db.MayBeFull(note) && !db.IsRewriteOverdue()
}

// InheritsRewrite reports whether an earlier run has left the store at over twice the size of its records, and no rewrite has ended since.
func (db *DB) InheritsRewrite() bool { return db.inheritsRewrite.Load() }

// IsRewriteOverdue reports whether several runs have ended without completing the rewrite that their number has made due. If rewrites
// were still paused, a program that exits as soon as its write is confirmed would never compact its store.
func (db *DB) IsRewriteOverdue() bool { return len(db.seen) > db.maxRuns+db.tailRuns }

// IsRewriting reports whether a rewrite has steps left.
func (db *DB) IsRewriting() bool { return db.rewrite != nil }

// IsRewriteBehind reports whether the rewrite has made fewer than two steps for each ChunkSize bytes that have been appended meanwhile.
// The next step must then precede the next append, or a busy store could grow faster than it is compacted.
func (db *DB) IsRewriteBehind() bool { return db.IsRewriting() && db.rewrite.debt > 0 }

// CancelRewrite ends the rewrite in progress, if there is one. Its steps so far stay valid.
func (db *DB) CancelRewrite() { db.rewrite = nil }

// StepRewrite reads or stores about one segment. IsRewriting must be true. Note.IsReady applies only to the last step.
func (db *DB) StepRewrite(ctx context.Context, note Note) error {
	r := db.rewrite
	r.note, r.step.Note, r.debt = note, note, max(r.debt-db.chunkSize/2, 0)
	isDone, err := false, db.problem
	switch {
	case err != nil:
	case r.survey == nil:
		isDone, err = r.storeStep(ctx)
		if isDone || err != nil {
			r.end(ctx, err)
		}
	case len(r.survey.unread) > 0:
		err = db.surveyNext(ctx, r.survey)
	default:
		r.plan, err = db.plan(ctx, r.survey, true)
		r.survey = nil
	}
	if isDone || err != nil {
		db.rewrite = nil
	}
	return err
}

// storeStep stores the next parts that fit into one step, and reports whether those were the last.
func (r *rewrite) storeStep(ctx context.Context) (isDone bool, _ error) {
	db := r.db
	for len(r.parts) > 0 {
		p := &r.parts[0]
		p.recs = r.update(p.recs)
		if p.size = sizeOf(p.recs); r.isStepFull(*p) {
			return false, r.flush(ctx)
		}
		r.include(*p)
		r.parts = r.parts[1:]
	}
	rest := r.update(r.rest)
	if len(rest) > 0 && db.MayBeFull(r.note) {
		// The new keys must not take the room of the spare, or the store could never be compacted again. Lost keys are
		// mixed with them here, so only Patch gives those that room.
		if err := r.flush(ctx); err != nil {
			return false, err
		}
		if !r.note.IsFinal {
			db.restoreSpare(ctx)
		}
		r.step.isCompaction = false
	}

	// Only now that all records are stored is it safe to replace the segments whose contents the DB has not looked at.
	w := r.step
	w.recs, w.isStep, w.endsRecovery = append(w.recs, rest...), false, true
	w.replaces = union(w.replaces, db.former)
	w.replaces.addSpan(db.last.run, span{1, r.attempted}) // includes the failed calls of Put, which may yet take effect
	if err := db.write(ctx, w); err != nil {
		return false, err
	}
	db.unrepaired, db.former = nil, nil
	db.inheritsRewrite.Store(false)
	clear(db.failed)
	return true, nil
}

// update applies r.newer to recs, which it modifies in place.
func (r *rewrite) update(recs []*core.Record) []*core.Record {
	if len(r.newer) == 0 {
		return recs
	}
	for i, rec := range recs {
		if newer, ok := r.newer[rec.Key()]; ok {
			recs[i] = newer
		}
	}
	return slices.DeleteFunc(recs, func(rec *core.Record) bool { return rec == nil })
}

// noteAppended records that this run has appended recs. r may be nil.
func (r *rewrite) noteAppended(recs []*core.Record) {
	if r == nil {
		return
	}
	for _, rec := range recs {
		r.newer[rec.Key()] = nil
	}
	r.debt += sizeOf(recs)
}

// noteFound records that another process has stored recs. r may be nil.
//
// A record that wins is stored again. Omitting its key would not do, because a rewrite of the other process may omit it too.
func (r *rewrite) noteFound(recs []*core.Record) {
	if r == nil {
		return
	}
	for _, rec := range recs {
		newer, isChanged := r.newer[rec.Key()]
		switch planned := cmp.Or(newer, r.all[rec.Key()]); {
		case planned == nil, isChanged && newer == nil:
			r.newer[rec.Key()] = nil
		case core.Wins(rec, planned):
			r.newer[rec.Key()] = rec
		}
	}
}
