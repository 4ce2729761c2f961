package infodb_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// The node has garbage-collected a tombstone that it has yet to store.
func TestCompactStoresForgottenDeletion(t *testing.T) {
	s := newStore()
	n := s.start(t)
	n.put(t, "gone", "secret")
	recs := []*core.Record{n.change("gone", "")}
	delete(n.memory, "gone")
	must(t, n.Compact(t.Context(), note, n.memory, recs))
	if v, ok := s.values(t)["gone"]; ok {
		t.Errorf("Compact has confirmed the deletion, but a start finds %q", v)
	}
}

// retryWrite repeats a write as persist does, and returns how long that has taken.
func retryWrite(t *testing.T, n *node, recs []*core.Record) (took time.Duration, err error) {
	s := n.s
	began := s.elapsed
	for try := range 8 {
		if try == 5 {
			memory := n.memory
			n = s.start(t)
			n.memory = memory
		}
		if err = n.tryAppend(t, recs...); err == nil {
			break
		}
		if stored, _ := n.AppendToFull(t.Context(), note, recs); stored {
			return s.elapsed - began, nil
		}
		if err = n.Compact(t.Context(), note, n.memory, recs); err == nil {
			break
		}
		t.Logf("try %d, after %v: %v; %d bytes are free, spares: %v", try, s.elapsed-began, err, s.quota-s.size(), s.keys("gossip.spare."))
		n.idle(t, 30*time.Second)
	}
	return s.elapsed - began, err
}

// Two processes have stored the same small entries, whose values grow later.
func TestFullStoreWithGrownSharedKeys(t *testing.T) {
	for _, overlap := range []bool{false, true} {
		t.Run(fmt.Sprint("overlap=", overlap), func(t *testing.T) {
			s := newStore()
			old, n := s.start(t), s.start(t)
			var recs []*core.Record
			for i := range 600 {
				recs = append(recs, n.change(fmt.Sprint("k", i), fmt.Sprintf("%300s", "pending")))
			}
			if overlap {
				must(t, old.Append(t.Context(), note, recs))
			}
			must(t, n.Append(t.Context(), note, recs))
			n.idle(t, 5*time.Second)
			n.fill(t, 2000, 10_000)
			n.idle(t, 5*time.Minute)
			s.quota = s.size() * 10 / 9
			for round := range 2 {
				recs = fillUp(t, n, func(i int) int { return (i*7 + round) % 2000 })
				if took, err := retryWrite(t, n, recs); err != nil {
					t.Fatalf("round %d: a write of 20 KB still fails after %v: %v; Rewrite = %v", round, took, err, n.rewrite(t))
				}
			}
		})
	}
}

// writtenOldStore returns a store of the old layout whose chunks are those that write has stored.
func writtenOldStore(t *testing.T, write func(n *node)) *store {
	src := newStore()
	write(src.start(t))
	var chunks []string
	for _, key := range src.segments() {
		_, chunk, _ := bytes.Cut(src.rows[key], []byte("\n"))
		chunks = append(chunks, string(chunk))
	}
	s := oldStore(t, 1, len(chunks)+1, chunks...)
	s.stamp, s.elapsed = src.stamp, src.elapsed+time.Minute
	return s
}

// The later chunks of an upgraded store overwrite entries of the earlier ones.
func TestFullStoreWithOldOverwrites(t *testing.T) {
	shortrun.Skip(t, "rewrites tens of megabytes")
	s := writtenOldStore(t, func(n *node) {
		n.fill(t, 6000, 10_000)
		n.fill(t, 1400, 10_000)
	})
	s.quota = s.size() * 10 / 9
	n := s.start(t)
	n.idle(t, 2*time.Minute)
	_, _ = n.Refresh(t.Context(), owner.Cluster, true, false)
	recs := fillUp(t, n, func(i int) int { return 1400 + i*7%4600 })
	if took, err := retryWrite(t, n, recs); err != nil || took > 2*time.Minute {
		t.Errorf("a write of 20 KB = %v after %v, want nil within two minutes", err, took)
	}
}

// Two small chunks of an upgraded store have the same keys, whose values have grown since.
func TestFullStoreWithGrownOldKeys(t *testing.T) {
	s := writtenOldStore(t, func(n *node) {
		n.fill(t, 300, 5)
		n.fill(t, 300, 6)
		n.fill(t, 2000, 10_000)
	})
	s.quota = (s.size() + 1<<20) * 10 / 9
	n := s.start(t)
	n.idle(t, 2*time.Minute)
	_, _ = n.Refresh(t.Context(), owner.Cluster, true, false)
	recs := fillUp(t, n, func(i int) int { return i * 7 % 2000 })
	if took, err := retryWrite(t, n, recs); err != nil {
		t.Errorf("a write of 20 KB still fails after %v: %v; Rewrite = %v", took, err, n.rewrite(t))
	}
}

// One process overwrites two entries every two seconds. No call fails, except for lack of room.
func TestFullStoreWithLongTail(t *testing.T) {
	shortrun.Skip(t, "rewrites tens of megabytes")
	s := newStore()
	n := s.start(t)
	n.fill(t, 600, 300)
	n.fill(t, 2000, 10_000)
	n.idle(t, 5*time.Minute)
	s.quota = s.size() * 10 / 9
	for round := range 12 {
		recs := fillUp(t, n, func(i int) int { return (i*7 + round) % 2000 })
		if n.Compact(t.Context(), note, n.memory, recs) == nil {
			continue
		}
		if took, err := retryWrite(t, n, recs); err != nil {
			t.Fatalf("round %d: a write of 20 KB still fails after %v: %v; Rewrite = %v", round, took, err, n.rewrite(t))
		}
	}
}
