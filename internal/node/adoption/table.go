package adoption

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/storage"
)

// rootPrefix begins each key of the table, and each key that a node uses in its part.
const rootPrefix = "gossip."

// A part is the store of one node in the table (rule D2).
type part struct {
	table  storage.Store
	prefix string // takes the place of rootPrefix
}

var _ storage.Store = part{}

func partOf(table storage.Store, node uint64) part {
	return part{table, infodb.SharedPrefix + strconv.FormatUint(node, 10) + "."}
}

// key returns the key in the table for a key in the part.
func (p part) key(key string) string { return p.prefix + strings.TrimPrefix(key, rootPrefix) }

// parseKey is the inverse of part.key.
func parseKey(inTable string) (node uint64, key string, ok bool) {
	rest, hasPrefix := strings.CutPrefix(inTable, infodb.SharedPrefix)
	id, rest, hasID := strings.Cut(rest, ".")
	node, err := strconv.ParseUint(id, 10, 64)
	return node, rootPrefix + rest, hasPrefix && hasID && err == nil && id[0] != '0'
}

func (p part) Get(ctx context.Context, key string) ([]byte, error) {
	return p.table.Get(ctx, p.key(key))
}

func (p part) Put(ctx context.Context, key string, value []byte) error {
	return p.table.Put(ctx, p.key(key), value)
}

func (p part) Delete(ctx context.Context, key string) error {
	return p.table.Delete(ctx, p.key(key))
}

func (p part) List(ctx context.Context, prefix string) ([]string, error) {
	listed, err := p.table.List(ctx, p.key(prefix))
	if err != nil {
		return nil, err
	}
	keys := listed[:0]
	for _, key := range listed {
		if rest, ok := strings.CutPrefix(key, p.prefix); ok {
			keys = append(keys, rootPrefix+rest)
		}
	}
	return keys, nil
}

// explain adds to err where its keys are in the table.
func (p part) explain(err error) error {
	return fmt.Errorf("in the store whose keys begin with %q in place of %q: %w", p.prefix, rootPrefix, err)
}

// An ownPart is the part that the node itself writes to. No error says that a table is full, so each error of Put names what takes the room.
type ownPart struct {
	part
	orphans *atomic.Int64
}

func (p ownPart) Put(ctx context.Context, key string, value []byte) error {
	err := p.part.Put(ctx, key, value)
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w (if the shared store is full, enlarge it: it has %d orphans, and a takeover needs room too)", err, p.orphans.Load())
	}
	return err
}

// A listing is the result of one List of the table.
type listing struct {
	keys     map[uint64][]string // the sorted keys of each part, by owner
	hasClaim bool
}

// list returns the keys of the table. It refuses a table in which a node without the setting has stored entries.
func list(ctx context.Context, table storage.Store) (listing, error) {
	keys, err := table.List(ctx, rootPrefix)
	if err != nil {
		return listing{}, fmt.Errorf("list %q in the store: %w", rootPrefix, err)
	}
	slices.Sort(keys)
	l := listing{keys: make(map[uint64][]string)}
	for _, inTable := range slices.Compact(keys) {
		switch node, key, ok := parseKey(inTable); {
		case ok:
			l.keys[node] = append(l.keys[node], key)
		case inTable == claimKey:
			l.hasClaim = true
		case infodb.IsSegment(inTable):
			return listing{}, errUnshared
		}
	}
	return l, nil
}

// has reports whether the sorted keys include key.
func has(keys []string, key string) bool {
	_, found := slices.BinarySearch(keys, key)
	return found
}
