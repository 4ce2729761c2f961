package infodb

import (
	"context"
	"maps"
	"slices"
	"time"
)

const (
	// garbageDelay is how long a replaced segment stays after a List has shown its replacement. An asynchronous replica may
	// apply a Delete and miss the Put that preceded it.
	garbageDelay = time.Minute

	// callsPerSegment is the number of calls that Tidy may make for each stored segment, even if a caller is waiting. A segment needs
	// at most one Get and one Delete, so a busy node catches up.
	callsPerSegment = 4

	// maxStartDeletes limits the calls of Delete that a start waits for.
	maxStartDeletes = 256
)

// collector is the state of a DB that concerns the deletion of segments.
type collector struct {
	garbage       []garbage   // the replaced segments that the last List has returned, in the order of their deletion
	hasNewGarbage bool        // whether segments have been replaced since
	unverified    map[id]bool // the live segments that this run has stored, and must read back before it deletes any

	isIntact bool  // whether the last List has returned every live segment, and no check has failed since
	listedAt int64 // the monotonic time of that List

	quota       int   // the calls that the next Tidy may make in any case
	pausedUntil int64 // the monotonic time before which Tidy does nothing, because it has failed

	room
}

// garbage is a replaced segment. Its times are monotonic.
type garbage struct {
	id
	replacedAt int64   // when a List first showed its replacement
	dueAt      int64   // when it may be deleted
	cohort     *cohort // nil unless an earlier run has left it
}

// A cohort is a set of replaced segments, with the time at which a start has listed them and their replacements. Headers pass it on to
// later runs. Otherwise, a node whose runs are shorter than garbageDelay would never delete anything.
type cohort struct {
	Wall     int64 `json:"wall"`
	RunTime  int64 `json:"runTime"`          // see chunkMeta; it advances even if each run begins at the same wall time
	Starts   int   `json:"starts,omitempty"` // the number of later runs that have passed it on
	Segments set   `json:"segments"`
}

// waiting returns the header.Waiting of the next segment.
func (db *DB) waiting() *cohort {
	if len(db.garbage) == 0 {
		return nil
	}
	return db.garbage[0].cohort
}

// discountRunTime keeps a jump of the run time from counting as a wait. Another process may have run for that long before the cohorts began.
func (db *DB) discountRunTime(jump int64) {
	var last *cohort
	for i := 0; jump > 0 && i < len(db.garbage) && db.garbage[i].cohort != nil; i++ {
		if c := db.garbage[i].cohort; c != last {
			c.RunTime, last = c.RunTime+jump, c
		}
	}
}

// noteListing updates what the DB knows from the keys alone.
func (db *DB) noteListing(l listing) {
	db.noteSpares(l.others)
	for _, key := range [...]string{indexKey, indexCopy} {
		if !slices.Contains(l.others, key) && !slices.Contains(db.unclosed, key) {
			db.unclosed = append(db.unclosed, key)
			slices.Sort(db.unclosed) // the index must not wait for its copy
		}
	}
	maps.DeleteFunc(db.unreadable, func(x id, _ bool) bool { return !l.segments[x] || db.replaced.has(x) })

	db.isIntact, db.listedAt = true, l.at
	for x := range db.live {
		db.isIntact = db.isIntact && l.segments[x]
	}
	if !db.isIntact {
		return
	}

	db.garbage = slices.DeleteFunc(db.garbage, func(g garbage) bool { return !l.segments[g.id] })
	for _, g := range db.garbage {
		l.segments[g.id] = false
	}
	var added []garbage
	runs := map[string]bool{db.last.run: true, oldRun: true}
	for x, isNew := range l.segments {
		runs[x.run] = true
		if isNew && db.replaced.has(x) {
			added = append(added, garbage{id: x, replacedAt: l.at, dueAt: l.at + int64(garbageDelay)})
		}
	}
	slices.SortFunc(added, func(a, b garbage) int { return a.compare(b.id) })
	db.garbage, db.hasNewGarbage = append(db.garbage, added...), false
	db.replaced.trim(db.formerRuns, runs)
}

