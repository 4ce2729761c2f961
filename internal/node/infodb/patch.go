package infodb

import (
	"context"
	"errors"

	"github.com/grapevine-go/grapevine/internal/core"
)

// Patch does the work of a rewrite in a store that has no space for one. It reads the chunks that are intact, and passes their newest
// record of each key to lacking, which returns the records to append. The other arguments are those of Write.
//
// Patch keeps the layout that this run knows, and takes nothing from the store on trust. With stale reads, it only appends more
// than it needs to.
func (db *DB) Patch(
	ctx context.Context, now core.Now, cluster string, collected int64, lacking func(intact []*core.Record) []*core.Record,
) error {
	if db.foreignEnd > 0 {
		return errors.New("the log may include chunks of another node")
	}
	intact, holes, err := db.survey(ctx, now)
	if err != nil {
		return err
	}
	db.endTail()
	if err := db.write(ctx, now, cluster, collected, lacking(intact), false); err != nil {
		return err
	}
	// Empty chunks take the place of the others, which a start would report as damage, and whose entries may be outdated.
	for _, h := range holes {
		blank, _ := appendChunk(nil, db.chunkSize, now, h.meta, nil)
		if err := db.putChunk(ctx, h.n, h.meta.seq, blank); err != nil {
			return err
		}
	}
	db.endLoss()
	return nil
}

// A hole is a chunk of the log that is lost or unreadable.
type hole struct {
	n    uint64
	meta chunkMeta // orders a replacement between the chunk's neighbors
}

// survey reads the log again. It returns the newest record of each key in the chunks that are intact, and the other chunks.
func (db *DB) survey(ctx context.Context, now core.Now) (intact []*core.Record, holes []hole, _ error) {
	c := db.chunks.Load()
	newest := newChunkMerger(db.timers.TombstoneTTL, db.timers.Ping)
	failures := 0
	for n := c.index.First; n < c.next; n++ {
		if db.unreadable[n] {
			continue // the node does not have its entries, so it stays for the operator
		}
		value, err := db.readChunk(ctx, n)
		if isFailure(err) {
			failures++
		}
		if failures == maxFailures {
			return nil, nil, err
		}
		if err != nil || !db.mayHold(n, value) || newest.decode(value, now) != nil {
			meta := newest.latest
			meta.seq = max(meta.seq, 1) // 0 would stand for a legacy chunk
			holes = append(holes, hole{n, meta})
		}
	}
	return newest.records(now, db.meta.runTime), holes, nil
}
