package store

import "github.com/grapevine-go/grapevine/internal/wire"

// EntryOverhead is the number of bytes that a record counts in addition to its key and value. It approximates the
// heap that the record and its index entries use. It is a constant, and not measured, because a writer predicts
// from its own count whether other nodes have room, so all nodes must count alike on every platform.
const EntryOverhead = 200

// EntryBytes returns the number of bytes that a record counts, given the lengths of its key and value.
func EntryBytes(key, value int) int64 { return int64(key) + int64(value) + EntryOverhead }

// LiveBytes returns the number of bytes that r counts toward the limit on live entries. It is 0 if r is nil, a
// tombstone or an expired record.
func (r *Record) LiveBytes() int64 {
	if r == nil || r.State != wire.Live {
		return 0
	}
	return EntryBytes(len(r.Key()), len(r.Value()))
}
