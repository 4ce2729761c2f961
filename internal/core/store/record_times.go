package store

import (
	"cmp"

	"github.com/grapevine-go/grapevine/internal/core/due"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// The fields Keep and Horizon have several meanings, because nodes copy only the fields that they know when they
// expire or republish an entry. This file decodes them. Other code reads them only to copy, compare or merge records.
//
//	Field    Record                       Meaning                                            Decoded by
//	Keep     tombstone                    the lifetime left to the values that it replaced   IsBounded, neededUntil
//	Keep     value, if Keep exceeds TTL   the same                                           HasReplacedLongerLived, neededUntil
//	Keep     any other value              its age when it was published                      StatedAge, AgeAtWrite
//	Horizon  tombstone                    the time of the deletion                           StatedDeletionTime, EndedAt
//	Horizon  value                        the time up to which it ignores deletions          IgnoresDeletionsTo
//
// An expired record has the fields of the value that it was. Core.writeAs encodes them.

// IsBounded reports whether r is a tombstone that has replaced only values with a limited lifetime. Its Keep and its TTL
// both say when the last of them expires. Any other tombstone has no Keep.
func (r *Record) IsBounded() bool { return r.State == wire.Tombstone && r.Keep() != 0 }

// IsWithdrawal reports whether r is the bounded tombstone of an announced entry. Its writer makes it last for a whole
// AnnouncedTTL, however old the entry was, so that the order of the deadlines is the order of deletion.
func (r *Record) IsWithdrawal() bool { return r.State == wire.Tombstone && r.Keep() == AnnouncedTTL }

// HasReplacedLongerLived reports whether r, which has a TTL, has replaced a tombstone or a value that would have outlived it.
func (r *Record) HasReplacedLongerLived() bool { return r.Keep() > r.TTL() }

// StatedAge returns the age in nanoseconds with which r, a value with a TTL, was published. It is 0 if Keep has the other meaning.
func (r *Record) StatedAge() int64 {
	if r.HasReplacedLongerLived() {
		return 0
	}
	return r.Keep()
}

// AgeAtWrite is like StatedAge for any record, but is an estimate: it takes Keep for an age if r was at least that old on
// arrival. The result is 0 unless the application supplied the timestamp of the write, or a node republished it.
func (r *Record) AgeAtWrite() int64 {
	if r.Keep() > r.Taken-r.Born {
		return 0
	}
	return r.Keep()
}

// rejectOlderUntil returns the monotonic time until which the writer of r asked for older writes of the key to be
// rejected, or 0 if it set no such time.
func (r *Record) rejectOlderUntil() int64 {
	switch {
	case r.State == wire.Tombstone:
		return r.Expires()
	case r.Keep() != 0:
		return After(r.Born, r.Keep())
	}
	return 0
}

// neededUntil returns the monotonic time from which the dead record r has no older value to reject, or [due.Never] for
// an ordinary tombstone, which cannot know that.
func (r *Record) neededUntil() int64 {
	switch {
	case r.IsBounded():
		return After(r.Born, r.Keep()+r.grace())
	case r.State == wire.Expired:
		return After(r.Born, r.Keep())
	}
	return due.Never
}

// grace returns the nanoseconds by which the bounded tombstone r outlasts the values that it replaced. A copy of a value
// can expire late, because its age does not include the time that it has spent in transit.
func (r *Record) grace() int64 {
	if r.Keep() > MaxDuration {
		return 0 // the sum could overflow
	}
	return min(r.Keep(), maxGrace)
}

// IgnoresDeletionsTo returns the wall time up to which deletions do not apply to r, whatever their timestamps. It is 0 for a
// tombstone, and for a value to which all deletions apply.
func (r *Record) IgnoresDeletionsTo() int64 {
	if r.State == wire.Tombstone {
		return 0
	}
	return r.Horizon()
}

// StatedDeletionTime returns the wall time at which the tombstone r was made, or 0 if its timestamp says that.
func (r *Record) StatedDeletionTime() int64 {
	if r.State != wire.Tombstone {
		return 0
	}
	return r.Horizon()
}

// Ended returns the monotonic time at which the dead record r was deleted or expired.
func (r *Record) Ended(now int64) int64 {
	if r.State == wire.Expired {
		return min(r.Expires(), now)
	}
	return r.Born
}

// EndedAt returns the wall time at which r's key was deleted, or at which r expires. A value expires later than
// IgnoresDeletionsTo, or a live copy of it would ignore its own expiry.
func (r *Record) EndedAt() int64 {
	if r.State == wire.Tombstone {
		return cmp.Or(r.StatedDeletionTime(), r.Stamp().Wall)
	}
	return max(After(r.Stamp().Wall, r.TTL()), After(r.IgnoresDeletionsTo(), 1))
}

// DeletedAt returns the wall time that stands for the dead record r in [Store.Collected]. The timestamp alone may be in the
// future.
func (r *Record) DeletedAt() int64 { return min(r.Stamp().Wall, r.EndedAt()) }
