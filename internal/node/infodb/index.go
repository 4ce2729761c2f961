package infodb

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/grapevine-go/grapevine/storage"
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

// check returns an error that wraps ErrOtherStore if o, the owner recorded in the store, conflicts with owner, the
// node that is running.
func (o Owner) check(owner Owner) error {
	const otherwise = ". If that node is still in use, give each node its own store"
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

// infoIndex is the JSON value stored under infosKey and infosCopy.
type infoIndex struct {
	Version int `json:"version"`
	Owner
	First uint64 `json:"first"` // number of the first valid chunk
	Next  uint64 `json:"next"`  // exclusive upper bound of the valid chunk numbers
}

// isAheadOf reports whether either end of the range of x is later than that of other.
func (x infoIndex) isAheadOf(other infoIndex) bool {
	return x.First > other.First || x.Next > other.Next
}

// Open reads the index, and rebuilds it if both copies are damaged. The error wraps ErrOtherStore if the store belongs to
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
	primary, primaryErr := db.readIndex(ctx, infosKey)
	copied, copyErr := db.readIndex(ctx, infosCopy)
	for _, err := range [...]error{primaryErr, copyErr} {
		if errors.Is(err, ErrOtherStore) || errors.Is(err, ErrAllDamaged) {
			return err
		}
		if isFailure(err) {
			db.indexErr = err
		}
	}

	var index infoIndex
	var err error
	switch {
	case primary.Next > 0 && copied.Next > 0:
		index, err = db.reconcile(ctx, primary, copied)
	case primary.Next > 0 || copied.Next > 0:
		index = cmp.Or(primary, copied) // Read checks it against the chunks
	case db.indexErr != nil:
		err = db.indexErr
	case primaryErr != nil || copyErr != nil:
		index, err = db.findChunks(ctx)
	}
	if err != nil {
		return err
	}
	db.found, db.hasPrimary, db.copiesAgree = index, primary.Next > 0, primary == copied && index == primary
	db.needsFence = !db.copiesAgree
	db.mayCopyLead = index.Next > 0 && (!db.hasPrimary || primary.First > index.First)
	if primary.First > index.First {
		db.rejected = primary
	}
	db.oldest = cmp.Or(primary, copied)
	if copied.Next > 0 {
		db.oldest.First, db.oldest.Next = min(db.oldest.First, copied.First), min(db.oldest.Next, copied.Next)
	}
	if index.Next == 0 {
		index = infoIndex{Version: infosVersion, First: 1, Next: 1}
	}
	db.chunks.Store(&chunks{index: index})
	return nil
}

// reconcile returns the index to use, given two valid copies.
//
// If they differ, a write of the index was interrupted. Each range then holds all acknowledged entries, so reconcile
// takes the later one, which lets the node delete the chunks that a rewrite has replaced. But a store that was written without the
// fence may have lost the chunks of a rewrite before its index arrived. So the earlier range stays if the later one
// has lost its first chunk, or its last.
func (db *DB) reconcile(ctx context.Context, primary, copied infoIndex) (infoIndex, error) {
	index := primary
	index.First, index.Next = max(primary.First, copied.First), max(primary.Next, copied.Next)
	if primary.First == copied.First {
		return index, nil
	}
	switch _, err := db.readChunk(ctx, index.First); {
	case errors.Is(err, storage.ErrNotFound):
		index.First = min(primary.First, copied.First)
	case isFailure(err):
		return infoIndex{}, err
	case err != nil:
		db.recoveryErr = err // a Store may quarantine a damaged value, so Read may not see it again
		index.First = min(primary.First, copied.First)
	default:
		isCut, err := db.isCutShort(ctx, primary, copied)
		if err != nil {
			return infoIndex{}, err
		}
		if isCut {
			index.First = copied.First
		}
	}
	return index, nil
}

// isCutShort reports whether primary is the index of a rewrite that has lost its last chunks, while the log that copied describes is
// still there. That happens if a second process deletes those chunks as leftovers, before the index arrives.
func (db *DB) isCutShort(ctx context.Context, primary, copied infoIndex) (bool, error) {
	isGrown := primary.First > copied.First && primary.Next > copied.Next && primary.Next-primary.First > db.spareChunks+1
	if !isGrown {
		return false, nil
	}
	for _, probe := range [...]struct {
		n         uint64
		isMissing bool
	}{
		// The rewrite has extended the range by the spare chunks, and nothing is merged until both copies are stored.
		{primary.Next - db.spareChunks - 1, true},
		// The old log must reach the rewrite. Otherwise, the copy may be that of a rollback.
		{copied.First, false},
		{primary.First - 1, false},
	} {
		_, err := db.readChunk(ctx, probe.n)
		if isFailure(err) {
			return false, err
		}
		if errors.Is(err, storage.ErrNotFound) != probe.isMissing {
			return false, nil
		}
	}
	return true, nil
}

