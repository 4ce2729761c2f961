// Package infodb persists the entries (infos) selected by gossip.Config.KeepInfos in a storage.Store.
//
// The format is an append-only log of numbered chunks, plus an index that gives the range of valid chunk numbers:
//
//	gossip.infos    {"version":1,"node":7,"cluster":"prod","first":3,"next":13}
//	gossip.infos.3  "grapevine infos 1 1797843574000000000\n", followed by entries encoded as a wire frame
//	gossip.infos.4  the next chunk, in the same format
//
// A chunk holds the entries that changed since the previous chunk. Its header has the wall time of the write in
// Unix nanoseconds, to which the ages of its entries refer. If a key appears in several chunks, the record that was
// persisted last wins.
//
// # Compaction
//
// Small chunks at the end of the log, called the tail, are merged from time to time. When the log has grown to
// twice the size of the data, the caller asks for a rewrite, which appends all entries as new chunks and deletes
// the old ones. Neither operation ever leaves a gap in the numbering, because earlier releases treat a gap as
// corruption.
//
// # Recovery
//
// The index is duplicated under "gossip.infos.copy" in case one copy is damaged. Its range includes a few chunks
// that are not written yet, so that most writes do not have to update it. If both copies are damaged, Open scans
// for the chunks. Once chunk numbers are large, "gossip.infos.place" holds a number close to the first chunk's,
// which tells the scan where to start.
package infodb

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/storage"
)

const (
	infosKey    = "gossip.infos"
	infosCopy   = infosKey + ".copy"
	infosHint   = infosKey + ".place"
	hintStep    = 1 << 12       // granularity of the chunk number stored under infosHint
	tailSize    = ChunkSize / 2 // maximum size of the tail in bytes, unless it is a single chunk
	tailChunks  = 64            // maximum number of chunks in the tail
	spareChunks = 8             // chunk numbers that the index reserves in advance
	maxSearch   = 1 << 16       // chunk numbers that findChunks tries before it gives up
)

// ErrOtherStore reports that the store belongs to another node or cluster, or has an unknown format. Package gossip
// exports it under the same name.
var ErrOtherStore = errors.New("gossip: incompatible store")

// Owner identifies the node whose entries a store holds. A zero field means that the value is unknown.
type Owner struct {
	Node    uint64 `json:"node"`
	Name    string `json:"name,omitempty"`
	Cluster string `json:"cluster,omitempty"`
}

// describe formats the node's ID and name for an error message.
func (o Owner) describe() string {
	if o.Name == "" {
		return fmt.Sprintf("node %d", o.Node)
	}
	return fmt.Sprintf("node %d %q", o.Node, o.Name)
}

// infoIndex is the JSON value stored under infosKey and infosCopy.
type infoIndex struct {
	Version int `json:"version"`
	Owner
	First uint64 `json:"first"` // number of the first valid chunk
	Next  uint64 `json:"next"`  // exclusive upper bound of the valid chunk numbers
}

// A DB reads and writes the persisted entries of one node. Call Open, then Read, and then Write any number of
// times.
//
// The methods that do I/O must not be called concurrently. Once Open has returned, Previous, CheckCluster and Size
// are safe to call at any time, even during a Write.
type DB struct {
	store storage.Store
	owner Owner     // the node that is running now
	found infoIndex // the index as Open found it; zero if the store had none

	timers core.Timers

	meta   chunkMeta // metadata of the newest chunk
	metaAt int64     // monotonic time at which meta.runTime was last updated

	// recoveryErr is set if Open had to rebuild the index and the scan found either a damaged chunk or no chunks at
	// all. Read reports the error.
	recoveryErr error

	unreadable map[uint64]bool // chunks that Read failed to decode; a rewrite does not delete them
	end        uint64          // one past the highest chunk number that may exist, including failed writes
	isFenced   bool            // whether this run has written the index; see fence
	needsFence bool            // whether the start has found signs of an interrupted write, so that even an append needs the fence
	hasCopy    bool            // whether Open found the copy of the index to be current

	chunks atomic.Pointer[chunks] // current layout of the log; replaced as a whole, never modified
}

