package infodb

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"sync/atomic"
	"time"
)

// oldLog is the state of a DB that concerns the chunks of the old layout.
//
// Unlike a segment, a chunk can be written twice, because an earlier release reuses the numbers of the chunks that it has merged. A replica
// that has missed the last writes of that release has other contents under the same keys, and another range. The old log is therefore
// unsettled until the node has run for so long that every replica has those writes, and has then listed the store. Until then, no segment
// replaces a chunk, and the copy of the index keeps the range of whichever server holds it. Afterward, a chunk is like any other segment.
type oldLog struct {
	isUnsettled atomic.Bool
	lastOld     chunkMark     // the newest chunk that Load has found
	oldSums     map[id]uint32 // nil unless Load has missed a segment; it then has the oldSum of each segment that Load has read
	isAnchored  bool          // whether a read has found lastOld unchanged after this run had stored a segment
	loadedAt    int64         // the monotonic time at which Load began

	skippedBelow uint64 // if oldSums is set, Load has skipped the entries of the chunks below this number
}

// A chunkMark identifies a chunk of the old layout and the time of its writing.
type chunkMark struct {
	id
	seq uint64 // 0 for a legacy chunk
	at  int64  // the wall time
}

// settledAfter is the wall time between the upgrade and a start from which on that start need not wait. A node with short runs would
// otherwise never compact its store. It is long, because the two starts may have different clocks.
const settledAfter = 10 * time.Minute

var errUnsettled = errors.New("the entries of an earlier release are compacted only once the node has run for a minute")

// CanRewrite is false while the chunks of an earlier release must stay as they are. Rewrite then fails, but Append and Patch work.
func (db *DB) CanRewrite() bool { return !db.isUnsettled.Load() }

// isDueToSettle reports whether a thorough Refresh that begins now settles the old log.
func (db *DB) isDueToSettle() bool {
	delay := garbageDelay
	if db.MayBeFull(Note{}) {
		delay = earlyDelay
	}
	return db.isUnsettled.Load() && (db.since(db.loadedAt) >= db.forReplica(delay) || time.Duration(db.startedAt-db.born) >= settledAfter)
}

// checkLastOld raises a doubt if the store has lost the last write of the earlier release. Once this run has stored a segment on the same
// server, a failover that loses that write loses the segment too.
func (db *DB) checkLastOld(ctx context.Context) {
	if db.isUnsettled.Load() && !db.isAnchored && db.live[db.lastOld.id] != nil {
		db.isAnchored = db.verify(ctx, db.lastOld.id) == nil && db.seen[db.last.run] != nil
	}
}

// scanAll returns a scan of all segments. The arguments are as for the method scan.
//
// While the old log is unsettled, a failover in the middle of a scan would mix two logs. The scan is then repeated until two in a row
// agree, because one of those has read from a single server.
func (db *DB) scanAll(ctx context.Context, owner Owner, lost map[id]error) (*scan, error) {
	sc, err := db.scan(ctx, owner, nil, nil, lost)
	for round := 1; err == nil && db.isUnsettled.Load() && round < maxRounds; round++ {
		earlier, sum := sc, sc.sumOldLog()
		clear(earlier.found) // frees the memory
		if err := db.readIndex(ctx); err != nil {
			return nil, err
		}
		if sc, err = db.scan(ctx, owner, nil, nil, lost); err != nil {
			return nil, err
		}
		if sc.keepDamage(earlier); sc.sumOldLog() == sum {
			break
		}
	}
	return sc, err
}

// sumOldLog returns a checksum of the range and the chunks that sc has found.
func (sc *scan) sumOldLog() uint32 {
	sum := crc32.NewIEEE()
	fmt.Fprintln(sum, sc.db.index.First, sc.db.index.Next)
	for _, x := range sortedIDs(sc.found) {
		if x.isOld() {
			fmt.Fprintln(sum, x.n, sc.found[x].oldSum)
		}
	}
	return sum.Sum32()
}

// mayFillGap reports whether s is a chunk that a failover has changed or brought into the range since a start that has missed entries,
// which s may have.
func (db *DB) mayFillGap(s *segment) bool {
	isBack := db.index.First <= s.n && s.n < db.skippedBelow
	return s.isOld() && db.isUnsettled.Load() && db.oldSums != nil && (isBack || s.oldSum != db.oldSums[s.id])
}

// staleBefore returns a mark such that an older chunk that appears now is one that a failover has brought back. The node has the
// later log, and such a chunk may have a value whose tombstone is under a number that the DB already knows.
func (db *DB) staleBefore() chunkMark {
	if db.isUnsettled.Load() && db.oldSums == nil {
		return db.lastOld
	}
	return chunkMark{}
}

// oldRange returns the chunks that must exist because the old layout has no gaps, unless a segment has taken over that knowledge.
func (sc *scan) oldRange() span {
	r, first := span{1 << 63, 0}, sc.db.index.First
	for x := range sc.found {
		switch {
		case x.run != oldRun:
			return span{1, 0}
		case sc.db.index.excludes(x):
			first = 0 // the range may be out of date
		default:
			r = span{min(r[0], x.n), max(r[1], x.n)}
		}
	}
	if first > 0 {
		r[0] = first
	}
	return r
}
