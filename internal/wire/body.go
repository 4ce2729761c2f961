package wire

import (
	"encoding/binary"
	"hash/crc32"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"
)

// Body is what of an info is the same on every node: immutable, and shared by the store, readers and frames.
//
// Nodes forward fields that they do not know, but drop them if they write the info again. A new field takes
// this way:
//
//   - Its bytes: Info in gossip.proto, and in this package tags.go, parsedInfo.parse, Body.cut,
//     Body.encode and Body.Expired.
//   - To the disk: the same bytes, as long as Body.Encoded keeps the field.
//   - From the writer: gossip/info.go has Info. Only AddInfos and Key.SetAll take it from callers. In
//     gossip/writes.go, addOne makes a core.Command of it, and submit has to bound the field (see
//     [MaxExtra]). In internal/core/write.go, the functions "writeAs" and "again" copy between Command and
//     Body.
//   - Where equal values count as the same info: writeVersion in internal/core/write.go, kindOf in
//     internal/core/store/store.go, and View.decode in gossip/view.go. View.replace makes a new Info, which
//     would lack the field.
//   - To the reader: gossip/reads.go makes an Info of a record, or of a pendingWrite (inbox.go).
//   - Out of the process: gossip/infos_json.go, gossip/inspect, and the API and the backups of
//     examples/gossipd.
type Body struct {
	bytes string // the map entry's key field, then the Info's stable fields, as they stand on the wire

	// Offsets of the key and the value in bytes. As strings, the two would take 24 bytes more in each
	// Body, and the garbage collector would follow three pointers instead of one.
	key, split      uint32 // the Info's fields begin at split, where the key ends
	value, valueEnd uint32

	hash  uint64 // HashKey of the key
	Node  uint64
	Seq   uint64
	Stamp Stamp
	TTL   int64 // nanoseconds; 0: for ever
	Keep  int64 // nanoseconds; see gossippb.Info

	// Horizon is a wall time in nanoseconds that orders values against old deletions; see gossippb.Info.
	Horizon int64

	State State
	Again bool  // the origin had written the key before
	Tag   int32 // passed on; nodes neither set nor show it
}

// Key returns the key, which shares the memory of the Body.
func (b *Body) Key() string { return b.bytes[b.key:b.split] }

// KeyHash returns [HashKey] of the key.
func (b *Body) KeyHash() uint64 { return b.hash }

// Value returns the value, which shares the memory of the Body.
func (b *Body) Value() string { return b.bytes[b.value:b.valueEnd] }

// With returns b with a key and a value, and encodes it. The key must be UTF-8 and not empty, Node and Seq
// not 0, TTL and Keep not negative, for [Decode] to take the info. Only a [Live] info has a value: that of
// another is dropped.
func (b Body) With(key, value string) Body {
	b.encode(key, value)
	return b
}

func (b *Body) encode(key, value string) {
	if b.State != Live {
		value = ""
	}
	var headRoom [32]byte // more than head takes
	var restRoom [128]byte

	// What stands behind the value: the rest of the Value message, and that of the Info.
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

	// What stands before the key, and between key and value.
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

	b.bytes = unsafe.String(unsafe.SliceData(all), len(all)) // nobody else has all
	b.key, b.split = uint32(keyAt), uint32(split)
	b.value, b.valueEnd = uint32(valueEnd-len(value)), uint32(valueEnd)
	b.hash = HashKey(key)
}

// Encoded returns b encoded anew, after a change of its fields. Unknown fields are dropped.
func (b Body) Encoded() Body { return b.With(b.Key(), b.Value()) }

// Expired returns the expired record of an info: its place in the order without its value. Unknown fields are
// dropped with the value, for which they may have spoken.
func (b *Body) Expired() Body {
	expired := *b
	expired.State = Expired
	expired.encode(b.Key(), "")
	return expired
}
