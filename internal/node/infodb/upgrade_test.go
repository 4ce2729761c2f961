package infodb_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// An earlier release repeats the Put of its last chunk after the new process has read that. Its clock is an hour ahead.
func TestChunkOverwrittenDuringUpgrade(t *testing.T) {
	ahead := now.Wall + int64(time.Hour)
	chunk := func(at int64) string { return numberedChunk(at, uint64(at), 0, body("old", "v", 1, 0)) }
	s := oldStore(t, 1, 10, chunk(ahead-2), chunk(ahead))
	n := s.start(t)
	s.rows["gossip.infos.2"] = []byte(chunk(ahead + int64(time.Second)))
	n.change("new", "v")
	must(t, n.rewrite(t))
	n.check(t)
}

// An earlier release has just rewritten chunk 1 as the chunks 2, which is empty, and 3. After the start, the store fails over to a replica
// that has those, but not their index. A second process starts there, and writes last.
func TestFailoverToOldIndex(t *testing.T) {
	entry := body("old", "v", 1, 0)
	chunks := []string{numberedChunk(now.Wall, 1, 0, entry), numberedChunk(now.Wall, 2, 0), numberedChunk(now.Wall, 3, 0, entry)}
	s := oldStore(t, 2, 12, chunks...)
	n := s.start(t)
	s.rows = oldStore(t, 1, 3, chunks...).rows
	other := s.start(t)
	for i := range 70 { // merges the tail
		n.put(t, "new", fmt.Sprint(i))
	}
	n.check(t)
	other.put(t, "other", "v")
	other.check(t)

	n = s.start(t)
	must(t, n.rewrite(t))
	n.idle(t, 3*time.Minute)
	if got := s.values(t)["old"]; got != "v" {
		t.Errorf("in the end, old = %q, want v", got)
	}
}

// The closed index has overwritten that of a rewrite by an earlier release. That release deletes its old chunks only once the node has
// replaced the first of them, and the node then crashes.
func TestOldRewriteEndsDuringOwnRewrite(t *testing.T) {
	value := strings.Repeat("v", 300)
	a, b, c := body("a", value, 1, 0), body("b", value, 1, 0), body("c", value, 1, 0)
	s := oldStore(t, 1, 5, numberedChunk(now.Wall, 1, 0, a), numberedChunk(now.Wall, 2, 0, b), numberedChunk(now.Wall, 3, 0, c),
		numberedChunk(now.Wall, 4, 0), numberedChunk(now.Wall, 5, 0, a, b, c))
	n := s.start(t)
	n.Shrink()
	s.before = func(method, _ string) error {
		if method == "Put" && len(s.segments()) > 0 {
			return errInjected
		}
		return nil
	}
	if err := n.rewrite(t); !errors.Is(err, errInjected) {
		t.Fatalf("Rewrite = %v, want the error of its second segment", err)
	}
	maps.DeleteFunc(s.rows, func(key string, _ []byte) bool { return "gossip.infos.1" <= key && key <= "gossip.infos.3" })
	n.check(t)
}

// This is like TestFailoverToOldIndex, but the second process crashes after a step of a rewrite, which replaces the segments of the first.
func TestRewriteOnOldIndex(t *testing.T) {
	value := strings.Repeat("v", 300)
	a, b := body("a", value, 1, 0), body("b", value, 1, 0)
	chunks := []string{numberedChunk(now.Wall, 1, 0, a, b), numberedChunk(now.Wall, 2, 0), numberedChunk(now.Wall, 3, 0, a, b)}
	s := oldStore(t, 2, 12, chunks...)
	n := s.start(t)
	s.rows = oldStore(t, 1, 3, chunks...).rows
	other := s.start(t)
	other.Shrink()
	for i := range 70 { // merges the tail
		n.put(t, "new", fmt.Sprint(i))
	}
	other.put(t, "other", value+value) // fills a step
	before := len(s.segments())
	s.before = func(method, _ string) error {
		if method == "Put" && len(s.segments()) > before {
			return errInjected
		}
		return nil
	}
	if err := other.rewrite(t); !errors.Is(err, errInjected) {
		t.Fatalf("Rewrite = %v, want the error of its second segment", err)
	}
	other.check(t)
}

// crashInRewrite makes a rewrite that stores only its first segment.
func (n *node) crashInRewrite(t *testing.T) {
	t.Helper()
	n.Shrink()
	n.s.before = func(method, _ string) error {
		if method == "Put" && len(n.s.segments()) > 0 {
			return errInjected
		}
		return nil
	}
	if err := n.rewrite(t); !errors.Is(err, errInjected) {
		t.Fatalf("Rewrite = %v, want the error of its second segment", err)
	}
	n.s.before = nil
}

