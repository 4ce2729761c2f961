// Package infodb persists entries in a storage.Store.
//
// The infos of Config.KeepInfos are in the Store in chunks, and an index says which of these count:
//
//	gossip.infos    {"version":1,"node":7,"cluster":"prod","first":3,"next":13}
//	gossip.infos.3  "grapevine infos 1 1797843574000000000\n", then infos as in a frame
//	gossip.infos.4  likewise
//
// The index is there twice, the second time under "gossip.infos.copy", in case one is damaged. It also counts
// chunks that will be written next, so that most writes do not change it. In case both are damaged,
// "gossip.infos.place" has a number near that of the first chunk, once that is large.
//
// A chunk has what has changed since the one before, and the time at which the ages of its infos
// hold, in nanoseconds since 1970. A key may be in several chunks: the record stored last stands. The
// node joins small chunks at the end from time to time. It writes all infos anew behind the chunks once
// these are twice as large as the infos. It never leaves a gap: released nodes take a gap for damage.
package infodb

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/storage"
)

const (
	infosKey    = "gossip.infos"
	infosCopy   = infosKey + ".copy"
	infosHint   = infosKey + ".place"
	hintStep    = 1 << 12       // by which the number under infosHint grows
	tailSize    = ChunkSize / 2 // most bytes of a tail, unless it is a single chunk
	tailChunks  = 64            // most chunks of a tail
	spareChunks = 8             // that an index counts before they are written
	maxSearch   = 1 << 16       // numbers among which the first chunk is looked for if both indices are damaged
)

// ErrOtherStore is gossip.ErrOtherStore.
var ErrOtherStore = errors.New("gossip: incompatible store")

// Owner identifies the node whose entries a store holds. A zero field is not known.
type Owner struct {
	Node    uint64 `json:"node"`
	Name    string `json:"name,omitempty"`
	Cluster string `json:"cluster,omitempty"`
}

// describe names the node in an error.
func (o Owner) describe() string {
	if o.Name == "" {
		return fmt.Sprintf("node %d", o.Node)
	}
	return fmt.Sprintf("node %d %q", o.Node, o.Name)
}

// infoIndex is the value under infosKey.
type infoIndex struct {
	Version int `json:"version"`
	Owner
	First uint64 `json:"first"` // number of the first chunk that counts
	Next  uint64 `json:"next"`  // one past the last possible chunk
}

// DB reads and writes the chunks.
type DB struct {
	store storage.Store
	owner Owner     // says whose infos are written
	found infoIndex // what open has read

	timers core.Timers

	meta   chunkMeta // of the last chunk
	metaAt int64     // Mono at which meta.ran held

	recoveryErr error // of open, if both indices are damaged, and no chunk is there or one is damaged, too

	unreadable map[uint64]bool // chunks that read could not read: they stay where they are
	end        uint64          // number behind the last chunk that may be there, also after a write that failed

	chunks atomic.Pointer[chunks] // set after open; nobody changes what it points to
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

type chunks struct {
	index infoIndex // as it is stored
	next  uint64    // number of the next chunk
	size  int       // bytes of all chunks

	// The last chunks are the tail. They have at most tailSize bytes, so that one chunk can replace them.
	tail  uint64 // number of the first of them
	bytes int    // of the tail
}

// add notes that the next chunk was written, with so many bytes.
func (c *chunks) add(size int) {
	if c.bytes+size > tailSize {
		c.endTail()
	}
	c.next++
	c.size += size
	c.bytes += size
}

func (c *chunks) endTail() { c.tail, c.bytes = c.next, 0 }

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

// Open reads the index, and checks whose infos there are.
func (db *DB) Open(ctx context.Context) error {
	// With a Store that has a value for each key, read would look for the end of the chunks for ever.
	if _, err := db.store.Get(ctx, chunkKey(0)); err == nil {
		return fmt.Errorf("Store.Get returned no error for the missing key %q; it must return storage.ErrNotFound", chunkKey(0))
	}
	index, err := db.readIndex(ctx, infosKey)
	copied, copyErr := db.readIndex(ctx, infosCopy)
	switch {
	case errors.Is(err, ErrOtherStore):
	case errors.Is(copyErr, ErrOtherStore):
		err = copyErr
	case copyErr == nil && copied.Next > index.Next: // index is damaged, or a crash came between the two
		index, err = copied, nil
	case index.Next == 0 && (errors.Is(err, storage.ErrDamaged) || errors.Is(copyErr, storage.ErrDamaged)):
		index, err = db.findChunks(ctx)
	}
	if err != nil {
		return err
	}
	db.found = index
	if index.Next == 0 { // nothing was stored yet
		index = infoIndex{Version: infosVersion, First: 1, Next: 1}
	} else if index != copied {
		_ = db.putIndex(ctx, &index) // read deletes the chunks that only the older index counts
	}
	db.chunks.Store(&chunks{index: index})
	return nil
}

// findChunks makes an index anew, of the first chunks that are there and all behind them.
func (db *DB) findChunks(ctx context.Context) (infoIndex, error) {
	// If this start ends early, the next one finds a damaged index again, and looks for the chunks, too.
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
		if hint > hintStep { // a crash may have come before the chunks there counted
			from = hint - hintStep
		}
		return nil
	})
	if err != nil && !errors.Is(err, storage.ErrDamaged) { // else look from the beginning
		return infoIndex{}, err
	}
	for n, last := from, from+maxSearch; n <= last; n++ {
		_, err := db.store.Get(ctx, chunkKey(n))
		switch {
		case errors.Is(err, storage.ErrNotFound):
			continue
		case err != nil && !errors.Is(err, storage.ErrDamaged):
			return infoIndex{}, fmt.Errorf("read %q from the store: %w", chunkKey(n), err)
		case err != nil: // read may not find the chunk any more: a Store may move damaged values away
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

// readIndex reads one of the two indices. The zero index stands for none.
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

// nextMeta returns the meta of the next chunk. It leaves the number before it free for mergeTail. The numbers
// follow the wall clock, so that they also exceed those of chunks that could not be read at the start.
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
	Collected int64          // the value for core.Config.Collected
	WrittenAt int64          // wall time at which the last chunk was written, or 0 if there are no chunks
	HasLegacy bool           // whether an earlier release wrote any of the chunks

	// Incomplete reports that a chunk could not be read because of an error that may be temporary. The caller
	// must not rewrite the store in that case, because Records may be missing entries that still exist.
	Incomplete bool
}

// Read returns the contents of the store. It must be called once, after Open and before the first Write.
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
		value, err := db.store.Get(ctx, chunkKey(n))
		if errors.Is(err, storage.ErrNotFound) {
			continue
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
		if c.add(len(value)); newest.isLegacy {
			found.HasLegacy = true
			c.endTail()
		}
	}
	db.meta, db.metaAt = newest.latest, now.Mono
	found.Records, found.Collected, found.WrittenAt = newest.records(now, db.meta.runTime), db.meta.collected, newest.lastAt
	db.end = c.next
	db.chunks.Store(&c)
	// Delete what a crash has left when all was written anew, or before the index counted it.
	for n := index.First - 1; n > 0 && db.deleteChunk(ctx, n); n-- {
	}
	for n := index.Next; db.deleteChunk(ctx, n); n++ {
	}
	return found
}

