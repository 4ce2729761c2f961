package infodb

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/grapevine-go/grapevine/storage"
)

const (
	maxRounds = 20      // calls of List after which a scan settles for what it has
	maxAbsent = 1 << 10 // missing segments after which a scan stops looking for more
)

// A scan reads the segments that the DB does not know, and looks for those that must exist. It does not change the DB.
type scan struct {
	db   *DB
	live map[id]*liveSegment // the segments that need not be read

	replaced set

	// lost is nil unless the store has had a loss. It then holds the segments that are known to be unreadable, and the scan does not
	// believe every header; see recovery.
	lost map[id]error

	listing                  // the last one
	found    map[id]*segment // the new segments, which may since have turned out to be replaced
	failures map[id]error    // wrap storage.ErrNotFound or storage.ErrDamaged
	holes    []id            // the segments in failures that must exist
}

// run lists the keys again if a segment has gone, because another process has probably replaced it meanwhile.
func (sc *scan) run(ctx context.Context) (err error) {
	sc.found, sc.failures = make(map[id]*segment), make(map[id]error)
	for range maxRounds {
		if sc.listing, err = sc.db.list(ctx); err != nil {
			return err
		}
		before := len(sc.failures)
		if err := sc.readListed(ctx); err != nil {
			return err
		}
		if err := sc.findHoles(ctx); err != nil || len(sc.failures) == before {
			return err
		}
	}
	return nil
}

// readListed begins with the newest segment, which may make it unnecessary to read the others.
func (sc *scan) readListed(ctx context.Context) error {
	var unknown []id
	for x := range sc.segments {
		if sc.live[x] == nil && !sc.isIgnored(x) {
			unknown = append(unknown, x)
		}
	}
	slices.SortFunc(unknown, id.compare)
	for _, x := range slices.Backward(unknown) {
		if err := sc.fetch(ctx, x); err != nil {
			return err
		}
	}
	return nil
}

// isIgnored reports whether it does not matter if segment x exists.
func (sc *scan) isIgnored(x id) bool {
	return sc.replaced.has(x) || sc.db.unreadable[x] || sc.db.foreign[x.run] != nil
}

// findHoles sets sc.holes. It asks for each segment that List has omitted, because a faulty List is no loss.
func (sc *scan) findHoles(ctx context.Context) error {
	needed := make(set)
	for x := range sc.live {
		if !sc.segments[x] || sc.db.suspects[x] {
			needed.add(x)
		}
	}
	if sc.lost == nil {
		for _, s := range sc.frontier() {
			needed.addAll(s.Seen)
		}
		needed.addSpan(oldRun, sc.oldRange())
	}
	sc.holes = nil
	for x := range needed.all() {
		if sc.live[x] != nil && sc.segments[x] && !sc.db.suspects[x] || sc.isIgnored(x) {
			continue
		}
		if err := sc.fetch(ctx, x); err != nil {
			return err
		}
		if sc.failures[x] != nil {
			sc.holes = append(sc.holes, x)
		}
		if len(sc.holes) == maxAbsent {
			break
		}
	}
	return nil
}

// fetch reads segment x, unless that is unnecessary. It returns an error only if it remains open what the store holds.
func (sc *scan) fetch(ctx context.Context, x id) error {
	if sc.found[x] != nil || sc.failures[x] != nil || sc.replaced.has(x) {
		return nil
	}
	var s *segment
	var err error
	if sc.live[x] != nil {
		err = sc.db.verify(ctx, x)
	} else {
		s, err = sc.db.readSegment(ctx, x)
	}
	switch {
	case isFailure(err):
		return err
	case err != nil:
		sc.failures[x] = err
	case s != nil:
		sc.found[x] = s
		if sc.lost == nil || sc.isSupported(s) {
			sc.replaced.addAll(s.Replaced)
		}
	}
	return nil
}

// keepDamage adds the damage that an earlier scan has found. A store may move a damaged value aside, and then report it as missing.
func (sc *scan) keepDamage(earlier *scan) {
	for x, err := range earlier.failures {
		if sc.found[x] == nil && errors.Is(err, storage.ErrDamaged) {
			sc.failures[x] = err
		}
	}
}

// current returns the new segments that are not replaced, oldest first.
func (sc *scan) current() []*segment {
	return slices.DeleteFunc(oldestFirst(sc.found), func(s *segment) bool { return sc.replaced.has(s.id) })
}

// frontier returns the current segments that no later one has seen, newest first. There are several only after an overlap or a late Put.
func (sc *scan) frontier() (segments []*segment) {
	seen := make(set)
	for _, s := range slices.Backward(sc.current()) {
		if s.run != oldRun && !seen.has(s.id) {
			segments = append(segments, s)
			seen.addAll(s.Seen)
		}
	}
	return segments
}

// hasOwn reports whether the store has any segment of this node.
func (sc *scan) hasOwn() bool {
	for x := range sc.segments {
		if sc.db.foreign[x.run] == nil && !errors.Is(sc.failures[x], storage.ErrNotFound) {
			return true
		}
	}
	return false
}

// scan runs a scan that skips the segments of other nodes, and adds those that it discovers to db.foreign. live,
// replaced and lost are as in the type scan.
//
// The error wraps ErrOtherStore if the store has only another node's segments. A node that has segments there too stays, or two
// nodes that began at the same time would block each other for good.
func (db *DB) scan(ctx context.Context, owner Owner, live map[id]*liveSegment, replaced set, lost map[id]error) (*scan, error) {
	for {
		sc := &scan{db: db, live: live, lost: lost, replaced: union(replaced)}
		if err := sc.run(ctx); err != nil {
			return nil, err
		}
		foreign := db.findForeign(oldestFirst(sc.found), owner)
		maps.Copy(db.foreign, foreign)
		for _, run := range slices.Sorted(maps.Keys(foreign)) {
			db.intruder = foreign[run]
		}
		if len(foreign) > 0 {
			continue
		}
		if len(db.foreign) > 0 && !sc.hasOwn() {
			for _, x := range slices.Backward(sortedIDs(sc.segments)) {
				if err := db.foreign[x.run]; err != nil {
					return nil, err
				}
			}
		}
		return sc, nil
	}
}