// inheritGarbage continues the wait for the garbage that Load has found. frontier is as in scan.
func (db *DB) inheritGarbage(ctx context.Context, frontier []*segment) {
	now := db.clock()
	earlier, fresh := &cohort{}, &cohort{Wall: now.Wall, RunTime: db.meta.runTime, Segments: make(set)}
	if len(frontier) > 0 && frontier[0].Waiting != nil {
		earlier = frontier[0].Waiting
		earlier.RunTime += db.meta.runTime - frontier[0].runTime // see discountRunTime
	}
	// The wall clock of the earlier start may be a minute behind, and earlyDelay must remain even then.
	waited := min(max(now.Wall-earlier.Wall-int64(earlyDelay), db.meta.runTime-earlier.RunTime, 0), int64(garbageDelay))
	runs := make(map[string]bool)
	for _, g := range db.garbage {
		runs[g.run] = true
	}
	// If the garbage of many runs has piled up, they end before they get to it. Otherwise there is no need to rely on the clocks of others.
	// Many starts must also have happened since, so that a wrong clock alone deletes nothing early.
	earlier.Starts++
	isPiledUp := len(runs) > 2*db.tailRuns && earlier.Starts >= db.tailRuns
	if !isPiledUp {
		waited = min(waited, int64(garbageDelay-earlyDelay))
	}
	var first, second []garbage
	for _, g := range db.garbage {
		if earlier.Segments.has(g.id) {
			g.cohort, g.dueAt = earlier, g.dueAt-waited
			first = append(first, g)
		} else {
			g.cohort = fresh
			fresh.Segments.add(g.id)
			second = append(second, g)
		}
	}
	db.garbage = append(first, second...)

	if isPiledUp { // a start normally leaves the garbage to Tidy
		db.quota = maxStartDeletes
		_ = db.collect(ctx, func() bool { return false }) // Tidy tries again
	}
}

// Tidy deletes the replaced segments that have waited for garbageDelay, and keeps the spare. It makes a few calls for each segment
// that has been stored since its last call, and more for as long as hasTime returns true. After a failure, it pauses for a minute.
func (db *DB) Tidy(ctx context.Context, hasTime func() bool) {
	if db.clock().Mono >= db.pausedUntil && db.problem == nil {
		if db.wantsSpare(db.sizeAtCheck) { // the write that makes the store grow does not wait for that
			db.keepSpare(ctx)
		}
		if !db.collect(ctx, hasTime) {
			db.pausedUntil = db.clock().Mono + int64(garbageDelay)
		}
	}
	db.quota = 0
}

// TidyAt returns the monotonic time at which a Refresh and a Tidy have something to do, if there is one.
func (db *DB) TidyAt() (_ int64, ok bool) {
	switch {
	case db.problem != nil:
		return 0, false
	case db.HasDoubts():
		return 0, true
	case db.hasNewGarbage, db.wantsSpare(db.Size()), len(db.garbage) > 0 && len(db.unverified) > 0:
		return db.pausedUntil, true
	case len(db.garbage) > 0:
		return max(db.garbage[0].dueAt, db.pausedUntil), true
	}
	return 0, false
}

// collect deletes the garbage that is due, and reports whether all calls have succeeded. The arguments are those of Tidy.
func (db *DB) collect(ctx context.Context, hasTime func() bool) (ok bool) {
	mayCall := func() bool {
		db.quota--
		return db.quota >= 0 || hasTime()
	}
	if len(db.garbage) == 0 || !db.isIntact {
		return db.isIntact
	}
	if isDone, err := db.readBack(ctx, mayCall); !isDone {
		return err == nil
	}
	for len(db.garbage) > 0 && db.garbage[0].dueAt <= db.clock().Mono && mayCall() {
		if db.since(db.listedAt) > 5*listInterval && !db.relist(ctx) {
			return false
		}
		if len(db.garbage) > 0 && db.garbage[0].dueAt <= db.clock().Mono && !db.deleteFirst(ctx) {
			return false
		}
	}
	return true
}

// readBack must precede a deletion. A store that truncates large values would otherwise lose all entries in a compaction.
func (db *DB) readBack(ctx context.Context, mayCall func() bool) (isDone bool, _ error) {
	for _, x := range sortedIDs(db.unverified) {
		if !mayCall() {
			return false, nil
		}
		if err := db.verify(ctx, x); err != nil {
			return false, err
		}
	}
	return !db.HasDoubts(), nil
}

// relist reports whether a new List shows all live segments. Unlike Refresh, it leaves the segments of others unread.
func (db *DB) relist(ctx context.Context) bool {
	l, err := db.list(ctx)
	if db.isIntact = false; err == nil {
		db.noteListing(l)
	}
	if !db.isIntact {
		db.witness = id{}
	}
	return db.isIntact
}

// deleteFirst deletes the oldest garbage. It is the only place that deletes a segment.
func (db *DB) deleteFirst(ctx context.Context) (ok bool) {
	if db.store.Delete(ctx, db.garbage[0].key()) != nil {
		return false
	}
	db.garbage = db.garbage[1:]
	return true
}
