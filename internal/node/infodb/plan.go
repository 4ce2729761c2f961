package infodb

import (
	"context"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A plan divides a compaction into parts.
type plan struct {
	parts   []part
	rest    []*core.Record // the records that are in no part, because the store does not have their keys
	carried int            // the size in bytes of the records that the parts keep although the node no longer has their keys
}

// A part is the smallest unit of a compaction: some segments, and the records that must be stored in order to replace them.
type part struct {
	segments set
	recs     []*core.Record
	size     int // of recs, in bytes
	weight   int // of the records in the segments, or 0 if unknown

	// shared has the records of earlier parts that this one needs too, because the stored record that wins may be in its segments.
	shared []*core.Record

	// isOrdered says that all earlier parts must precede it. The chunks before the first one of the old range would count again if they
	// outlived it, and an aged tombstone in a legacy chunk cannot be stored again.
	isOrdered bool
}

// A holder is the segment that a key goes with.
type holder struct {
	index  int32
	rivals int32 // 0, or the index in survey.rivals of the later segments whose record of the key may win too
}

// A survey says which keys the live segments have.
type survey struct {
	segments []surveyed              // in the order of oldestFirst
	kept     map[*core.Record]holder // the keys that the node has
	dropped  map[string]holder       // the others
	rivals   [][]int32

	all    map[string]*core.Record // the node's records
	unread []*liveSegment          // the segments that have yet to be added, oldest first
	reader *keyReader
}

type surveyed struct {
	*segment
	count, weight int            // of its records
	recs          []*core.Record // those that have gone with it at some point
	shared        []*core.Record // those for which it has been a rival at some point
}

// plan completes sv, and divides a compaction that stores its records.
//
// A key goes with the last segment that has it and has seen all earlier ones that do. A later segment that has not is a rival: either
// record may win, so the part that comes first stores the key. No key leaves an old chunk in the range for a later one. That may be a failed write, which a
// late call of its writer can still delete or overwrite.
//
// With mayDrop, the parts must be stored in order, and omit the keys that the node no longer has. The tombstone of such a key is then the
// last of its records to go. That is not certain for concurrent segments, so a tombstone is stored once more. Without mayDrop, the winning
// record of every such key is stored again, and the parts may be stored in any order, except as their fields say.
//
// The segments whose keys have all gone with later ones form the first part, which frees room without needing any, and always comes
// first. So do the superseded chunks, which would count again if they outlived the chunks before them.
func (db *DB) plan(ctx context.Context, sv *survey, mayDrop bool) (pl plan, _ error) {
	for len(sv.unread) > 0 {
		if err := db.surveyNext(ctx, sv); err != nil {
			return plan{}, err
		}
	}
	if len(sv.kept) < len(sv.all) {
		for _, rec := range sv.all {
			if _, ok := sv.kept[rec]; !ok {
				pl.rest = append(pl.rest, rec)
			}
		}
		slices.SortFunc(pl.rest, compareKeys)
	}
	carried, err := db.carry(ctx, sv, mayDrop)
	if err != nil {
		return plan{}, err
	}
	for i, rec := range carried {
		// The node may have dropped a deletion before storing it.
		if mayDrop && rec.State == wire.Live && !rec.IsAnnounced() && !syskeys.IsReserved(rec.Key()) {
			carried[i] = Hide(rec, db.clock.Now())
		}
	}
	pl.parts, pl.carried = db.divide(sv, carried), sizeOf(carried)
	return pl, nil
}

// Hide returns a tombstone for the stored record rec that is too old to be retained. It hides rec from the next start, and does nothing else.
func Hide(rec *core.Record, now core.Now) *core.Record {
	body := wire.Body{Node: 1, Seq: 1, Stamp: rec.Stamp(), State: wire.Tombstone}
	tombstone := core.NewRecord(body.With(rec.Key(), ""))
	tombstone.Born = now.Mono - core.MaxAge
	return tombstone
}

func sizeWithin(all map[string]*core.Record, limit int) (size int, fits bool) {
	for _, rec := range all {
		if size += rec.Size(); size > limit {
			return 0, false
		}
	}
	return size, true
}

// newSurvey returns a survey of the segments that are live now. It does no I/O.
func (db *DB) newSurvey(all map[string]*core.Record) *survey {
	return &survey{
		segments: make([]surveyed, 0, len(db.live)), kept: make(map[*core.Record]holder, len(all)), dropped: make(map[string]holder),
		rivals: [][]int32{nil}, all: all, unread: oldestFirst(db.live), reader: newKeyReader(),
	}
}

// surveyNext reads the first of sv.unread, unless that has been replaced since the survey began.
func (db *DB) surveyNext(ctx context.Context, sv *survey) error {
	x := sv.unread[0].at.id
	sv.unread = sv.unread[1:]
	live := db.live[x]
	if live == nil {
		return nil
	}
	s, err := live.loaded, error(nil)
	live.loaded = nil
	if s == nil {
		s, err = db.readSegment(ctx, x)
	}
	if err == nil {
		i := int32(len(sv.segments))
		sv.segments = append(sv.segments, surveyed{segment: s})
		err = sv.reader.eachKey(s, func(key string, weight int) { sv.note(i, key, weight, sv.all[key]) })
		s.chunk = nil
	}
	db.noteRead(x, err)
	return err
}

// note records that segment i has key. rec is the node's record of that key, or nil.
func (sv *survey) note(i int32, key string, weight int, rec *core.Record) {
	s := &sv.segments[i]
	s.count, s.weight = s.count+1, s.weight+weight
	h, isKnown := sv.kept[rec]
	if rec == nil {
		h, isKnown = sv.dropped[key]
	}
	rivals := sv.rivals[h.rivals]
	isUnseen := func(j int32) bool { return !s.saw(sv.segments[j].segment) }
	counts := func(j int32) bool { return !sv.segments[j].isObsolete }
	mustStay := isKnown && s.isOld() && (counts(h.index) || slices.ContainsFunc(rivals, counts))
	switch {
	case isKnown && (h.index == i || len(rivals) > 0 && rivals[len(rivals)-1] == i): // an old chunk can have a key twice
		return
	case !isKnown, !mustStay && !isUnseen(h.index) && !slices.ContainsFunc(rivals, isUnseen):
		h = holder{index: i}
	case h.rivals == 0:
		h.rivals, sv.rivals = int32(len(sv.rivals)), append(sv.rivals, []int32{i})
	default:
		sv.rivals[h.rivals] = append(rivals, i)
	}
	switch {
	case rec == nil:
		sv.dropped[strings.Clone(key)] = h
	case h.rivals != 0:
		sv.kept[rec], s.shared = h, append(s.shared, rec)
	default:
		sv.kept[rec], s.recs = h, append(s.recs, rec)
	}
}

// carry returns the stored records of the dropped keys that must stay. See plan for mayDrop.
func (db *DB) carry(ctx context.Context, sv *survey, mayDrop bool) ([]*core.Record, error) {
	isCarried := func(key string) bool {
		h, ok := sv.dropped[key]
		return ok && (h.rivals != 0 || !mayDrop)
	}
	for key := range sv.dropped {
		if isCarried(key) {
			return db.readLive(ctx, isCarried)
		}
	}
	return nil, nil
}

// readLive returns the winning record of each key in the live segments for which isWanted, which may be nil, returns true.
func (db *DB) readLive(ctx context.Context, isWanted func(key string) bool) ([]*core.Record, error) {
	now, merger := db.clock.Now(), newChunkMerger(db.timers.TombstoneTTL, db.timers.Ping)
	merger.isWanted = isWanted
	for _, live := range oldestFirst(db.live) {
		s, err := db.readSegment(ctx, live.at.id)
		if err == nil {
			err = merger.decode(s, now)
			s.chunk = nil
		}
		if db.noteRead(live.at.id, err); err != nil {
			return nil, err
		}
	}
	db.advance(now, chunkMeta{})
	return merger.records(now, db.meta.runTime), nil
}

// divide returns one part for each segment of sv that is not obsolete, after the part of those that are.
func (db *DB) divide(sv *survey, carried []*core.Record) []part {
	parts := make([]part, len(sv.segments))
	for _, rec := range carried {
		h := sv.dropped[rec.Key()]
		parts[h.index].recs = append(parts[h.index].recs, rec)
		for _, i := range sv.rivals[h.rivals] {
			parts[i].shared = append(parts[i].shared, rec)
		}
	}
	obsolete := part{segments: make(set)}
	var others []part
	var lastObsolete *surveyed
	count := 0
	for i := range sv.segments {
		s, p := &sv.segments[i], parts[i]
		held := slices.DeleteFunc(s.recs, func(rec *core.Record) bool { return int(sv.kept[rec].index) != i })
		shared := slices.DeleteFunc(s.shared, func(rec *core.Record) bool { return int(sv.kept[rec].index) > i })
		hidesChunks := i > 0 && s.id == id{oldRun, db.index.First}
		p.isOrdered = hidesChunks || s.isOld() && s.Seq == 0
		if superseded := len(s.recs) - len(held) + len(s.shared) - len(shared); superseded == s.count && !hidesChunks {
			obsolete.segments.add(s.id)
			lastObsolete, count = s, count+1
			continue
		}
		p.segments, p.recs, p.weight, p.shared = make(set), append(held, p.recs...), s.weight, append(shared, p.shared...)
		p.segments.add(s.id)
		p.size = sizeOf(p.recs)
		others = append(others, p)
	}
	// A step that replaces one empty segment with another frees nothing, and each failed rewrite would lengthen the headers.
	if count == 1 && lastObsolete.count == 0 && !lastObsolete.isOld() && len(others) > 0 {
		others[0].segments.addAll(obsolete.segments)
		return others
	}
	return append([]part{obsolete}, others...)
}
