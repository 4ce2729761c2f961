package announce

import (
	"math/bits"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// The logical counter of an announced entry's timestamp marks the entry, and says how long before the wall time of the
// timestamp its announcement was made. A field of its own would not do, because earlier releases drop unknown fields when
// they forward or persist an entry. No other write has a counter of more than a few hundred.
//
// The counter is announcedMark plus a duration in nanoseconds, as a floating-point number. The duration is rounded down,
// so an announcement never appears earlier than it is. Otherwise two nodes could each take their own for the later one.
const (
	announcedMark = core.AnnouncedMark
	mantissaBits  = 22 // leaves six bits for the exponent
)

// announcedAge is the age, in nanoseconds, with which a node writes its announcements. With an age of zero, the TTL would
// count from the timestamp, which a refresh hardly advances.
const announcedAge = 1

// announcedStamp returns the timestamp with the given wall time for an announcement made at the time at, which is not later.
func announcedStamp(wall, at int64) wire.Stamp {
	d := uint64(wall - at)
	exponent := max(0, bits.Len64(d)-mantissaBits)
	return wire.Stamp{Wall: wall, Logical: announcedMark | int32(exponent)<<mantissaBits | int32(d>>exponent)}
}

// wallAfter returns the lowest wall time with which a write replaces a record that has the given one.
func wallAfter(wall int64) int64 {
	return max(wall, wall+1) // the sum overflows for a record that nothing can replace
}

// newWithdrawal returns the command that deletes the announced entry rec, but no later announcement.
func newWithdrawal(rec *core.Record) core.Command {
	stamp := wire.Stamp{Wall: wallAfter(rec.Stamp().Wall)}
	return core.Command{Op: core.OpDelete, Key: rec.Key(), Stamp: stamp, Bounded: true}
}

// IsAnnounced reports whether rec is a live entry that was written by Announce.
func IsAnnounced(rec *core.Record) bool {
	return rec.IsAnnounced() && rec.State == wire.Live && !syskeys.IsReserved(rec.Key())
}

// At returns the time at which the live entry rec was announced or, for any other entry, written.
func At(rec *core.Record) int64 {
	s := rec.Stamp()
	if !IsAnnounced(rec) {
		return s.Wall
	}
	exponent, mantissa := s.Logical&(announcedMark-1)>>mantissaBits, s.Logical&(1<<mantissaBits-1)
	return s.Wall - int64(mantissa)<<exponent
}

// IsRepublished reports whether a node has written the announced entry rec again as its own, as it does after a
// change of its ID, and as earlier releases do with the entries on their disks. That node is alive, but may not have announced
// the key. The record then carries the age that it had.
func IsRepublished(rec *core.Record) bool { return rec.StatedAge() > announcedAge }