// findChunks rebuilds the index by scanning the store for the first chunk and all chunks that follow it. It returns the
// zero index if it finds no chunk.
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
	for n, last := from, from+db.maxSearch; n <= last; n++ {
		_, err := db.readChunk(ctx, n)
		switch {
		case errors.Is(err, storage.ErrNotFound):
			continue
		case isFailure(err):
			return infoIndex{}, err
		case err != nil:
			// Remember the error now. A Store may quarantine a damaged value, so Read may not see it again.
			db.recoveryErr = cmp.Or(db.recoveryErr, err)
		}
		if index.First == 0 {
			index.First = n
		}
		index.Next, last = n+1, n+1+db.spareChunks
	}
	if index.Next == 0 {
		db.recoveryErr = fmt.Errorf("%w: both copies of the index are unreadable, and no entries were found", storage.ErrDamaged)
	}
	return index, nil
}

// readIndex reads and validates the index stored under key. It returns the zero index if the key is absent.
func (db *DB) readIndex(ctx context.Context, key string) (index infoIndex, err error) {
	err = ReadValue(ctx, db.store, key, func(value []byte) (err error) {
		index, err = db.decodeIndex(value)
		return err
	})
	return index, err
}

// decodeIndex decodes and validates an index. An error wraps storage.ErrDamaged or ErrOtherStore, and comes with the zero index.
func (db *DB) decodeIndex(value []byte) (infoIndex, error) {
	var index infoIndex
	if err := json.Unmarshal(value, &index); err != nil {
		return infoIndex{}, fmt.Errorf("%w: %w", storage.ErrDamaged, err)
	}
	if index.Version != infosVersion {
		return infoIndex{}, fmt.Errorf("%w: it has format %d, but this release reads format %d; "+
			"run the release that wrote it", ErrOtherStore, index.Version, infosVersion)
	}
	if err := index.check(db.owner); err != nil {
		return infoIndex{}, db.noteForeign(index, err)
	}
	if index.First == 0 || index.Next < index.First {
		return infoIndex{}, fmt.Errorf("%w: invalid chunk range %d to %d", storage.ErrDamaged, index.First, index.Next)
	}
	return index, nil
}

// fence writes both copies of the current index, unless this run has already done so.
//
// A write of the index that failed in the previous run may take effect until a later one succeeds; see storage.Store.
// Suppose that it was to complete a rewrite into chunk 10. Without the fence, this run would find the old index, and delete
// chunk 10 or merge it into chunk 1. The late index would then refer to no entries at all.
func (db *DB) fence(ctx context.Context) error {
	if db.isFenced {
		return nil
	}
	index := db.chunks.Load().index
	text, err := json.Marshal(index)
	if err != nil {
		return err
	}
	if err := db.checkAfterStall(ctx); err != nil {
		return err
	}
	if !slices.Contains(db.attempted, index) {
		db.attempted = append(db.attempted, index)
	}
	if err := db.store.Put(ctx, infosKey, text); err != nil {
		return err
	}
	// If that Put has stalled, the copy is all that is left of the index of a process that has written meanwhile.
	check := db.checkAfterStall
	known := cmp.Or(db.lastFenced, db.found)
	isRewrite := known.Next > 0 && index.First > known.First && db.loss == nil
	// Before the first fence, a late copy of an earlier run could pass for that process, so the last chunk must have changed too.
	if isRewrite && (db.lastFenced.Next > 0 || db.differsFromRead(ctx)) {
		check = db.checkAgain // even within checkExpiry, that process may have deleted the chunks of this rewrite as leftovers
	}
	if err := check(ctx); err != nil {
		db.restorePrimary(ctx, text)
		return err
	}
	if err := db.store.Put(ctx, infosCopy, text); err != nil {
		return err
	}
	db.lastFenced, db.attempted = index, nil
	db.isFenced, db.needsFence = true, false
	db.mayCopyLead, db.isLeftoverUnread = false, false
	db.oldest, db.fencedText = index, text
	return nil
}
