package ratelimit

import (
	"math"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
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
		r, b := &rules{nodes: 3, interval: minInterval}, &bucket{quota: newQuota(10, time.Second), tokens: 10}
		for _, rec := range records {
			b.merge(r, rec, 0, false)
			b.take(r, 1)
		}
		b.pending = counts{}
		b.advance(r, time.Minute)
		if !b.isIdle() || !b.take(r, 1) {
			t.Fatalf("a minute after %v, the bucket is %+v, want a full one", records, b)
		}
	})
}

func FuzzDecodeSnapshot(f *testing.F) {
	q := newQuota(10, time.Second)
	s := snapshot{isComplete: true, defaultQuota: q, buckets: []usage{{id: 1, parts: 2500, quota: q},
		{id: 2, parts: math.MaxUint64, quota: newQuota(1, math.MaxInt64), former: formerUsage{math.MaxUint64, maxMillis, maxMillis}}}}
	s.sequences = map[gossip.NodeID]uint64{1: 7, 300: math.MaxUint64}
	valid := s.encode()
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

		// Whatever a snapshot has said, a change of the quota leaves a debt of one period at most.
		for _, u := range s.buckets {
			b := &bucket{quota: q, tokens: q.limit}
			b.tokens -= u.convert(b, 0)
			b.setQuota(&rules{}, newQuota(5, time.Hour))
			if !(-5 <= b.tokens && b.tokens <= 5) {
				t.Fatalf("after %+v, the bucket has %v of 5 tokens", u, b.tokens)
			}
		}
	})
}
