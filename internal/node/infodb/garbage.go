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

	// earlyDelay stands in for garbageDelay while Put keeps failing. A replica may be ten seconds behind.
	earlyDelay = 12 * time.Second

	// upkeepPause is how long the DB refrains from deleting garbage, or from storing the spare, after that has failed.
	upkeepPause = time.Minute

	// maxPause is the most that the time between two runs counts toward garbageDelay. Only wall clocks can measure that time, so a wrong
	// clock gains no more than this for each start.
	maxPause = 2 * time.Second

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
	listedAt int64 // the monotonic time at which the last List that did so returned
	provenAt int64 // and at which it began

	quota       int   // the calls that the next Tidy may make in any case
	pausedUntil int64 // the monotonic time before which Tidy does nothing, because it has failed

	room
}

// garbage is a replaced segment. Its times are monotonic.
type garbage struct {
	id
	replacedAt int64   // when a List of this run first showed its replacement
	dueAt      int64   // garbageDelay later, less the time for which earlier runs have waited
	cohort     *cohort // nil unless an earlier run has left it
}

// A cohort is a set of replaced segments that a start has found. Headers pass it on to later runs, each of which adds its own wait.
// Otherwise, a node whose runs are shorter than garbageDelay would never delete anything.
type cohort struct {
	Waited   time.Duration `json:"waited"` // for how long calls of List have shown their replacements
	Segments set           `json:"segments"`
}

// forReplica returns how long the DB waits where a replica could be behind by up to d.
func (db *DB) forReplica(d time.Duration) time.Duration {
	if db.isLocal {
		return 0
	}
	return d
}

// waiting returns the header.Waiting of the next segment.
func (db *DB) waiting() *cohort {
	if db.isLocal || len(db.garbage) == 0 || db.garbage[0].cohort == nil {
		return nil
	}
	g := db.garbage[0]
	return &cohort{Waited: max(garbageDelay-time.Duration(g.dueAt-db.provenAt), 0), Segments: g.cohort.Segments}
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

	db.isIntact = true
	for x := range db.live {
		db.isIntact = db.isIntact && l.segments[x]
	}
	if !db.isIntact {
		return
	}

	db.listedAt, db.provenAt = l.at, l.began
	db.garbage = slices.DeleteFunc(db.garbage, func(g garbage) bool { return !l.segments[g.id] })
	for _, g := range db.garbage {
		l.segments[g.id] = false
	}
	var added []garbage
	runs := map[string]bool{db.last.run: true, oldRun: true}
	for x, isNew := range l.segments {
		runs[x.run] = true
		if isNew && db.replaced.has(x) {
			added = append(added, garbage{id: x, replacedAt: l.at, dueAt: l.at + int64(db.forReplica(garbageDelay))})
		}
	}
	slices.SortFunc(added, func(a, b garbage) int { return a.compare(b.id) })
	db.garbage, db.hasNewGarbage = append(db.garbage, added...), false
	db.replaced.trim(db.formerRuns, runs)
}

// inheritGarbage continues the wait for the garbage that Load has found. frontier is as in scan.
func (db *DB) inheritGarbage(ctx context.Context, frontier []*segment) {
	now := db.clock.Now()
	earlier, fresh, dueAt := &cohort{}, &cohort{Segments: make(set)}, int64(0)
	if len(frontier) > 0 && frontier[0].Waiting != nil {
		earlier = frontier[0].Waiting
		pause := min(max(time.Duration(now.Wall-frontier[0].writtenAt), 0), maxPause)
		dueAt = now.Mono + int64(garbageDelay-min(earlier.Waited, 2*garbageDelay)-pause)
	}
	runs := make(map[string]bool)
	var first, second []garbage
	for _, g := range db.garbage {
		runs[g.run] = true
		if earlier.Segments.has(g.id) {
			g.cohort, g.dueAt = earlier, min(g.dueAt, dueAt)
			first = append(first, g)
		} else {
			g.cohort = fresh
			fresh.Segments.add(g.id)
			second = append(second, g)
		}
	}
	db.garbage = append(first, second...)

	if len(runs) > 2*db.tailRuns { // a start normally leaves the garbage to Tidy, but these runs end before they get to it
		db.quota = maxStartDeletes
		_ = db.collect(ctx, func() bool { return false }) // Tidy tries again
	}
}

// Tidy deletes the replaced segments that are due, and keeps the spare. It makes a few calls for each segment
// that has been stored since its last call, and more for as long as hasTime returns true. After a failure, it pauses for a minute.
func (db *DB) Tidy(ctx context.Context, hasTime func() bool) {
	if db.clock.Now().Mono >= db.pausedUntil && db.problem == nil {
		if db.wantsSpare(db.sizeAtCheck) { // the write that makes the store grow does not wait for that
			db.keepSpare(ctx)
		}
		if !db.collect(ctx, hasTime) {
			db.pausedUntil = db.clock.Now().Mono + int64(upkeepPause)
		}
	}
	db.quota = 0
	if db.hasLoaded && db.since(db.loadedAt) > upkeepPause { // this is no short run
		db.hasLoaded = false
		for _, s := range db.live {
			s.loaded = nil
		}
	}
}

// TidyAtStop is like Tidy, but makes no call once hasTime returns false, and leaves the spare as it is.
func (db *DB) TidyAtStop(ctx context.Context, hasTime func() bool) {
	db.quota = 0
	if db.problem == nil {
		_ = db.collect(ctx, hasTime) // a later run tries again
	}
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
	if db.isLocal && db.hasNewGarbage && db.isIntact && mayCall() && !db.relist(ctx) {
		return false
	}
	if len(db.garbage) == 0 || !db.isIntact {
		return db.isIntact
	}
	if isDone, err := db.readBack(ctx, mayCall); !isDone {
		return err == nil
	}
	for db.mayDelete(garbageDelay) && mayCall() {
		if db.since(db.listedAt) > 5*listInterval && !db.relist(ctx) {
			return false
		}
		if db.mayDelete(garbageDelay) && !db.deleteFirst(ctx) {
			return false
		}
	}
	return true
}

// mayDelete reports whether the oldest garbage is due, or has waited for delay in this run. The wait counts only up to the beginning of a
// List that has shown all live segments. A failover before that List is noticed, and a replica that takes over later has the replacement.
func (db *DB) mayDelete(delay time.Duration) bool {
	if len(db.garbage) == 0 || !db.isIntact {
		return false
	}
	return db.isLocal || db.provenAt >= min(db.garbage[0].dueAt, db.garbage[0].replacedAt+int64(delay))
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

// deleteFirst deletes the oldest garbage, for which mayDelete must be true. It is the only place that deletes a segment.
func (db *DB) deleteFirst(ctx context.Context) (ok bool) {
	if db.store.Delete(ctx, db.garbage[0].key()) != nil {
		return false
	}
	db.garbage = db.garbage[1:]
	return true
}
