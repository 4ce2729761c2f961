package infodb_test

// These tests start a second process while the first one stores the index of a rewrite. No call lasts for ten seconds.

import (
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A checkingRun is a run of a node that calls Check before each Write.
type checkingRun struct {
	t     *testing.T
	db    *infodb.DB
	at    core.Now
	found infodb.Contents
}

func startRun(t *testing.T, s *pickyStore, minute int) *checkingRun {
	t.Helper()
	r := &checkingRun{t: t, at: core.Now{Mono: 1, Wall: now.Wall + int64(minute)*int64(time.Minute)}}
	var err error
	if r.db, r.found, err = infodb.New(s, owner, core.Timers{}).Load(t.Context(), func() core.Now { return r.at }); err != nil {
		t.Fatal(err)
	}
	return r
}

func (r *checkingRun) write(recs []*core.Record, rewrite bool) error {
	if err := r.db.Check(r.t.Context()); err != nil {
		return err
	}
	return r.db.Write(r.t.Context(), r.at, owner.Cluster, 0, recs, rewrite)
}

func (r *checkingRun) mustAppend(recs []*core.Record) {
	r.t.Helper()
	if err := r.write(recs, false); err != nil {
		r.t.Fatal(err)
	}
}

// beforeCall calls f once, just before the given call takes effect.
func beforeCall(s *pickyStore, op, key string, f func()) {
	s.refuses = func(o, k string) bool {
		if o == op && k == key {
			s.refuses = nil
			f()
		}
		return false
	}
}

// TestRewriteWhoseChunksAreDeleted lets the second process take the chunks of the rewrite for leftovers.
func TestRewriteWhoseChunksAreDeleted(t *testing.T) {
	for _, hasFenced := range []bool{false, true} {
		s := new(pickyStore)
		old := startRun(t, s, 0)
		old.mustAppend(large(10))
		if !hasFenced {
			old = startRun(t, s, 1)
		}
		beforeCall(s, "put", primaryKey, func() { startRun(t, s, 2).mustAppend(small("x")) })
		if err := old.write(large(10), true); err == nil {
			t.Errorf("hasFenced=%t: the rewrite has succeeded", hasFenced)
		}
		if got, _, err := start(t, s); !strings.HasPrefix(got, "0123456789") {
			t.Errorf("hasFenced=%t: start = %q, %v, want 0123456789", hasFenced, got, err)
		}
	}
}

// runAfterFailedMerge returns a run whose first merge has failed to store its index. The range of its next rewrite therefore ends one
// later than that of the copy, as if the rewrite had lost its last chunks. The log begins with the given chunks.
func runAfterFailedMerge(t *testing.T, s *pickyStore, first ...[]*core.Record) *checkingRun {
	const moreThanTail = 70
	for minute := range 8 { // each run widens the range
		r := startRun(t, s, minute)
		for ; len(first) > 0; first = first[1:] {
			r.mustAppend(first[0])
		}
		for range moreThanTail {
			r.mustAppend(small("a"))
		}
	}
	r, hasFailed := startRun(t, s, 10), false
	s.refuses = func(op, key string) bool {
		isIndex := op == "put" && key == primaryKey
		hasFailed = hasFailed || isIndex
		return isIndex
	}
	for i := 0; !hasFailed; i++ {
		if i == moreThanTail {
			t.Fatal("no merge has stored the index")
		}
		r.mustAppend(small("a"))
	}
	s.refuses = nil
	return r
}

func TestNoMergeIntoLogThatRewriteReplaces(t *testing.T) {
	s := new(pickyStore)
	old := runAfterFailedMerge(t, s, small("b"))
	beforeCall(s, "put", copyKey, func() { startRun(t, s, 11).mustAppend(small("x")) })
	_ = old.write(small("a", "b"), true) // the start below checks it
	if got, found, err := start(t, s); got != "abx" {
		t.Errorf("start = %q, %v with the damage %v, want abx", got, err, found.Damaged)
	}
}

// TestStartWhileOldLogIsDeleted lets a start read an entry from the old log, but not its tombstone, which the rewrite has dropped.
func TestStartWhileOldLogIsDeleted(t *testing.T) {
	s := new(pickyStore)
	tombstone := core.NewRecord(wire.Body{Node: 1, Seq: 2, Stamp: wire.Stamp{Wall: now.Wall + 1}, State: wire.Tombstone}.With("gone", ""))
	old := runAfterFailedMerge(t, s, append(small("gone"), large(1)...), []*core.Record{tombstone})
	atCopy, resume, done := make(chan bool), make(chan bool), make(chan error)
	beforeCall(s, "put", copyKey, func() {
		close(atCopy)
		<-resume
	})
	go func() { done <- old.write(append(small("a"), large(1)...), true) }()
	<-atCopy
	hasResumed := false
	beforeCall(s, "get", chunk(2), func() {
		hasResumed = true
		close(resume)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})

	found := startRun(t, s, 11).found
	if !hasResumed {
		t.Fatal("the start has not read the old log")
	}
	for _, rec := range found.Records {
		if rec.Key() == "gone" && rec.State == wire.Live {
			t.Error("the deleted key is back")
		}
	}
	if len(found.Damaged) > 0 {
		t.Errorf("the start reports %d damaged chunks", len(found.Damaged))
	}
}