// New returns a DB that persists the entries of owner in store. It does no I/O.
func New(store storage.Store, owner Owner, timers core.Timers) *DB {
	return &DB{store: store, owner: owner, timers: timers, unreadable: make(map[uint64]bool)}
}

// Previous returns the owner that Open found in the store. ok is false if the store held no index.
func (db *DB) Previous() (owner Owner, ok bool) { return db.found.Owner, db.found.Next > 0 }

// CheckCluster returns an error that wraps ErrOtherStore if Open found the entries of a different cluster.
func (db *DB) CheckCluster(cluster string) error {
	return db.found.Owner.check(Owner{Cluster: cluster})
}

// Size returns the total size of the chunks in bytes.
func (db *DB) Size() int { return db.chunks.Load().size }

// chunks describes the layout of the log in the store.
type chunks struct {
	index infoIndex // the index as it is currently persisted
	next  uint64    // number of the next chunk to write
	size  int       // total size of all chunks in bytes

	// The tail is the series of small chunks at the end of the log that mergeTail can replace with one chunk.
	// Together they hold at most tailSize bytes.
	tail  uint64 // number of the first chunk of the tail
	bytes int    // size of the tail in bytes
}

// add records that a chunk of the given size in bytes was appended to the log.
func (c *chunks) add(size int) {
	if c.bytes+size > tailSize {
		c.endTail()
	}
	c.next++
	c.size += size
	c.bytes += size
}

// endTail starts a new, empty tail, so that the existing chunks will not be merged.
func (c *chunks) endTail() { c.tail, c.bytes = c.next, 0 }

// check returns an error that wraps ErrOtherStore if o, the owner recorded in the store, conflicts with owner, the
// node that is running.
func (o Owner) check(owner Owner) error {
	const otherwise = `. If that node is still running, give each node its own store, or delete the keys that begin with "` + infosKey + `" from this one`
	switch {
	case o.Node != 0 && owner.Node != 0 && o.Node != owner.Node:
		return fmt.Errorf("%w: it belongs to %s, but this is %s. To use its entries, start with that ID or name, or set KeepNodeID%s",
			ErrOtherStore, o.describe(), owner.describe(), otherwise)
	case o.Cluster != "" && owner.Cluster != "" && o.Cluster != owner.Cluster:
		return fmt.Errorf("%w: it belongs to cluster %q, but this node is in cluster %q. To use its entries, start with that ClusterID%s",
			ErrOtherStore, o.Cluster, owner.Cluster, otherwise)
	}
	return nil
}

// Open reads the index, and rebuilds it if it is damaged. The error wraps ErrOtherStore if the store belongs to
// another node or cluster, or has an unknown format.
func (db *DB) Open(ctx context.Context) error {
	// Chunk 0 never exists, so reading it must fail. This check rejects a faulty Store that returns a value for every key,
	// or reports every key as damaged. The search for the end of the log would never end in such a Store.
	switch _, err := db.store.Get(ctx, chunkKey(0)); {
	case err == nil:
		return fmt.Errorf("Store.Get returned no error for the missing key %q; it must return storage.ErrNotFound", chunkKey(0))
	case errors.Is(err, storage.ErrDamaged):
		return fmt.Errorf("%w: %w", ErrAllDamaged, err)
	}
	index, err := db.readIndex(ctx, infosKey)
	copied, copyErr := db.readIndex(ctx, infosCopy)
	switch {
	case errors.Is(err, ErrOtherStore), errors.Is(err, ErrAllDamaged):
	case errors.Is(copyErr, ErrOtherStore), errors.Is(copyErr, ErrAllDamaged):
		err = copyErr
	case copyErr == nil && copied.Next > index.Next:
		// The primary index is damaged, or it is out of step with the copy after a crash.
		index, err = copied, nil
	case index.Next == 0 && (errors.Is(err, storage.ErrDamaged) || errors.Is(copyErr, storage.ErrDamaged)):
		index, err = db.findChunks(ctx)
	}
	if err != nil {
		return err
	}
	db.found, db.hasCopy = index, index == copied
	if index.Next == 0 { // the store is empty
		index = infoIndex{Version: infosVersion, First: 1, Next: 1}
	} else if !db.hasCopy {
		db.needsFence = true
		_ = db.putIndex(ctx, &index) // repair the stale copy, because Read may delete chunks that it still refers to
	}
	db.chunks.Store(&chunks{index: index})
	return nil
}

