package announce

import (
	"math/bits"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// The logical counter of an announced entry's timestamp marks the entry, and says how long before the wall time of the
// timestamp its announcement was made (rule J1 in docs/internals/protocol.md). No other write has a counter of more than a few
// hundred.
//
// A field of its own would not do. Nodes forward and persist an unknown field, but drop it when they republish the
// entry, as they do with the entries on their disks (rule X1 in docs/internals/protocol.md). The announcement would then look like an
// ordinary entry of a live node, and stay visible until its TTL ends. The timestamp survives; see IsRepublished.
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
	mantissa := int32(d >> exponent)
	return wire.Stamp{Wall: wall, Logical: announcedMark | int32(exponent)<<mantissaBits | mantissa}
}

// wallAfter returns the lowest wall time with which a write replaces a record that has the given one.
func wallAfter(wall int64) int64 {
	return max(wall, wall+1) // the sum overflows for a record that nothing can replace
}

// newWithdrawal returns the command that deletes the announced entry rec, but no later announcement.
func newWithdrawal(rec *core.Record) core.Command {
	return core.Command{
		Op:      core.OpDelete,
		Key:     rec.Key(),
		Stamp:   wire.Stamp{Wall: wallAfter(rec.Stamp().Wall)},
		Bounded: true,
	}
}

// IsAnnounced reports whether rec, which must not be nil, is a live entry that was written for an announcement.
func IsAnnounced(rec *core.Record) bool {
	return rec.IsAnnounced() && rec.State == wire.Live && !syskeys.IsReserved(rec.Key())
}

// At returns the time at which the live entry rec was announced or, for any other entry, written, in Unix nanoseconds.
func At(rec *core.Record) int64 {
	s := rec.Stamp()
	if !IsAnnounced(rec) {
		return s.Wall
	}

	exponent := (s.Logical & (announcedMark - 1)) >> mantissaBits
	mantissa := s.Logical & (1<<mantissaBits - 1)
	return s.Wall - int64(mantissa)<<exponent
}

// IsRepublished reports whether a node has written the announced entry rec again as its own, as it does after a change of its
// ID. That node is alive, but may not have announced the key. Such
// a record states the age that the entry had by then, whereas a Publisher always states announcedAge.
func IsRepublished(rec *core.Record) bool {
	return rec.StatedAge() > announcedAge
}
