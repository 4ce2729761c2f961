package ratelimit

import (
	"math"
	"reflect"
	"slices"
	"testing"
	"time"
)

func FuzzDecodeReport(f *testing.F) {
	valid, _ := encodeReport(7, []record{{id: 1, counts: counts{1, 2}, used: 3}, {id: 2, counts: counts{math.MaxUint64, math.MaxUint64}}}, math.MaxInt)
	f.Add(valid)
	f.Add(valid[:len(valid)-1])
	f.Add([]byte{formatVersion, 0x80})
	f.Fuzz(func(t *testing.T, value []byte) {
		_, records, ok := decodeReport(value)
		if !ok {
			return
		}
		encoded, _ := encodeReport(0, records, math.MaxInt)
		if _, again, ok := decodeReport(encoded); !ok || !slices.Equal(again, records) {
			t.Fatalf("decodeReport(encodeReport(%v)) = %v, %t", records, again, ok)
		}

		// Whatever peers have said, the tenant is admitted again and its bucket is freed.
		r, b := &rules{limit: 10, rate: 10, nodes: 3, interval: minInterval}, &bucket{tokens: 10}
		for _, rec := range records {
			b.merge(r, rec, 0)
			b.take(r, 1)
		}
		b.pending = counts{}
		if b.advance(r, time.Minute); !b.isIdle(r) || !b.take(r, 1) {
			t.Fatalf("a minute after %v, the bucket is %+v, want a full one", records, b)
		}
	})
}

func FuzzDecodeSnapshot(f *testing.F) {
	valid := snapshot{isComplete: true, limit: 10, buckets: []usage{{1, 2500}, {2, math.MaxUint64}}}.encode()
	f.Add(valid)
	f.Add(valid[:len(valid)-1])
	f.Add([]byte{snapshotVersion, 0, 0})
	f.Fuzz(func(t *testing.T, value []byte) {
		s, ok := decodeSnapshot(value)
		if !ok {
			return
		}
		if again, ok := decodeSnapshot(s.encode()); !ok || !reflect.DeepEqual(again, s) {
			t.Fatalf("decodeSnapshot(encode(%v)) = %v, %t", s, again, ok)
		}
	})
}
