package infodb_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// One write changes 300 neighboring entries, whose values grow by 5%. No call fails, except for lack of room.
func TestFullStoreWithGrownValues(t *testing.T) {
	for _, size := range []int{10_000, 10_500} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			s := newStore()
			n := s.start(t)
			n.fill(t, 1500, 10_000)
			n.idle(t, 5*time.Minute)
			s.quota = (n.Size() + 300*500) * 100 / 89
			var recs []*core.Record
			for i := range 300 {
				recs = append(recs, n.change(fmt.Sprint("k", i), strings.Repeat("x", size)))
			}
			for round := range 3 {
				took, err := retryWrite(t, n, recs)
				if err == nil {
					n.check(t)
					return
				}
				t.Logf("round %d: %v after %v", round, err, took)
			}
			t.Errorf("the write fails for good; Rewrite = %v", n.rewrite(t))
		})
	}
}

// An earlier release has left one chunk below its range, whose values have grown since.
func TestFullStoreWithGrownKeysBelowRange(t *testing.T) {
	shortrun.Skip(t, "rewrites tens of megabytes")
	for _, first := range []int{1, 2} {
		t.Run(fmt.Sprint("first=", first), func(t *testing.T) {
			s := writtenOldStore(t, func(n *node) {
				n.fill(t, 1200, 5)
				n.fill(t, 2000, 10_000)
			})
			for _, key := range []string{"gossip.infos", "gossip.infos.copy"} {
				s.rows[key] = []byte(strings.Replace(string(s.rows[key]), `"first":1`, fmt.Sprint(`"first":`, first), 1))
			}
			s.quota = s.size() * 100 / 89
			n := s.start(t)
			n.idle(t, 2*time.Minute)
			_, _ = n.Refresh(t.Context(), owner.Cluster, true, false)
			for round := range 2 {
				recs := fillUp(t, n, func(i int) int { return 1200 + (i*7+round*50)%800 })
				if took, err := retryWrite(t, n, recs); err != nil || took > 3*time.Minute {
					t.Fatalf("round %d: a write of 20 KB = %v after %v, want nil within three minutes", round, err, took)
				}
			}
		})
	}
}

// Chunk 1 is below the range but newer than chunk 2, which has the confirmed value. Chunk 3 is a failed write, which a late call deletes.
func TestKeyStaysWithChunkInRange(t *testing.T) {
	for _, isNewer := range []bool{false, true} {
		t.Run(fmt.Sprint("isNewer=", isNewer), func(t *testing.T) {
			s := writtenOldStore(t, func(n *node) {
				n.put(t, "k", "confirmed")
				n.put(t, "k", "confirmed")
				must(t, n.tryAppend(t, n.change("k", "failed"), n.change("big", strings.Repeat("b", 400_000))))
			})
			if isNewer {
				s.rows["gossip.infos.1"], s.rows["gossip.infos.2"] = s.rows["gossip.infos.2"], s.rows["gossip.infos.1"]
			}
			for _, key := range []string{"gossip.infos", "gossip.infos.copy"} {
				s.rows[key] = []byte(strings.Replace(string(s.rows[key]), `"first":1`, `"first":2`, 1))
			}
			n := s.start(t)
			s.elapsed += time.Minute
			_, _ = n.Refresh(t.Context(), owner.Cluster, true, false)
			must(t, n.Compact(t.Context(), note, n.memory, nil))
			n.idle(t, 2*time.Minute)
			delete(s.rows, "gossip.infos.3")
			if _, ok := s.values(t)["k"]; !ok {
				t.Errorf("k is lost; the store has %v", s.keys("gossip."))
			}
		})
	}
}

// A burst lets small values grow beyond the capacity of the store. After a restart, the user deletes entries in order to make room.
func TestGrowthLeavesTheSpare(t *testing.T) {
	for _, count := range shortrun.Rows(2, []int{100, 600}) {
		t.Run(fmt.Sprint(count), func(t *testing.T) { testGrowthLeavesTheSpare(t, count) })
	}
}

