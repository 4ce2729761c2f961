package infodb_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Package overlaptest tests whole nodes. These tests cover the rules that its search reaches only rarely.

// A start that took the leftovers for the work of a running process would begin again, and find them each time.
func TestStartWithGapAndLeftovers(t *testing.T) {
	s := threeChunks(t)
	db, _ := load(t, s)
	for _, key := range []string{"d", "e", "f"} {
		write(t, db, key, "v", false)
	}
	s.plant(primaryKey, index(1, 4))
	s.plant(copyKey, index(1, 4))
	s.plant(chunk(2), "")
	if got, found, err := start(t, s); got != "ac" || err != nil || len(found.Damaged) != 1 {
		t.Errorf("start = %q, %v with the damage %v, want ac and one error", got, err, found.Damaged)
	}
}

// TestWriteStopsAfterStall lets another process claim the store while the first call of a rewrite stalls.
func TestWriteStopsAfterStall(t *testing.T) {
	s := threeChunks(t)
	at := now
	clock := func() core.Now { return at }
	db, _, err := infodb.New(s, owner, core.Timers{}).Load(t.Context(), clock)
	if err != nil {
		t.Fatal(err)
	}
	s.refuses = func(op, _ string) bool {
		if op == "put" {
			s.refuses = nil
			takeOver(t, db, clock, "d")
			at.Mono += int64(time.Minute)
		}
		return false
	}
	if err := db.Write(t.Context(), at, owner.Cluster, 0, large(1), true); !errors.Is(err, infodb.ErrOtherStore) {
		t.Errorf("Write = %v, want ErrOtherStore", err)
	}
	if got, _, err := start(t, s); got != "abcd" {
		t.Errorf("start = %q, %v, want abcd", got, err)
	}
}

// TestStalledIndexIsUndone lets a process that does not check overwrite the chunks of a rewrite, while the Put of its index stalls.
func TestStalledIndexIsUndone(t *testing.T) {
	for _, rewrites := range []bool{false, true} {
		s := threeChunks(t)
		at := now
		db, _, err := infodb.New(s, owner, core.Timers{}).Load(t.Context(), func() core.Now { return at })
		if err != nil {
			t.Fatal(err)
		}
		other, _ := load(t, s)
		s.refuses = func(op, key string) bool {
			if op != "put" || key != primaryKey {
				return false
			}
			s.refuses = nil
			at = core.Now{Mono: at.Mono + int64(time.Minute), Wall: at.Wall + int64(time.Minute)}
			for i := range 2 {
				if err := other.Write(t.Context(), at, owner.Cluster, 0, small(fmt.Sprint(i)), false); err != nil {
					t.Error(err)
				}
			}
			if rewrites {
				_ = other.Write(t.Context(), at, owner.Cluster, 0, small("0", "1", "a", "b", "c"), true) // the start below checks it
			}
			return false
		}
		if err := db.Write(t.Context(), at, owner.Cluster, 0, small("a", "b", "c"), true); !errors.Is(err, infodb.ErrOtherStore) {
			t.Errorf("rewrites=%t: Write = %v, want ErrOtherStore", rewrites, err)
		}
		if got, _, err := start(t, s); got != "01abc" {
			t.Errorf("rewrites=%t: start = %q, %v, want 01abc", rewrites, got, err)
		}
	}
}

// TestFirstWriteAfterPause lets another process create the log between the check of an empty store and the first Write.
func TestFirstWriteAfterPause(t *testing.T) {
	for _, rewrites := range []bool{false, true} {
		s, at := new(pickyStore), now
		db, _, err := infodb.New(s, owner, core.Timers{}).Load(t.Context(), func() core.Now { return at })
		if err != nil {
			t.Fatal(err)
		}
		other, _ := load(t, s)
		write(t, other, "a", "v", false)
		write(t, other, "a", "v", rewrites)
		at.Mono += int64(time.Minute)
		if err := db.Write(t.Context(), at, owner.Cluster, 0, small("b"), false); !errors.Is(err, infodb.ErrOtherStore) {
			t.Errorf("rewrites=%t: Write = %v, want ErrOtherStore", rewrites, err)
		}
	}
}

