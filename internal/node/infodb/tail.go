package infodb

import (
	"maps"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
)

// A tail is a set of small live segments that an append will replace. It keeps their records, so that merging them takes no read.
// The zero value is empty.
type tail struct {
	ids  []id
	size int // of the segments, in bytes

	// recs has the records of the segments that no other stored record supersedes. A merge has seen all live segments, so it
	// would make any other record win.
	recs map[string]*core.Record
}

func (t *tail) add(x id, size int, recs []*core.Record) {
	if t.recs == nil {
		t.recs = make(map[string]*core.Record, len(recs))
	}
	for _, rec := range recs {
		t.recs[rec.Key()] = rec
	}
	t.ids, t.size = append(t.ids, x), t.size+size
}

// supersede removes the keys of recs, which this run has just stored.
func (t *tail) supersede(recs []*core.Record) {
	for i := 0; i < len(recs) && len(t.recs) > 0; i++ {
		delete(t.recs, recs[i].Key())
	}
}

// dropIfShared gives the tail up to the next rewrite if it has a key of recs, which another process has stored. A merge could otherwise
// override that record. Omitting the key would not do, because the other process may omit it too.
func (t *tail) dropIfShared(recs []*core.Record) {
	if slices.ContainsFunc(recs, func(rec *core.Record) bool { return t.recs[rec.Key()] != nil }) {
		*t = tail{}
	}
}

func (t *tail) dropIfReplaced(live map[id]*liveSegment) {
	if slices.ContainsFunc(t.ids, func(x id) bool { return live[x] == nil }) {
		*t = tail{}
	}
}

func (t *tail) segments() set {
	s := make(set)
	for _, x := range t.ids {
		s.add(x)
	}
	return s
}

// with returns the records of the tail and recs, which are later, sorted by key.
func (t *tail) with(recs []*core.Record) []*core.Record {
	all := maps.Clone(t.recs)
	for _, rec := range recs {
		all[rec.Key()] = rec
	}
	return sortedByKey(all)
}

// isTailFull reports whether the tail must be merged instead of growing by a segment of the given size in bytes.
func (db *DB) isTailFull(size int) bool {
	t := &db.tail
	return len(t.ids) >= db.tailSegments || len(t.ids) > 0 && t.size+size > db.tailSize ||
		len(db.seen) > db.tailRuns && len(t.segments()) > db.tailRuns
}

// inheritTail makes the small segments of earlier runs the tail, so that many short runs leave few segments without any rewrite.
// recs are the records that Load has found, and from describes their chunks.
func (db *DB) inheritTail(recs []*core.Record, from []*chunkTimes) {
	isInTail := make(map[id]bool)
	for _, s := range slices.Backward(oldestFirst(db.live)) {
		if s.at.run != oldRun && s.size <= db.tailSize/4 && db.tail.size+s.size <= db.tailSize {
			db.tail.add(s.at.id, s.size, nil)
			isInTail[s.at.id] = true
		}
	}
	var chunk *chunkTimes
	var isWanted bool
	for i, rec := range recs {
		if from[i] != chunk {
			chunk, isWanted = from[i], isInTail[from[i].segment.id]
		}
		if isWanted {
			db.tail.recs[rec.Key()] = rec
		}
	}
}
