package store_test

import (
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// TestRecordHoldsItsBody checks every combination of optional fields, with keys and values on both sides of the sizes
// at which the layout changes. With -race, the runtime also checks that no pointer leaves its allocation.
func TestRecordHoldsItsBody(t *testing.T) {
	unknown := new(wire.Unknown)
	for fields := range int64(1 << 7) {
		for _, key := range []int{0, 1, 8, 255, 256} {
			for _, value := range []int{0, 1, 16, 1024, 1025, 1 << 16} {
				body := wire.Body{
					Node: 1, Seq: 2, Stamp: wire.Stamp{Wall: 3, Logical: -4}, Again: true,
					TTL: fields & 1, Keep: fields & 2, Horizon: fields & 4, Tag: int32(fields & 8), ExposedSince: fields & 64,
				}.With(strings.Repeat("k", key), strings.Repeat("v", value))
				if fields&16 != 0 {
					body.Unknown = unknown
				}
				if fields&32 != 0 {
					body.Author = wire.Run{Node: 10, Incarnation: 11}
				}
				rec := store.NewRecord(body)
				rec.Incarnation, rec.Born, rec.Taken, rec.Hops, rec.From, rec.Class, rec.Amended = 5, 6, 7, 8, 9, store.Aged, true
				clone := rec.Clone()
				if rec.Body() != body || clone.Body() != body {
					t.Fatalf("fields %07b, %d-byte key, %d-byte value: the record or its clone has another body", fields, key, value)
				}
				if clone.Incarnation != 5 || clone.Born != 6 || clone.Taken != 7 || clone.Hops != 8 || clone.From != 9 ||
					clone.Class != store.Aged || !clone.Amended {
					t.Fatalf("the clone of %+v is %+v", rec, clone)
				}
			}
		}
	}
}
