package infodb_test

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
)

// A patch omits a record that a failed Put has stored after all. The tail has the previous record of that key.
func TestMergeAfterPatch(t *testing.T) {
	for _, value := range []string{"new", ""} {
		s := newStore()
		n := s.start(t)
		n.put(t, "k", "old")
		var failed string
		s.before = func(method, key string) error {
			if method != "Put" {
				return nil
			}
			failed = key
			return errInjected
		}
		s.keepsFailed = true
		if err := n.tryAppend(t, n.change("k", value)); err == nil || s.rows[failed] == nil {
			t.Fatalf("the append = %v, want an error and its segment", err)
		}
		s.before = nil
		_, err := n.Refresh(t.Context(), owner.Cluster, true, false)
		must(t, err)
		must(t, n.Patch(t.Context(), note, func([]*core.Record) (_, _ []*core.Record) { return nil, nil }))
		n.check(t)

		for i := range 70 {
			n.put(t, "other", fmt.Sprint(i))
		}
		if got := s.values(t)["k"]; got != value {
			t.Errorf("after a merge of the tail, k = %q, want %q", got, value)
		}
	}
}

// The third run has a clock that is ahead. The store fails over just before its first Delete, to a replica that lacks the rewrite.
func TestWrongClockDeletesNothingEarly(t *testing.T) {
	s := newStore()
	n := s.start(t)
	n.put(t, "k", "v")
	replica := maps.Clone(s.rows)
	must(t, n.rewrite(t))
	s.start(t).put(t, "other", "v")

	s.elapsed += 2 * time.Minute // only the wall clock matters to a new run
	s.before = func(method, _ string) error {
		if method == "Delete" {
			s.rows = replica
		}
		return nil
	}
	s.start(t).idle(t, 10*time.Second)
	if got := s.values(t)["k"]; got != "v" {
		t.Errorf("k = %q, want v", got)
	}
}

// The store fails over into the rewrite of an earlier release after the start, and the node crashes after the first step of its repair.
func TestRepairAfterFailoverIntoOldRewrite(t *testing.T) {
	value := strings.Repeat("v", 300)
	a, b, c := body("a", value, 1, 0), body("b", value, 1, 0), body("c", value, 1, 0)
	chunks := []string{
		numberedChunk(now.Wall, 1, 0, a, b, c), numberedChunk(now.Wall, 2, 0),
		numberedChunk(now.Wall, 3, 0, a), numberedChunk(now.Wall, 4, 0, b), numberedChunk(now.Wall, 5, 0, c),
	}
	s := oldStore(t, 2, 14, chunks...)
	n := s.start(t)
	n.Shrink()
	s.rows = oldStore(t, 1, 10, chunks[:4]...).rows
	s.elapsed += time.Minute
	if _, err := n.Refresh(t.Context(), owner.Cluster, false, true); !errors.Is(err, infodb.ErrLost) {
		t.Fatalf("Refresh = %v, want ErrLost", err)
	}
	s.before = func(method, _ string) error {
		if method == "Put" && len(s.segments()) > 0 {
			return errInjected
		}
		return nil
	}
	if err := n.Rewrite(t.Context(), note, n.memory); !errors.Is(err, errInjected) {
		t.Fatalf("Rewrite = %v, want the error of its second segment", err)
	}
	n.check(t)
}

// The idle process has never seen the lost segment. It must not believe the header which repeats that its own segment is replaced.
func TestIdleProcessJoinsRecovery(t *testing.T) {
	s := newStore()
	n := s.start(t)
	n.put(t, "k", "v")
	idle, replica := s.start(t), maps.Clone(s.rows)
	must(t, n.rewrite(t))
	s.rows = replica
	for i := range 70 { // merges the tail
		must(t, n.Append(t.Context(), note, []*core.Record{n.change("other", fmt.Sprint(i))}))
	}
	if _, err := n.Refresh(t.Context(), owner.Cluster, false, true); !errors.Is(err, infodb.ErrLost) {
		t.Fatalf("Refresh = %v, want ErrLost", err)
	}
	must(t, n.Patch(t.Context(), note, func([]*core.Record) (_, _ []*core.Record) { return nil, nil }))
	if _, err := idle.Refresh(t.Context(), owner.Cluster, false, false); !errors.Is(err, infodb.ErrLost) {
		t.Errorf("Refresh of the idle process = %v, want ErrLost", err)
	}
}

// A failover loses a rewrite, and a failed Put whose header repeats what that has replaced takes effect during the repair. Another process
// has written meanwhile, and has had no reason to join the recovery. Both crash.
func TestLatePutDuringRecovery(t *testing.T) {
	s := newStore()
	n := s.start(t)
	n.Shrink()
	for _, key := range []string{"a", "b", "c"} {
		n.put(t, key, strings.Repeat("v", 300))
	}
	other, replica := s.start(t), maps.Clone(s.rows)
	failAfter := func(puts int) {
		s.before = func(method, key string) error {
			if method != "Put" || !infodb.IsSegment(key) {
				return nil
			}
			if puts--; puts >= 0 {
				return nil
			}
			return errInjected
		}
		if err := n.rewrite(t); !errors.Is(err, errInjected) {
			t.Fatalf("Rewrite = %v, want %v", err, errInjected)
		}
		s.before, s.keepsFailed = nil, false
	}
	s.keepsFailed = true
	failAfter(2)
	late := s.segments()[len(s.segments())-1]
	value := s.rows[late]
	s.rows = replica

	failAfter(1)
	other.put(t, "d", "v")
	s.rows[late] = value
	other.check(t)
}

// The Put of a compaction takes four seconds. At the next start, the Put of the incarnation keeps failing. The replica misses the compaction.
func TestStartAfterSlowCompaction(t *testing.T) {
	s := newStore()
	n := s.start(t)
	n.put(t, "k", "v")
	n.idle(t, 10*time.Minute)
	var slow string
	s.before = func(method, key string) error {
		if method == "Put" {
			s.elapsed, slow = s.elapsed+4*time.Second, key
		}
		return nil
	}
	must(t, n.rewrite(t))
	s.before = nil
	s.elapsed += 9 * time.Second
	began := s.elapsed
	s.before = func(method, _ string) error {
		if method == "Delete" && s.elapsed < began+time.Second { // later, the replica has the compaction
			delete(s.rows, slow)
		}
		return nil
	}
	_ = s.start(t).RetryWithRoom(t.Context(), errInjected, func() error { return errInjected })
	if got := s.values(t); got["k"] != "v" {
		t.Errorf("the store has %v, want k", got)
	}
}
