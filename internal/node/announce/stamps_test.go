package announce

import (
	"math"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func newRecord(key string, stamp wire.Stamp, state wire.State) *core.Record {
	return core.NewRecord(wire.Body{Stamp: stamp, State: state}.With(key, ""))
}

// Rule J1.
func TestStampDatesAnnouncement(t *testing.T) {
	const wall = int64(1_767_225_600 * time.Second)
	for _, age := range []int64{0, 1, 1<<22 - 1, 1 << 22, 1<<22 + 1, int64(time.Hour) + 1, wall} {
		rec := newRecord("k", announcedStamp(wall, wall-age), wire.Live)
		if !IsAnnounced(rec) {
			t.Errorf("IsAnnounced = false for an announcement of age %d, want true", age)
		}
		tolerance := age >> 21
		if late := At(rec) - (wall - age); late < 0 || late > tolerance {
			t.Errorf("At is %d ns late for an announcement of age %d, want 0 to %d", late, age, tolerance)
		}
	}
}

func TestOtherRecordsAreNotAnnounced(t *testing.T) {
	marked := announcedStamp(1000, 900)
	for name, rec := range map[string]*core.Record{
		"ordinary entry": newRecord("k", wire.Stamp{Wall: 1000, Logical: 100}, wire.Live),
		"expired record": newRecord("k", marked, wire.Expired),
		"reserved key":   newRecord(syskeys.Descriptor(1), marked, wire.Live),
	} {
		if IsAnnounced(rec) || At(rec) != 1000 {
			t.Errorf("%s: IsAnnounced = %t and At = %d, want false and 1000", name, IsAnnounced(rec), At(rec))
		}
	}
}

func TestWallAfterDoesNotOverflow(t *testing.T) {
	if got := wallAfter(math.MaxInt64); got != math.MaxInt64 {
		t.Errorf("wallAfter(MaxInt64) = %d, want MaxInt64", got)
	}
}