// TestRewriteThatIsCutShort starts on a primary index whose range begins at chunk 5, and has no chunk near its end.
func TestRewriteThatIsCutShort(t *testing.T) {
	for name, tt := range map[string]struct {
		missing, unreadable string
		want                string
	}{
		"old log is whole":      {want: "abcde"},
		"old log is unreadable": {unreadable: chunk(1), want: ""},
		"old log is gone":       {missing: chunk(1), want: "e"},
		"copy of a rollback":    {missing: chunk(4), want: "e"},
	} {
		s := threeChunks(t)
		db, _ := load(t, s)
		write(t, db, "d", "v", false)
		write(t, db, "e", "v", false)
		s.plant(primaryKey, index(5, 30))
		s.plant(tt.missing, "")
		s.refuse("get", tt.unreadable)
		if got, _, err := start(t, s); got != tt.want || (err != nil) != (tt.want == "") {
			t.Errorf("%s: start = %q, %v, want %q", name, got, err, tt.want)
		}
	}
}

// TestLaggingCopyIsNoLoss fails the read of the copy at the start, and that of the primary index in the first Check.
func TestLaggingCopyIsNoLoss(t *testing.T) {
	s := threeChunks(t)
	s.plant(copyKey, index(1, 3))
	s.refuses = func(op, key string) bool { return op == "put" || key == copyKey }
	db, _ := load(t, s)
	s.refuse("get", primaryKey)
	if err := db.Check(t.Context()); err != nil {
		t.Errorf("Check = %v, want nil", err)
	}
}

// small returns a record for each key.
func small(keys ...string) (recs []*core.Record) {
	for _, key := range keys {
		recs = append(recs, core.NewRecord(wire.Body{Node: 1, Seq: 1, Stamp: wire.Stamp{Wall: now.Wall}}.With(key, "v")))
	}
	return recs
}

// TestRewriteNoticesDeletedChunks lets another process start during a rewrite, and take its chunks for leftovers.
func TestRewriteNoticesDeletedChunks(t *testing.T) {
	s := threeChunks(t)
	s.plant(primaryKey, index(1, 4))
	s.plant(copyKey, index(1, 4))
	db, _ := load(t, s)
	s.refuses = func(op, key string) bool {
		if op == "put" && key == chunk(8) {
			s.refuses = nil
			other := infodb.New(s, owner, core.Timers{})
			later := core.Now{Mono: now.Mono, Wall: now.Wall + int64(time.Second)}
			other, _, _ = other.Load(t.Context(), func() core.Now { return later })
			if err := other.Write(t.Context(), later, owner.Cluster, 0, nil, false); err != nil {
				t.Error(err)
			}
		}
		return false
	}
	if err := db.Write(t.Context(), now, owner.Cluster, 0, large(4), true); !errors.Is(err, infodb.ErrOtherStore) || !s.has(chunk(1)) {
		t.Errorf("Write = %v, and chunk 1 exists: %t; want ErrOtherStore and the chunk", err, s.has(chunk(1)))
	}
}

// TestFirstMergeStopsIdleProcess checks that a process notices another whose merge has deleted the chunk that it would write next.
func TestFirstMergeStopsIdleProcess(t *testing.T) {
	s := new(pickyStore)
	idle, _ := load(t, s)
	for _, key := range []string{"a", "b", "c"} {
		write(t, idle, key, "v", false)
	}
	other, _ := load(t, s)
	if err := other.Write(t.Context(), now, owner.Cluster, 0, large(1), false); err != nil || s.has(chunk(3)) {
		t.Fatalf("Write = %v, and chunk 3 exists: %t; want it merged", err, s.has(chunk(3)))
	}
	if err := idle.Check(t.Context()); !errors.Is(err, infodb.ErrOtherStore) {
		t.Errorf("Check = %v, want ErrOtherStore", err)
	}
}

// takeOver makes another process take the store of db over, and store the given key.
func takeOver(t *testing.T, db *infodb.DB, clock func() core.Now, key string) {
	t.Helper()
	other, _, err := db.Reload(context.Background(), clock, true)
	if err == nil {
		err = other.Claim(context.Background(), clock(), owner.Cluster, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	write(t, other, key, "v", false)
}