// findChunks rebuilds the index by scanning the store for the first chunk and all chunks that follow it.
func (db *DB) findChunks(ctx context.Context) (infoIndex, error) {
	// Store an invalid index first, so that the next start repeats the scan if this one is interrupted.
	if err := db.store.Put(ctx, infosKey, []byte("lost: look for the chunks")); err != nil {
		return infoIndex{}, err
	}
	index := infoIndex{Version: infosVersion, Owner: db.owner}
	from := uint64(1)
	err := ReadValue(ctx, db.store, infosHint, func(value []byte) error {
		hint, err := strconv.ParseUint(string(value), 10, 64)
		if err != nil {
			return storage.ErrDamaged
		}
		// Start one step early: the hint is written before the index, so after a crash it may be ahead of the first
		// valid chunk.
		if hint > hintStep {
			from = hint - hintStep
		}
		return nil
	})
	if err != nil && !errors.Is(err, storage.ErrDamaged) { // with a damaged hint, scan from chunk 1
		return infoIndex{}, err
	}
	for n, last := from, from+maxSearch; n <= last; n++ {
		_, err := get(ctx, db.store, chunkKey(n))
		switch {
		case errors.Is(err, storage.ErrNotFound):
			continue
		case err != nil && !errors.Is(err, storage.ErrDamaged):
			return infoIndex{}, fmt.Errorf("read %q from the store: %w", chunkKey(n), err)
		case err != nil:
			// Remember the error now. A Store may quarantine a damaged value, so Read may not see it again.
			db.recoveryErr = cmp.Or(db.recoveryErr, fmt.Errorf("read %q from the store: %w", chunkKey(n), err))
		}
		if index.First == 0 {
			index.First = n
		}
		index.Next, last = n+1, n+1+spareChunks
	}
	if index.Next == 0 {
		db.recoveryErr = fmt.Errorf("%w: both copies of the index are unreadable, and no entries were found", storage.ErrDamaged)
		return infoIndex{}, db.store.Delete(ctx, infosKey)
	}
	return index, db.putIndex(ctx, &index)
}

// readIndex reads and validates the index stored under key. It returns the zero index if the key is absent.
func (db *DB) readIndex(ctx context.Context, key string) (index infoIndex, err error) {
	err = ReadValue(ctx, db.store, key, func(value []byte) error {
		if err := json.Unmarshal(value, &index); err != nil {
			return fmt.Errorf("%w: %w", storage.ErrDamaged, err)
		}
		if index.Version != infosVersion {
			return fmt.Errorf("%w: it has format %d, but this release reads format %d; "+
				"run the release that wrote it", ErrOtherStore, index.Version, infosVersion)
		}
		if err := index.check(db.owner); err != nil {
			return err
		}
		if index.First == 0 || index.Next < index.First {
			return fmt.Errorf("%w: invalid chunk range %d to %d", storage.ErrDamaged, index.First, index.Next)
		}
		return nil
	})
	if err != nil {
		return infoIndex{}, err
	}
	return index, nil
}

