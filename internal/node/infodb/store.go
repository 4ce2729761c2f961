package infodb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/grapevine-go/grapevine/storage"
)

const (
	keyPrefix  = "gossip."      // begins each key of a node
	missingKey = "gossip.never" // is never written

	// maxFailures is the number of attempts at a read whose failure would prevent the start.
	maxFailures = 3
)

var (
	// ErrAllDamaged reports a store that returns storage.ErrDamaged even for a key that was never written, as a corrupt
	// database may. It does not wrap that error, so that no caller recovers from it by skipping the value.
	ErrAllDamaged = errors.New("the store reports even missing keys as damaged; repair or empty the store")

	// ErrOverdue is wrapped by the error of a call that the node has stopped waiting for.
	ErrOverdue = errors.New("the store has stalled")

	// ErrUnlisted reports a Store.List that omits a key.
	ErrUnlisted = errors.New("Store.List must return every key that begins with the prefix")
)

// ReadValue reads key from store and passes the value to decode. If the key is absent, it returns nil without
// calling decode. Errors are annotated with the key.
func ReadValue(ctx context.Context, store storage.Store, key string, decode func([]byte) error) error {
	value, err := get(ctx, store, key)
	if errors.Is(err, storage.ErrNotFound) {
		return nil
	}
	if err == nil {
		if err = decode(value); err != nil && len(value) == 0 {
			err = fmt.Errorf("%w; if the key is missing, Store.Get must return storage.ErrNotFound", err)
		}
	}
	if err != nil {
		return readError(key, err)
	}
	return nil
}

// CheckListed checks that store lists key, which has just been stored. The error wraps ErrUnlisted if only Get finds the key.
func CheckListed(ctx context.Context, store storage.Store, key string) error {
	keys, err := list(ctx, store)
	if err != nil || slices.Contains(keys, key) {
		return err
	}
	return explainUnlisted(ctx, store, key)
}

// explainUnlisted returns the error for a key that was stored, and that List has omitted. It returns nil if the store has lost the key, as
// in a failover, because List is then right.
func explainUnlisted(ctx context.Context, store storage.Store, key string) error {
	if _, err := read(ctx, store, key); !errors.Is(err, storage.ErrNotFound) {
		return cmp.Or(err, unlistedError(key))
	}
	return nil
}

func unlistedError(key string) error {
	return fmt.Errorf("the store has the key %q, but does not list it under the prefix %q: %w", key, keyPrefix, ErrUnlisted)
}

// get is like store.Get, but verifies a report of damage, which says nothing about key if the store makes it for every
// key. The error then wraps ErrAllDamaged instead of storage.ErrDamaged.
func get(ctx context.Context, store storage.Store, key string) ([]byte, error) {
	value, err := store.Get(ctx, key)
	if errors.Is(err, storage.ErrDamaged) {
		if _, probed := store.Get(ctx, missingKey); errors.Is(probed, storage.ErrDamaged) {
			return nil, fmt.Errorf("%w (%v)", ErrAllDamaged, err)
		}
	}
	return value, err
}

// isFailure reports whether err, a result of get, leaves open what the key holds.
func isFailure(err error) bool {
	return err != nil && !errors.Is(err, storage.ErrNotFound) && !errors.Is(err, storage.ErrDamaged)
}

// mayRepeat reports whether a call that has failed with err is worth repeating immediately.
func mayRepeat(ctx context.Context, err error) bool {
	return err != nil && ctx.Err() == nil && !errors.Is(err, ErrOverdue)
}

// read returns the value of key, or an error that names it.
func read(ctx context.Context, store storage.Store, key string) ([]byte, error) {
	value, err := get(ctx, store, key)
	for n := 1; n < maxFailures && isFailure(err) && mayRepeat(ctx, err); n++ {
		value, err = get(ctx, store, key)
	}
	if err != nil {
		return nil, readError(key, err)
	}
	return value, nil
}

func readError(key string, err error) error {
	return fmt.Errorf("read %q from the store: %w", key, err)
}

// list returns the node's keys, in any order and possibly with duplicates.
func list(ctx context.Context, store storage.Store) ([]string, error) {
	keys, err := store.List(ctx, keyPrefix)
	for n := 1; n < maxFailures && mayRepeat(ctx, err); n++ {
		keys, err = store.List(ctx, keyPrefix)
	}
	if err != nil {
		return nil, fmt.Errorf("list %q in the store: %w", keyPrefix, err)
	}
	return keys, nil
}

// A listing is the result of one List.
type listing struct {
	segments  map[id]bool
	others    []string // the keys that are not those of segments, sorted
	began, at int64    // the monotonic times at which List began and returned
}

func (db *DB) list(ctx context.Context) (listing, error) {
	began := db.clock.Now().Mono
	keys, err := list(ctx, db.store)
	l := listing{segments: make(map[id]bool, len(keys)), began: began, at: db.clock.Now().Mono}
	for _, key := range keys {
		if x, ok := parseID(key); ok {
			l.segments[x] = true
		} else {
			l.others = append(l.others, key)
		}
	}
	if err == nil {
		db.hasFirst = l.segments[id{oldRun, db.index.First}]
	}
	slices.Sort(l.others)
	l.others = slices.Compact(l.others)
	return l, err
}