// deleteChunk deletes a chunk, and reports whether there was one.
func (db *DB) deleteChunk(ctx context.Context, n uint64) bool {
	_, err := db.store.Get(ctx, chunkKey(n))
	return err == nil && db.store.Delete(ctx, chunkKey(n)) == nil
}

// IsLost reports whether the indices are gone, though they were there. Somebody has emptied the Store.
func (db *DB) IsLost(ctx context.Context) bool {
	if db.chunks.Load().index.Next <= 1 {
		return false // none was written yet
	}
	for _, key := range [...]string{infosKey, infosCopy} {
		if _, err := db.store.Get(ctx, key); !errors.Is(err, storage.ErrNotFound) {
			return false
		}
	}
	return true
}

// putIndex writes both indices.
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
	return nil
}

// Write stores records, each of another key, in new chunks. now is the current time. all says that
// recs are everything that the node keeps: write then deletes the older chunks. An error that wraps
// ErrChunkLost says that older infos have to be written again. Nobody calls write while it runs.
func (db *DB) Write(
	ctx context.Context, now core.Now, cluster string, collected int64, recs []*core.Record, rewrite bool,
) error {
	c := *db.chunks.Load()
	stored, first, size := c.index, c.next, c.size
	if rewrite {
		c.endTail()
	}
	var value []byte
	var lost error
	for n := 0; len(recs) > 0 || value == nil; recs = recs[n:] { // a chunk without records still tells the time
		value, n = appendChunk(value[:0], now, db.nextMeta(now, collected), recs) // Put does not keep it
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
			db.chunks.Store(&uncounted) // one index may count these chunks: write behind them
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
			return nil // the next start deletes the rest
		}
	}
	return nil
}

// ErrChunkLost says that a chunk that was there cannot be read. The node still has its infos.
var ErrChunkLost = errors.New("the store lost persisted entries")

// mergeTail writes the chunks of the tail as one, in the place of the first of them, and deletes the others,
// beginning with the last. So there is never a gap, and each info is in one of the chunks whenever it is
// cut short.
func (db *DB) mergeTail(ctx context.Context, now core.Now, c *chunks) error {
	first, next, size := c.tail, c.next, c.bytes
	c.endTail() // if joining fails, the chunks stay as they are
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
	meta.seq-- // between the tail and the chunk that write has ready
	infos := newest.records(now, meta.runTime)
	value, n := appendChunk(nil, now, meta, infos)
	if n < len(infos) || db.store.Put(ctx, chunkKey(first), value) != nil {
		return nil
	}
	if c.next = min(next, db.truncate(ctx, first+1)); c.next > first+1 {
		c.endTail()
		return nil
	}
	c.size += len(value) - size
	if c.endTail(); len(value) <= tailSize/2 { // otherwise, it would soon be written again
		c.tail, c.bytes = first, len(value)
	}
	return nil
}

// truncate deletes the chunks from next on, beginning with the last, and returns the number of the next one.
// That is larger if the Store fails: nobody knows then whether it has that chunk, which has to be replaced.
func (db *DB) truncate(ctx context.Context, next uint64) uint64 {
	for ; db.end > next; db.end-- {
		if db.store.Delete(ctx, chunkKey(db.end-1)) != nil {
			return db.end - 1
		}
	}
	return next
}

// ReadValue has decode take what s has under key, if there is anything. The error names the key.
func ReadValue(ctx context.Context, store storage.Store, key string, decode func([]byte) error) error {
	value, err := store.Get(ctx, key)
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