// An earlier release has crashed in a rewrite, which has left the chunks 4 to 6. Its next run has crashed in an append to chunk 5, which
// takes effect before or after the upgrade. Chunk 6 then counts as superseded, so it cannot stand in for chunk 1.
func TestRewriteReliesOnNoLeftover(t *testing.T) {
	value := strings.Repeat("v", 300)
	a, b, c := body("a", value, 1, 0), body("b", value, 1, 0), body("c", value, 1, 0)
	appended := []byte(numberedChunk(now.Wall, 20, 0, b))
	for _, isLate := range []bool{false, true} {
		s := oldStore(t, 1, 5, numberedChunk(now.Wall, 2, 0, c), numberedChunk(now.Wall, 4, 0, a), numberedChunk(now.Wall, 6, 0, b),
			numberedChunk(now.Wall, 8, 0), numberedChunk(now.Wall, 10, 0, b), numberedChunk(now.Wall, 12, 0, c))
		if !isLate {
			s.rows["gossip.infos.5"] = appended
		}
		s.start(t).crashInRewrite(t)
		s.rows["gossip.infos.5"] = appended
		if got := len(s.values(t)); got != 3 {
			t.Errorf("late append = %v: the store has %d entries, want 3", isLate, got)
		}
	}
}

// Chunk 9 is older than the log, which no longer has the tombstone of its key. It must not outlive the chunks that show its age.
func TestSupersededChunkStaysSuperseded(t *testing.T) {
	value := strings.Repeat("v", 300)
	s := oldStore(t, 1, 3, numberedChunk(now.Wall, 4, 0, body("a", value, 1, 0)), numberedChunk(now.Wall, 6, 0))
	s.rows["gossip.infos.9"] = []byte(numberedChunk(now.Wall, 2, 0, body("gone", "v", 1, 0), body("b", value, 1, 0)))
	n := s.start(t)
	n.change("b", value)
	n.crashInRewrite(t)
	if got, ok := s.values(t)["gone"]; ok {
		t.Errorf("gone = %q, want no such entry", got)
	}
}

// An earlier release has crashed in a rewrite, which has left the chunks 2 to 5. Its next run, whose clock has been set back, has failed to
// delete those above the range, and has confirmed a write in chunk 3.
func TestLeftoverOverridesNoConfirmedWrite(t *testing.T) {
	old := body("k", "old", 1, 0)
	for value, want := range map[string]string{"new": "new", "deleted": ""} {
		s := oldStore(t, 1, 4, numberedChunk(now.Wall, 2, 0, old), numberedChunk(now.Wall, 4, 0),
			numberedChunk(now.Wall-hour, 6, 0, body("k", value, 2, 0)), numberedChunk(now.Wall, 8, 0), numberedChunk(now.Wall, 10, 0, old))
		if got := s.values(t)["k"]; got != want {
			t.Errorf("k = %q, want %q", got, want)
		}
	}
}

// The key "gone" was deleted long ago, and a complete rewrite into the chunks 5 and 6 has dropped its tombstone.
func TestChunkBelowRangeUndoesNoDeletion(t *testing.T) {
	gone, kept := body("gone", "v", 1, 0), body("kept", "v", 1, 0)
	old := numberedChunk(now.Wall-100*hour, 2, 0, gone)
	blank, copied := numberedChunk(now.Wall, 20, 0), numberedChunk(now.Wall, 22, 0, kept)
	for name, s := range map[string]*store{
		// An interrupted merge has moved the tombstone to chunk 2, and left chunk 3. The rewrite has crashed after deleting chunk 2.
		"interrupted merge": oldStore(t, 5, 15, "", "", old, numberedChunk(now.Wall-99*hour, 8, 0, kept), blank, copied),
		// An early release has failed to delete chunk 1, and its next rewrite has left a gap above it. No release has found it since.
		"beyond a gap": oldStore(t, 5, 15, old, "", "", "", blank, copied),
	} {
		if got, ok := s.values(t)["gone"]; ok {
			t.Errorf("%s: gone = %q, want no such entry", name, got)
		}
	}
}

// An earlier release has crashed with a call under way, which removes the entries that a failed write has left in the range. The call
// takes effect after the first step of a rewrite.
func TestRewriteReliesOnNoFailedWrite(t *testing.T) {
	value := strings.Repeat("v", 300)
	a, b := body("a", value, 1, 0), body("b", value, 1, 0)
	chunk := func(seq uint64, bodies ...wire.Body) string { return numberedChunk(now.Wall, seq, 0, bodies...) }
	for name, tc := range map[string]struct {
		failed []string // the chunks from number 3 on
		late   func(rows)
	}{
		"deletion of a failed rewrite": {
			[]string{chunk(12), chunk(8, a), chunk(10, b)},
			func(r rows) { delete(r, "gossip.infos.5") },
		},
		"empty chunk over a failed append": {
			[]string{chunk(6, body("b", value, 2, 0))},
			func(r rows) { r["gossip.infos.3"] = []byte(chunk(8)) },
		},
	} {
		s := oldStore(t, 1, 10, append([]string{chunk(2, a), chunk(4, b)}, tc.failed...)...)
		s.start(t).crashInRewrite(t)
		s.start(t).idle(t, 2*time.Minute)
		tc.late(s.rows)
		if got := len(s.values(t)); got != 2 {
			t.Errorf("%s: the store has %d entries, want 2", name, got)
		}
	}
}