func testGrowthLeavesTheSpare(t *testing.T, count int) {
	s := newStore()
	n := s.start(t)
	n.fill(t, 1500, 10_000)
	var recs []*core.Record
	for i := range count {
		recs = append(recs, n.change(fmt.Sprint("g", i), "small"))
	}
	must(t, n.tryAppend(t, recs...))
	n.idle(t, 5*time.Minute)
	s.quota = s.size() + 200_000
	recs = nil
	for i := range count {
		recs = append(recs, n.change(fmt.Sprint("g", i), strings.Repeat("x", 10_000)))
	}
	_, err := retryWrite(t, n, recs)
	t.Logf("the burst = %v; free: %d, spares: %v", err, s.quota-s.size(), s.keys("gossip.spare."))
	n = s.start(t)
	n.idle(t, 5*time.Minute)
	recs = nil
	for i := range 300 {
		recs = append(recs, n.change(fmt.Sprint("k", i*5), ""))
	}
	for range 3 {
		if _, err = retryWrite(t, n, recs); err == nil {
			return
		}
	}
	t.Errorf("deleting 3 MB fails for good: %v; Rewrite = %v; free: %d, spares: %v", err, n.rewrite(t), s.quota-s.size(), s.keys("gossip.spare."))
}

// Chunk 1 has the value, and chunk 2 the confirmed deletion. Chunk 3 is a failed write that repeats it, and which a late call deletes.
func TestDroppedTombstoneStaysWithChunk(t *testing.T) {
	for _, isDropped := range []bool{false, true} {
		t.Run(fmt.Sprint("isDropped=", isDropped), func(t *testing.T) {
			s := writtenOldStore(t, func(n *node) {
				must(t, n.tryAppend(t, n.change("k", "secret"), n.change("a", strings.Repeat("a", 400_000))))
				n.put(t, "k", "")
				must(t, n.tryAppend(t, n.memory["k"], n.change("big", strings.Repeat("b", 400_000))))
			})
			n := s.start(t)
			s.elapsed += time.Minute
			_, _ = n.Refresh(t.Context(), owner.Cluster, true, false)
			if isDropped {
				delete(n.memory, "k")
			}
			must(t, n.Compact(t.Context(), note, n.memory, nil))
			n.idle(t, 2*time.Minute)
			delete(s.rows, "gossip.infos.3")
			if v, ok := s.values(t)["k"]; ok {
				t.Errorf("k=%s is back; the store has %v", v, s.keys("gossip."))
			}
		})
	}
}

// Each of several small segments grows by less than the threshold of the proof.
func TestFullStoreAfterSmallGrowth(t *testing.T) {
	s := newStore()
	n := s.start(t)
	n.fill(t, 1500, 10_000)
	for i := range 30 {
		n.put(t, fmt.Sprint("g", i), "small")
	}
	n.idle(t, 5*time.Minute)
	s.quota = s.size() + 10_000
	var recs []*core.Record
	for i := range 30 {
		recs = append(recs, n.change(fmt.Sprint("g", i), strings.Repeat("x", 8000)))
	}
	_, err := retryWrite(t, n, recs)
	t.Logf("the burst = %v; free: %d, spares: %v", err, s.quota-s.size(), s.keys("gossip.spare."))
	n = s.start(t)
	n.idle(t, 5*time.Minute)
	recs = nil
	for i := range 75 {
		recs = append(recs, n.change(fmt.Sprint("k", i*20), ""))
	}
	for range 2 {
		if _, err = retryWrite(t, n, recs); err == nil {
			return
		}
	}
	t.Errorf("deleting 750 KB fails for good: %v; Rewrite = %v; free: %d, spares: %v", err, n.rewrite(t), s.quota-s.size(), s.keys("gossip.spare."))
}
