package infodb_test

import (
	"testing"
	"time"
)

// The copy of the index is damaged. Chunk 1 is left over from a failed Delete, and the range begins at 3.
func TestDamagedCopyRevivesNoLeftover(t *testing.T) {
	a := body("a", "v", 1, 0)
	s := oldStore(t, 3, 12, legacyChunk(now.Wall-100*hour, a, body("gone", "v", 1, 0)), "", legacyChunk(now.Wall, a))
	s.rows["gossip.infos.copy"] = []byte("x")
	n := s.start(t)
	if got := valuesOf(n.found.Records); got["gone"] != "" || len(n.found.Damaged) > 0 || !n.found.IsReady {
		t.Errorf("values = %v, Damaged = %v, IsReady = %v; want only a, no damage and true", got, n.found.Damaged, n.found.IsReady)
	}
}

// The copy of the index is damaged, and the store has lost its first chunk.
func TestDamagedCopyHidesNoLoss(t *testing.T) {
	s := oldStore(t, 1, 12, "", numberedChunk(now.Wall, 4, 0, body("b", "v", 1, 0)))
	s.rows["gossip.infos.copy"] = []byte("x")
	if n := s.start(t); len(n.found.Damaged) == 0 || n.found.IsReady {
		t.Errorf("Damaged = %v, IsReady = %v; want damage and false", n.found.Damaged, n.found.IsReady)
	}
}

// Chunk 3 is damaged at the start, and chunk 2, whose tombstone the node has collected, a moment later.
func TestSecondDamageUndoesNoDeletion(t *testing.T) {
	s := oldStore(t, 1, 12, numberedChunk(now.Wall, 2, 0, body("gone", "v", 1, 0)), numberedChunk(now.Wall, 4, 0, body("gone", "deleted", 2, 0)), "x")
	n := s.start(t)
	delete(n.memory, "gone")
	s.rows["gossip.infos.2"] = []byte("x")
	must(t, n.rewrite(t))
	if got, ok := s.values(t)["gone"]; ok {
		t.Errorf("gone = %q, want no such entry", got)
	}
}

// Chunk 2 is damaged at the start. A backup restores a key whose tombstone is collected. A failover then loses only a later segment.
func TestFailoverAfterDamageKeepsRestoredValue(t *testing.T) {
	s := oldStore(t, 1, 12, numberedChunk(now.Wall, 2, 0, record("k", "", 0).Body()), "x")
	n := s.start(t)
	n.memory["k"] = record("k", "restored", -1000*hour)
	must(t, n.tryAppend(t, n.memory["k"]))
	s.elapsed += 20 * time.Second
	n.put(t, "new", "v")
	if s.values(t)["k"] != "restored" {
		t.Fatal("the restored value is not stored")
	}
	delete(s.rows, s.segments()[1])
	must(t, n.rewrite(t))
	if got := s.values(t)["k"]; got != "restored" {
		t.Errorf("k = %q, want restored", got)
	}
}

// The earlier release has rewritten its log as chunks 4 and 5, and stopped after deleting chunk 1. Chunk 5 is damaged.
func TestFailoverToChunksThatWereSkipped(t *testing.T) {
	a, b, old := body("a", "v", 1, 0), body("b", "v", 1, 0), now.Wall-100*hour
	c1, c2, c3 := numberedChunk(old, 2, 0, body("gone", "v", 1, 0), a), numberedChunk(old, 4, 0, body("gone", "deleted", 2, 0)), numberedChunk(old, 6, 0, b)
	for _, c5 := range []string{numberedChunk(now.Wall, 10, 0, b), "x"} {
		s := oldStore(t, 4, 15, "", c2, c3, numberedChunk(now.Wall, 8, 0, a), c5)
		n := s.start(t)
		if n.memory["gone"] != nil {
			t.Fatal("the start has a record")
		}
		s.rows = oldStore(t, 1, 15, c1, c2, c3).rows
		must(t, n.rewrite(t))
		if got := s.values(t); got["gone"] != "" || got["a"] == "" || got["b"] == "" {
			t.Errorf("damaged = %v: the store has %v, want a and b", c5 == "x", got)
		}
	}
}

// Chunk 1 is left over from a failed Delete, and the range begins at 2. Chunk 3 has the tombstone of its value, which the node collects.
func TestSecondLossRevivesNoLeftover(t *testing.T) {
	leftover := numberedChunk(now.Wall-hour, 2, 0, body("gone", "v", 1, 0))
	first, second := numberedChunk(now.Wall, 4, 0, body("a", "v", 1, 0)), numberedChunk(now.Wall, 6, 0, body("gone", "deleted", 2, 0))
	for _, isFailover := range []bool{true, false} {
		s := oldStore(t, 2, 12, leftover, first, second, "x")
		if isFailover {
			s = oldStore(t, 2, 12, leftover, "", second, "x")
		}
		n := s.start(t)
		if _, ok := valuesOf(n.found.Records)["gone"]; ok {
			t.Fatal("the start has the value")
		}
		n.put(t, "b", "v")
		delete(n.memory, "gone")
		s.elapsed += 20 * time.Second
		n.put(t, "c", "v")
		if isFailover {
			delete(s.rows, s.segments()[1])
		} else {
			delete(s.rows, "gossip.infos.2")
		}
		must(t, n.rewrite(t))
		if got, ok := s.values(t)["gone"]; ok {
			t.Errorf("failover = %v: gone = %q, want no such entry", isFailover, got)
		}
	}
}