// An earlier release has just rewritten chunk 1 as the chunks 2, which is empty, and 3. While the index is being closed, the store fails
// over to a replica that has only the chunks 1 and 2.
func TestFailoverWhileClosing(t *testing.T) {
	entry := body("old", "v", 1, 0)
	log, blank, copied := numberedChunk(now.Wall-hour, 2, 0, entry), numberedChunk(now.Wall, 4, 0), numberedChunk(now.Wall, 6, 0, entry)
	check := func(t *testing.T, s *store) {
		s.before = nil
		if got := s.values(t)["old"]; got != "v" {
			t.Errorf("old = %q, want v", got)
		}
	}
	t.Run("after a failed Put", func(t *testing.T) {
		s, puts := oldStore(t, 2, 12, "", blank, copied), 0
		s.before = func(method, _ string) error {
			if method != "Put" {
				return nil
			}
			switch puts++; puts {
			case 1:
				return errInjected
			case 2:
				s.rows = oldStore(t, 1, 3, log, blank).rows
			}
			return nil
		}
		s.start(t).put(t, "new", "v")
		check(t, s)
	})
	t.Run("two processes", func(t *testing.T) {
		s := oldStore(t, 2, 12, "", blank, copied)
		s.before = func(string, string) error {
			if s.calls["Put"] == 0 {
				return nil
			}
			// The first Put of this process is on its way. A second process starts, and crashes with its Put of the copy under way.
			var late []byte
			other := &copyHolder{rows: s.rows, held: &late}
			_, err := infodb.New(other, owner, core.Timers{}, s).Load(t.Context(), 9)
			must(t, err)
			s.before, s.rows = nil, oldStore(t, 1, 3, log, blank).rows
			if late != nil {
				s.rows["gossip.infos.copy"] = late
			}
			return nil
		}
		s.start(t)
		check(t, s)
	})
}

// A copyHolder holds back a Put of the copy of the index.
type copyHolder struct {
	rows
	held *[]byte
}

func (c *copyHolder) Put(ctx context.Context, key string, value []byte) error {
	if key != "gossip.infos.copy" {
		return c.rows.Put(ctx, key, value)
	}
	*c.held = value
	return errInjected
}

// An interrupted merge of an earlier release has moved the tombstone of "gone" to chunk 2, and left its value in chunk 3. The other entries
// of that chunk have grown since. A rewrite into the chunks 6 to 8 has dropped the tombstone, and crashed after deleting chunk 2. The node
// crashes after the first step of its own rewrite, and its next run is idle.
func TestChunkBelowRangeDoesNotOutliveFirstChunk(t *testing.T) {
	small := []wire.Body{body("gone", "v", 1, 0)}
	var large []wire.Body
	for i := range 150 {
		small = append(small, body(fmt.Sprint("k", i), "v", 1, 0))
		large = append(large, body(fmt.Sprint("k", i), strings.Repeat("v", 10000), 3, 0))
	}
	chunk := func(age int64, seq uint64, bodies ...wire.Body) string {
		return numberedChunk(now.Wall-age*hour, seq, 0, bodies...)
	}
	s := oldStore(t, 6, 17, "", "", chunk(100, 6, small...), chunk(50, 12, large[:100]...), chunk(50, 14, large[100:]...),
		chunk(1, 20), chunk(1, 22, large[:100]...), chunk(1, 24, large[100:]...))
	n := s.start(t)
	if n.memory["gone"] != nil {
		t.Fatal("the first start finds the deleted key")
	}
	n.crashInRewrite(t)
	s.start(t).idle(t, 2*time.Minute)
	if got, ok := s.values(t)["gone"]; ok {
		t.Errorf("gone = %q, want no such entry", got)
	}
}

// A store is full of obsolete chunks at the upgrade, and has room for little more than one step.
func TestUpgradeOfFullStore(t *testing.T) {
	var log []string
	for i := range 24 {
		log = append(log, numberedChunk(now.Wall-hour, uint64(2*i+2), 0, body(fmt.Sprint(i%6), strings.Repeat("v", 30000), int64(i+1), 0)))
	}
	s := oldStore(t, 1, 30, log...)
	n := s.start(t)
	n.Shrink()
	s.quota = s.size() + 37000
	rec := n.change("new", strings.Repeat("v", 150000))
	for n.tryAppend(t, rec) != nil && (!n.MayBeFull(note) || !n.CanRewrite() || n.rewrite(t) != nil) {
		if s.elapsed += 10 * time.Second; s.elapsed > 20*time.Minute {
			t.Fatalf("the write still fails, and %d bytes are free", s.quota-s.size())
		}
	}
	n.check(t)
}
