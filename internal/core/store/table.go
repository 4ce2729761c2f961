package store

import (
	"iter"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// table maps key names to keys. It is indexed by [wire.HashKey] and not by the name itself, so that neither a
// lookup nor the growth of the map has to read other names. In a large store, each such read would be a cache miss.
type table struct {
	byHash map[uint64]*Key
	others map[string]*Key // keys whose hash collides with that of a key in byHash
}

func newTable() table { return table{byHash: map[uint64]*Key{}} }

func (t *table) len() int { return len(t.byHash) + len(t.others) }

// get returns the named key, or nil if it is not in the table.
func (t *table) get(name string) *Key { return t.find(wire.HashKey(name), name) }

// find is like get for a caller that already has the hash of name.
func (t *table) find(hash uint64, name string) *Key {
	if k := t.byHash[hash]; k != nil && k.Name() == name {
		return k
	}
	return t.others[name]
}

// add inserts k. The table must not already contain a key with the same name.
func (t *table) add(k *Key) {
	hash := wire.HashKey(k.Name())
	if t.byHash[hash] == nil {
		t.byHash[hash] = k
		return
	}
	if t.others == nil {
		t.others = map[string]*Key{}
	}
	t.others[k.Name()] = k
}

// remove deletes k from the table.
func (t *table) remove(k *Key) {
	if hash := wire.HashKey(k.Name()); t.byHash[hash] == k {
		delete(t.byHash, hash)
		return
	}
	delete(t.others, k.Name())
}

// all iterates over the keys, in unspecified order.
func (t *table) all() iter.Seq[*Key] {
	return func(yield func(*Key) bool) {
		for _, k := range t.byHash { // order: unspecified, as documented
			if !yield(k) {
				return
			}
		}
		for _, k := range t.others { // order: unspecified, as documented
			if !yield(k) {
				return
			}
		}
	}
}