// nextMeta returns the metadata for the next chunk.
//
// It advances the sequence number by two, because mergeTail uses the number in between for a merged chunk. It also
// raises the sequence number to at least the current wall time in nanoseconds. That way, the new chunk sorts after
// any chunk that could not be read at startup, whose sequence number is unknown.
func (db *DB) nextMeta(now core.Now, collected int64) chunkMeta {
	db.meta = chunkMeta{seq: max(db.meta.seq, uint64(max(now.Wall, 0))) + 2, collected: collected,
		runTime: min(db.meta.runTime+now.Mono-db.metaAt, maxRunTime)}
	db.metaAt = now.Mono
	return db.meta
}

func chunkKey(n uint64) string { return infosKey + "." + strconv.FormatUint(n, 10) }

// Contents is what Read finds in a store.
type Contents struct {
	Records   []*core.Record // the newest record of each key
	Damaged   []error        // one error for each chunk that could not be read
	Collected int64          // wall time of the newest garbage-collected tombstone; see core.Config.Collected
	WrittenAt int64          // wall time at which the last chunk was written, or 0 if there are no chunks
	HasLegacy bool           // whether an earlier release wrote any of the chunks

	// Incomplete reports that a chunk could not be read because of an error that may be temporary. The caller
	// must not rewrite the store in that case, because Records may be missing entries that still exist.
	Incomplete bool

	// Unusable is nil, or wraps ErrAllDamaged. In that case the other fields are zero, and the DB must not be used.
	Unusable error
}

// Read returns the contents of the store, and deletes any chunks that a crash left outside the index. It must be
// called once, after Open and before the first Write.
func (db *DB) Read(ctx context.Context, now core.Now) (found Contents) {
	index := db.chunks.Load().index
	c := chunks{index: index, next: index.First, tail: index.First}
	newest := newChunkMerger(db.timers.TombstoneTTL, db.timers.Ping)
	if db.recoveryErr != nil {
		found.Damaged = append(found.Damaged, db.recoveryErr)
	}
	failed := func(err error) {
		found.Damaged = append(found.Damaged, fmt.Errorf("read %q from the store: %w", chunkKey(c.next), err))
		db.unreadable[c.next] = true
		c.next++
		c.endTail()
	}
	for n := index.First; n < index.Next; n++ {
		value, err := get(ctx, db.store, chunkKey(n))
		if errors.Is(err, storage.ErrNotFound) {
			continue
		}
		if errors.Is(err, ErrAllDamaged) {
			return Contents{Unusable: fmt.Errorf("read %q from the store: %w", chunkKey(n), err)}
		}
		for c.next < n {
			failed(storage.ErrNotFound)
		}
		found.Incomplete = found.Incomplete || err != nil && !errors.Is(err, storage.ErrDamaged)
		if err == nil {
			err = newest.decode(value, now)
		}
		if err != nil {
			failed(err)
			continue
		}
		c.add(len(value))
		if newest.isLegacy {
			found.HasLegacy = true
			c.endTail()
		}
	}
	db.meta, db.metaAt = newest.latest, now.Mono
	found.Records, found.Collected, found.WrittenAt = newest.records(now, db.meta.runTime), db.meta.collected, newest.lastAt
	db.end = c.next
	db.chunks.Store(&c)
	// Delete chunks outside the indexed range. A crash during a rewrite leaves old chunks below the range. A crash
	// just before an update of the index leaves new chunks above it.
	for n := index.First - 1; n > 0 && db.deleteChunk(ctx, n); n-- {
	}
	for n := index.Next; db.deleteChunk(ctx, n); n++ {
	}
	if db.needsFence {
		_ = db.fence(ctx) // the deletions may have made room; otherwise Write tries again
	}
	return found
}

// deleteChunk deletes chunk n, and reports whether it existed and was deleted.
func (db *DB) deleteChunk(ctx context.Context, n uint64) bool {
	_, err := db.store.Get(ctx, chunkKey(n))
	db.needsFence = db.needsFence || !errors.Is(err, storage.ErrNotFound)
	if err != nil {
		return false
	}
	// A full store may accept no Put until the chunk is gone. Deleting the primary index voids its late writes too.
	isSafe := db.fence(ctx) == nil || db.hasCopy && db.store.Delete(ctx, infosKey) == nil
	return isSafe && db.store.Delete(ctx, chunkKey(n)) == nil
}

