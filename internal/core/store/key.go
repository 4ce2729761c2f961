package store

import (
	"strings"

	"github.com/grapevine-go/grapevine/internal/core/due"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Key is the state of one key: its current record, and the origins (node incarnations) that have written it.
//
// The store remembers all writers because of how it tells a peer "these are all of this origin's writes in this
// range of sequence numbers". Such a range must include the current record of every key that the origin wrote in
// it, even if another origin has overwritten the key since. See key_writers.go.
//
// A Key takes 32 bytes, which is a size class of the allocator. One more field would make that 48.
type Key struct {
	Record *Record     // the current record; never nil
	more   *keyDetails // nil for the typical key; may be shared, so modify it only through Key.details
	// RejectOlderUntil is the monotonic time until which an overwritten entry of this key may still be live on
	// another node. The next write of the key derives its Keep from it.
	RejectOlderUntil int64

	// dueAt is the deadline of the key's current item in Store.deadlines, or 0 if the key is not scheduled. For a
	// tombstone or expired record, that is when Store.collect next handles it. A key that has left the store
	// has the value of the constant "removed".
	dueAt int64
}

// removed is the value of Key.dueAt for a key that is no longer in the store.
const removed = -1

// keyDetails holds the state that the typical key does not need. That key is live, has one writer, and has a record that
// arrived in order.
type keyDetails struct {
	writers writers // all writers of the key if listsWriters is true, and otherwise empty
	// digest is the hash that the record contributes to the store's digest. It is 0 unless the record is out of
	// order, meaning that its sequence number is above Origin.Covered.
	digest uint64
	// outOfOrderIn is the origin of the record if it is out of order, and nil otherwise.
	outOfOrderIn *Origin
	// logged is the position of the key's latest changelog entry, or 0 if it was never logged.
	logged uint64
	// listsWriters is false if the record implies the writers of the key; see key_writers.go.
	listsWriters bool

	keyLabels
}

// keyLabels is the part of keyDetails that has few possible values. Many keys need nothing else, such as all tombstones.
type keyLabels struct {
	group uint8 // one more than the index in deadlines.groups of the group that counts the key, or 0
	// isTakenOver is true if the key's implied writer is not its first one, whose origin has been dropped. It is false
	// while the key lists its writers.
	isTakenOver bool
}

// maxGroupLabel bounds keyLabels.group. It allows for deadlines.rest and the group of all protected keys.
const maxGroupLabel = maxGroups + 2

// sharedDetails holds the details of the keys that have only labels, which therefore need no allocation. It is indexed
// by keyLabels.group, and is never modified.
var sharedDetails = func() (all [maxGroupLabel + 1]struct{ usual, takenOver keyDetails }) {
	for group := range all {
		all[group].usual.keyLabels = keyLabels{group: uint8(group)}
		all[group].takenOver.keyLabels = keyLabels{group: uint8(group), isTakenOver: true}
	}
	return all
}()

// hasOnlyLabels reports whether k.more is nil or holds nothing but labels. Such details may be shared.
func (k *Key) hasOnlyLabels() bool {
	d := k.more
	return d == nil || !d.listsWriters && d.outOfOrderIn == nil && d.logged == 0
}

// details returns k.more for modification. It first allocates details for k alone if necessary.
func (k *Key) details() *keyDetails {
	if k.hasOnlyLabels() {
		k.more = &keyDetails{keyLabels: k.labels()}
	}
	return k.more
}

// trimDetails frees k.more if it holds nothing but labels.
func (k *Key) trimDetails() { k.setLabels(k.labels()) }

// labels returns the labels of k.
func (k *Key) labels() keyLabels {
	if k.more == nil {
		return keyLabels{}
	}
	return k.more.keyLabels
}

// setLabels replaces the labels of k. It does not allocate.
func (k *Key) setLabels(l keyLabels) {
	switch {
	case !k.hasOnlyLabels():
		k.more.keyLabels = l
	case l.isTakenOver:
		k.more = &sharedDetails[l.group].takenOver
	case l.group != 0:
		k.more = &sharedDetails[l.group].usual
	default:
		k.more = nil
	}
}

// group returns keyLabels.group.
func (k *Key) group() uint8 { return k.labels().group }

// setGroup sets keyLabels.group.
func (k *Key) setGroup(group uint8) {
	l := k.labels()
	l.group = group
	k.setLabels(l)
}

// logged returns the position of the key's latest changelog entry, or 0 if it was never logged.
func (k *Key) logged() uint64 {
	if k.more == nil {
		return 0
	}
	return k.more.logged
}

// Name returns the key as a string.
func (k *Key) Name() string { return k.Record.Key() }

// Compare orders keys by name.
func (k *Key) Compare(x *Key) int { return strings.Compare(k.Name(), x.Name()) }

// isRemoved reports whether k has been removed from the store. Heaps and write lists may still point to a removed
// key.
func (k *Key) isRemoved() bool { return k.dueAt == removed }

// endsAt returns the key's next deadline. For a live entry, that is the time at which it expires. For a tombstone
// or expired record, it is the time at which Store.collect should handle it.
func (k *Key) endsAt() int64 {
	if k.Record.State == wire.Live {
		return k.Record.Expires()
	}
	return k.dueAt
}

// RejectsOlderFor returns how many nanoseconds after now the key must still reject older writes. [due.Never] means
// forever.
func (k *Key) RejectsOlderFor(now int64) int64 {
	if k.RejectOlderUntil == due.Never {
		return due.Never
	}
	return max(0, k.RejectOlderUntil-now)
}

// OutOfOrder returns the origin of the key's record if the record is above that origin's high-water mark. Otherwise
// it returns nil.
func (k *Key) OutOfOrder() *Origin {
	if k.more == nil {
		return nil
	}
	return k.more.outOfOrderIn
}
