package gossip

import (
	"iter"
	"slices"
	"sort"
	"strings"
	"sync"
)

// keysPerBlock is the capacity of a keyBlock. A read by prefix scans one block while it holds commands.mu, and does a binary
// search in each of the others, so larger blocks would delay the loop and smaller ones the readers.
const keysPerBlock = 512

// keyBlocks lists the keys of the pending writes, so that a read by prefix need not visit all of them. Requests may test a block
// list while it is being imported. If each searched the whole queue, the import would take quadratic time.
//
// A write only appends its key to the open block. A full block is sealed, and the first reader that needs it sorts it without
// commands.mu, so a node that never reads by prefix never sorts. A block is dropped when the last of its writes has ended or
// been replaced. Until then it also lists keys that are no longer pending, and several blocks may list the same key.
//
// The zero value is empty. The fields are guarded by commands.mu.
type keyBlocks struct {
	open   *keyBlock   // may be nil
	sealed []*keyBlock // oldest first; the elements are never overwritten, so a reader may keep the slice
}

// A keyBlock holds the keys of consecutive writes.
type keyBlock struct {
	writes int // number of pending writes that refer to the block; guarded by commands.mu

	// While the block is open, keys is guarded by commands.mu. Afterwards, only the method search may use it.
	keys    []string
	sorting sync.Once
}

// A keyRange selects the keys that begin with prefix and are greater than after.
type keyRange struct{ prefix, after string }

// add lists the key of a new pending write, and returns its block. The argument replaced is the block of the key's previous
// pending write, or nil. The key moves to the open block, because keys that are written continually would otherwise keep
// their first blocks forever.
func (k *keyBlocks) add(key string, replaced *keyBlock) *keyBlock {
	if replaced != nil {
		if replaced == k.open {
			return replaced
		}
		k.release(replaced)
	}

	switch {
	case k.open == nil:
		k.open = new(keyBlock)
	case len(k.open.keys) == keysPerBlock:
		k.sealed = append(k.sealed, k.open)
		k.open = &keyBlock{keys: make([]string, 0, keysPerBlock)}
	}
	k.open.keys = append(k.open.keys, key)
	k.open.writes++
	return k.open
}

// release records that one of the writes of b is no longer pending.
func (k *keyBlocks) release(b *keyBlock) {
	b.writes--
	switch {
	case b.writes > 0:
	case b == k.open: // Reusing the block saves an allocation for each write to an idle node.
		clear(b.keys)
		b.keys = b.keys[:0]
	default:
		i := slices.Index(k.sealed, b)
		k.sealed = slices.Concat(k.sealed[:i], k.sealed[i+1:])
	}
}

// shrink frees the open block if it is empty.
func (k *keyBlocks) shrink() {
	if k.open != nil && k.open.writes == 0 {
		k.open = nil
	}
}

// recent yields the keys of the open block that are in r, newest first.
func (k *keyBlocks) recent(r keyRange) iter.Seq[string] {
	return func(yield func(string) bool) {
		if k.open == nil {
			return
		}
		for _, key := range slices.Backward(k.open.keys) {
			if strings.HasPrefix(key, r.prefix) && key > r.after && !yield(key) {
				return
			}
		}
	}
}

// search returns the keys of the sealed block b that are in r, in order. It is safe for concurrent use, and needs no lock.
// The caller must not modify the result.
func (b *keyBlock) search(r keyRange) []string {
	b.sorting.Do(func() { slices.Sort(b.keys) })
	keys := b.keys
	if keys[len(keys)-1] < r.prefix {
		return nil
	}
	if keys[0] < r.prefix || keys[0] <= r.after {
		keys = keys[sort.Search(len(keys), func(i int) bool { return keys[i] >= r.prefix && keys[i] > r.after }):]
	}
	if len(keys) == 0 || !strings.HasPrefix(keys[0], r.prefix) {
		return nil
	}
	return keys[:sort.Search(len(keys), func(i int) bool { return !strings.HasPrefix(keys[i], r.prefix) })]
}

// lowestKeys adds to keys those of the sealed blocks that are in r, and returns the lowest of them up to the limit, in order and
// without duplicates. If the limit is reached, last is the highest key of the result, and otherwise "".
func lowestKeys(keys []string, sealed []*keyBlock, r keyRange, limit int) (lowest []string, last string) {
	trim := func() {
		slices.Sort(keys)
		keys = slices.Compact(keys)
		if len(keys) >= limit {
			keys = keys[:limit]
			last = keys[limit-1]
		}
	}
	for _, b := range sealed {
		found := b.search(r)
		if last != "" {
			found = found[:sort.SearchStrings(found, last)]
		}
		keys = append(keys, found...)
		if len(keys)/2 >= limit {
			trim()
		}
	}
	trim()
	return keys, last
}