// IsLost reports whether both copies of the index have disappeared, which means that the store was emptied while
// the node was running.
func (db *DB) IsLost(ctx context.Context) bool {
	if db.chunks.Load().index.Next <= 1 {
		return false // no index has been written yet
	}
	for _, key := range [...]string{infosKey, infosCopy} {
		if _, err := db.store.Get(ctx, key); !errors.Is(err, storage.ErrNotFound) {
			return false
		}
	}
	return true
}

// putIndex writes both copies of the index.
func (db *DB) putIndex(ctx context.Context, index *infoIndex) error {
	text, err := json.Marshal(index)
	if err != nil {
		return err
	}
	for _, key := range [...]string{infosKey, infosCopy} {
		if err := db.store.Put(ctx, key, text); err != nil {
			return err
		}
	}
	db.isFenced = true
	return nil
}

// fence writes the index once before this run first deletes or merges a chunk.
//
// A write of the index that failed in the previous run may take effect until a later one succeeds; see storage.Store.
// Suppose that it was to complete a rewrite into chunk 10. This run finds the old index, and deletes chunk 10 or merges
// it into chunk 1. The late index would then refer to no entries at all.
func (db *DB) fence(ctx context.Context) error {
	if db.isFenced || db.found.Next == 0 { // in an empty store, the first Write stores an index anyway
		return nil
	}
	return db.putIndex(ctx, &db.found)
}

// Write appends recs, which must have distinct keys, to the log. now is the current time, cluster is the cluster ID
// to record in the index, and collected is the value of core.Core.Collected.
//
// If rewrite is true, recs must be the complete set of persisted records, and Write deletes all older chunks. If
// the error wraps ErrChunkLost, recs were written, but the caller has to do a rewrite to restore older entries.
func (db *DB) Write(
	ctx context.Context, now core.Now, cluster string, collected int64, recs []*core.Record, rewrite bool,
) error {
	if db.needsFence {
		if err := db.fence(ctx); err != nil {
			return err
		}
	}
	c := *db.chunks.Load()
	stored, first, size := c.index, c.next, c.size
	if rewrite {
		c.endTail()
	}
	var value []byte
	var lost error
	// Write at least one chunk even if recs is empty, because every chunk also stores the wall time and how long
	// the node has run.
	for n := 0; len(recs) > 0 || value == nil; recs = recs[n:] {
		value, n = appendChunk(value[:0], now, db.nextMeta(now, collected), recs) // Put does not retain the buffer
		n := c.next - c.tail
		if isFull := n >= tailChunks || c.bytes+len(value) > tailSize; isFull && n > 1 && !rewrite {
			if err := db.mergeTail(ctx, now, &c); err != nil {
				lost = err
			}
		}
		db.end = max(db.end, c.next+1)
		if err := db.store.Put(ctx, chunkKey(c.next), value); err != nil {
			return err
		}
		c.add(len(value))
	}
	uncounted := c
	uncounted.endTail()
	c.index.Node, c.index.Name, c.index.Cluster = db.owner.Node, db.owner.Name, cluster
	if rewrite {
		c.index.First = first
		c.size -= size
	}
	if c.next > c.index.Next {
		c.index.Next = c.next + spareChunks
	}
	if hint := c.index.First &^ (hintStep - 1); hint > stored.First {
		if err := db.store.Put(ctx, infosHint, strconv.AppendUint(nil, hint, 10)); err != nil {
			return err
		}
	}
	if c.index != stored {
		if err := db.putIndex(ctx, &c.index); err != nil {
			// One copy of the index may already refer to the new chunks, so the next write must not overwrite them.
			db.chunks.Store(&uncounted)
			return err
		}
	}
	db.chunks.Store(&c)
	db.truncate(ctx, c.next)
	if !rewrite {
		return lost
	}
	for old := stored.First; old < first; old++ {
		if !db.unreadable[old] && db.store.Delete(ctx, chunkKey(old)) != nil {
			return nil // Read deletes the remaining chunks at the next start
		}
	}
	return nil
}

