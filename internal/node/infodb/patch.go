package infodb

import (
	"context"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
)

// repairParts is the number of segments into which a repair divides the room of the spare. If the spare does not fit afterward, a compaction
// can begin with those small segments once some of their keys have been deleted.
const repairParts = 16

// Patch stands in for a Rewrite that must wait, or that keeps failing, as in a store that is too full for one step. It appends the records
// that the function lacking returns, which gets those that the store has. The changes among them are those that the store has never had.
//
// After a loss, the lost records may take the room of the spare, because confirmed entries matter more than later writes. In a large
// store, the changes may not, and the lost records take only so much of it that one of their segments would fit again. A damaged segment
// frees that much when it is replaced. The other records go first, so the spare is never given up for a repair that then does not fit.
func (db *DB) Patch(ctx context.Context, note Note, lacking func(intact []*core.Record) (lost, changes []*core.Record)) error {
	db.rewrite = nil
	if db.problem != nil {
		return db.problem
	}
	intact, err := db.readLive(ctx, nil)
	if err != nil {
		return err
	}
	lost, changes := lacking(intact)
	if !db.isRecovering || !db.needsWholeSpare() {
		return db.endPatch(ctx, &write{Note: note, recs: slices.Concat(lost, changes)})
	}

	room := db.chunkSize
	if len(db.unreadable) == 0 {
		room -= 3 * db.chunkSize / (2 * repairParts)
	}
	last := len(lost) // the index of the first record that may take the room of the spare
	for size := 0; last > 0; last-- {
		if size += lost[last-1].Size(); size > room && last < len(lost) {
			break
		}
	}
	if last > 0 {
		if err := db.write(ctx, &write{Note: note, recs: lost[:last], isStep: true}); err != nil {
			return err
		}
	}
	if err := db.endPatch(ctx, &write{Note: note, recs: lost[last:], isStep: len(changes) > 0}); err != nil || len(changes) == 0 {
		return err
	}
	return db.Append(ctx, note, changes)
}

// endPatch performs w, after which the store again has all that it has lost.
func (db *DB) endPatch(ctx context.Context, w *write) error {
	isDisputed := false // whether a header may say that a live segment is replaced
	for x := range db.live {
		isDisputed = isDisputed || db.disputed.has(x)
	}
	w.endsRecovery, w.isRepair = !isDisputed, db.isRecovering
	if !isDisputed {
		w.replaces = make(set)
		for x := range db.unreadable {
			if db.former.has(x) && db.CanRewrite() {
				w.replaces.add(x)
			}
		}
		w.replaces.addAll(db.disputed)
	}
	if err := db.write(ctx, w); err != nil {
		return err
	}
	db.unrepaired = nil
	// The patch relies on the failed segments that have appeared, and the tail may have earlier records of their keys.
	clear(db.failed)
	db.tail = tail{}
	return nil
}
