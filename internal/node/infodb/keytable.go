package infodb

import (
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A keyTable finds keys in a slice of records that only grows. It is a hash table with linear probing, because a map of a
// million keys takes several times as long to fill. The zero value is empty.
type keyTable struct {
	slots []keySlot // the length is a power of two, and at least half of the slots are free
}

type keySlot struct {
	hash  uint32 // 0 in a free slot
	index uint32
}

// findOrAdd returns the index of key in recs. If the key is new, it returns len(recs), and the caller must append its record.
func (t *keyTable) findOrAdd(key string, recs []*core.Record) (index int, found bool) {
	if 2*len(recs) >= len(t.slots) {
		t.grow()
	}
	hash := uint32(wire.HashKey(key)) | 1<<31
	for i := hash; ; i++ {
		switch s := t.slot(i); {
		case s.hash == 0:
			*s = keySlot{hash, uint32(len(recs))}
			return len(recs), false
		case s.hash == hash && recs[s.index].Key() == key:
			return int(s.index), true
		}
	}
}

// slot returns slot i, modulo the number of slots.
func (t *keyTable) slot(i uint32) *keySlot { return &t.slots[i&uint32(len(t.slots)-1)] }

// grow doubles the number of slots.
func (t *keyTable) grow() {
	old := t.slots
	t.slots = make([]keySlot, max(16, 2*len(old)))
	for _, s := range old {
		if s.hash == 0 {
			continue
		}
		i := s.hash
		for t.slot(i).hash != 0 {
			i++
		}
		*t.slot(i) = s
	}
}
