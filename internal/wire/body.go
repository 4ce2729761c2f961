package wire

import (
	"encoding/binary"
	"hash/crc32"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"
)

// Body is the part of an entry that is the same on every node. It is immutable, so the store, readers and outgoing
// frames can share it.
//
// Nodes forward fields that they do not know, but drop them if they republish the entry. Adding a field involves
// these places:
//
//   - Encoding: Info in gossip.proto, and in this package tags.go, parsedInfo.parse, Body.cut, Body.encode and
//     Body.Expired.
//   - Persistence: the same bytes are written to disk, provided that Body.Encoded preserves the field.
//   - Writing: gossip.Info, which only AddInfos and Key.SetAll accept from callers. Package gossip turns it into a
//     core.Command and must limit the field's size (see [MaxExtra]). The core copies between Command and Body, both
//     for a new write and when it republishes an entry.
//   - Comparing: every place that treats equal values as the same entry. These are the core's handling of versioned
//     writes, kindOf in package store, and gossip.View, which also builds new Info values that would omit the
//     field.
//   - Reading: package gossip builds an Info from a record or from a pending write.
//   - Exporting: the JSON form in package gossip, package gossip/inspect, and the API and backups of gossipd.
type Body struct {
	bytes string // the encoded key field, followed by the Info fields that do not change per hop

	// The key and the value are stored as offsets into bytes. Two strings would make each Body 24 bytes larger, and
	// give the garbage collector three pointers to follow instead of one.
	key, split      uint32 // the key is bytes[key:split], and the Info's fields start at split
	value, valueEnd uint32

	hash  uint64 // HashKey of the key
	Node  uint64
	Seq   uint64
	Stamp Stamp
	TTL   int64 // in nanoseconds; 0 means that the entry never expires
	Keep  int64 // nanoseconds for which older writes of the key must be rejected; see gossippb.Info

	// Horizon is a wall time in Unix nanoseconds. A value that is restored from a backup sets it, and then ignores
	// deletions made at or before that time. In a tombstone, it is the time of the deletion. See gossippb.Info.
	Horizon int64

	State State
	Again bool  // whether the origin had written the key before
	Tag   int32 // forwarded unchanged; nodes neither set nor expose it
}

// Key returns the key. The string shares memory with b.
func (b *Body) Key() string { return b.bytes[b.key:b.split] }

// KeyHash returns the cached result of [HashKey] for the key.
func (b *Body) KeyHash() uint64 { return b.hash }

// Value returns the value. The string shares memory with b.
func (b *Body) Value() string { return b.bytes[b.value:b.valueEnd] }

// With returns a copy of b that is encoded with the given key and value. The value is dropped unless b.State is
// [Live].
//
// [Decode] accepts the result only if the key is non-empty UTF-8, Node and Seq are nonzero, and TTL and Keep are
// not negative.
func (b Body) With(key, value string) Body {
	b.encode(key, value)
	return b
}

func (b *Body) encode(key, value string) {
	if b.State != Live {
		value = ""
	}
	var headRoom [32]byte // large enough for head, which therefore stays on the stack
	var restRoom [128]byte

	// rest is everything after the value: the remaining fields of the Value message, then those of the Info.
	rest := append(restRoom[:0], valueChecksum, 0, 0, 0, 0)
	if b.Stamp != (Stamp{}) {
		rest = append(rest, valueTimestamp, 0)
		at := len(rest)
		rest = appendUint(rest, timestampWall, uint64(b.Stamp.Wall))
		rest = appendUint(rest, timestampLogical, uint64(b.Stamp.Logical))
		rest[at-1] = byte(len(rest) - at)
	}
	rest = appendUint(rest, valueTag, uint64(b.Tag))
	valueSize := len(rest)
	rest = appendUint(rest, infoNodeID, b.Node)
	rest = appendUint(rest, infoSeq, b.Seq)
	rest = appendUint(rest, infoTTL, uint64(b.TTL))
	rest = appendUint(rest, infoKeep, uint64(b.Keep))
	rest = appendUint(rest, infoState, uint64(b.State))
	rest = appendBool(rest, infoAgain, b.Again)
	rest = appendUint(rest, infoHorizon, uint64(b.Horizon))

	// head is everything before the key, followed by everything between the key and the value.
	head := protowire.AppendVarint(append(headRoom[:0], entryKey), uint64(len(key)))
	keyAt := len(head)
	if value != "" {
		valueSize += 1 + protowire.SizeBytes(len(value))
	}
	head = protowire.AppendVarint(append(head, infoValue), uint64(valueSize))
	if value != "" {
		head = protowire.AppendVarint(append(head, valueRawBytes), uint64(len(value)))
	}

	all := make([]byte, 0, len(head)+len(key)+len(value)+len(rest))
	all = append(append(all, head[:keyAt]...), key...)
	split := len(all)
	all = append(append(all, head[keyAt:]...), value...)
	valueEnd := len(all)
	all = append(all, rest...)
	sum := crc32.Update(crc32.ChecksumIEEE(all[keyAt:split]), crc32.IEEETable, all[valueEnd-len(value):valueEnd])
	binary.LittleEndian.PutUint32(all[valueEnd+1:], sum)

	b.bytes = unsafe.String(unsafe.SliceData(all), len(all)) // safe because the slice is never modified again
	b.key, b.split = uint32(keyAt), uint32(split)
	b.value, b.valueEnd = uint32(valueEnd-len(value)), uint32(valueEnd)
	b.hash = HashKey(key)
}

// Encoded returns a re-encoded copy of b. Call it after changing a field. Unknown fields are dropped.
func (b Body) Encoded() Body { return b.With(b.Key(), b.Value()) }

// Expired returns the expired record for b, which keeps the key and the timestamp but has no value. Unknown fields
// are dropped too, because they may describe the value.
func (b *Body) Expired() Body {
	expired := *b
	expired.State = Expired
	expired.encode(b.Key(), "")
	return expired
}