// ErrChunkLost reports that a chunk written earlier can no longer be read. The node still has its entries in
// memory.
var ErrChunkLost = errors.New("the store lost persisted entries")

// mergeTail replaces the chunks of the tail with a single chunk. It overwrites the first chunk of the tail and then
// deletes the others, last to first. A crash at any point therefore leaves no gap in the numbering and loses no
// entry.
//
// It only returns an error if a chunk cannot be read. A failure to merge is otherwise harmless.
func (db *DB) mergeTail(ctx context.Context, now core.Now, c *chunks) error {
	first, next, size := c.tail, c.next, c.bytes
	c.endTail() // if the merge fails, these chunks are not merged again
	defer func() {
		left := *c
		db.chunks.Store(&left)
	}()
	newest := newChunkMerger(db.timers.TombstoneTTL, db.timers.Ping)
	for n := first; n < next; n++ {
		value, err := db.store.Get(ctx, chunkKey(n))
		if err == nil {
			err = newest.decode(value, now)
		}
		if err != nil {
			return fmt.Errorf("%w: read %q: %w", ErrChunkLost, chunkKey(n), err)
		}
	}
	meta := db.meta
	meta.seq-- // order the merged chunk after the tail, but before the chunk that Write is about to append
	infos := newest.records(now, meta.runTime)
	value, n := appendChunk(nil, now, meta, infos)
	if n < len(infos) || db.fence(ctx) != nil || db.store.Put(ctx, chunkKey(first), value) != nil {
		return nil
	}
	if c.next = min(next, db.truncate(ctx, first+1)); c.next > first+1 {
		c.endTail()
		return nil
	}
	c.size += len(value) - size
	// Keep the merged chunk in the tail only if it is small. A large one would soon have to be rewritten again.
	c.endTail()
	if len(value) <= tailSize/2 {
		c.tail, c.bytes = first, len(value)
	}
	return nil
}

// truncate deletes the chunks whose numbers are >= next, highest first, and returns the number to use for the next
// chunk. If a deletion fails, the chunk may still exist, so truncate returns that chunk's number, and the next
// write overwrites it.
func (db *DB) truncate(ctx context.Context, next uint64) uint64 {
	for ; db.end > next; db.end-- {
		if db.store.Delete(ctx, chunkKey(db.end-1)) != nil {
			return db.end - 1
		}
	}
	return next
}

// ReadValue reads key from store and passes the value to decode. If the key is absent, it returns nil without
// calling decode. Errors are annotated with the key.
func ReadValue(ctx context.Context, store storage.Store, key string, decode func([]byte) error) error {
	value, err := get(ctx, store, key)
	if errors.Is(err, storage.ErrNotFound) {
		return nil
	}
	if err == nil {
		err = decode(value)
	}
	if err != nil {
		return fmt.Errorf("read %q from the store: %w", key, err)
	}
	return nil
}

// ErrAllDamaged reports a store that returns storage.ErrDamaged even for a key that was never written, as a corrupt
// database may. It does not wrap that error, so that no caller recovers from it by overwriting the value.
var ErrAllDamaged = errors.New("the store reports even missing keys as damaged; repair or empty the store")

// get is like store.Get, but verifies a report of damage, which says nothing about key if the store makes it for every
// key. The error then wraps ErrAllDamaged instead of storage.ErrDamaged.
func get(ctx context.Context, store storage.Store, key string) ([]byte, error) {
	value, err := store.Get(ctx, key)
	if errors.Is(err, storage.ErrDamaged) {
		if _, probed := store.Get(ctx, chunkKey(math.MaxUint64)); errors.Is(probed, storage.ErrDamaged) {
			return nil, fmt.Errorf("%w (%v)", ErrAllDamaged, err)
		}
	}
	return value, err
}
