package infodb_test

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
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
		must(t, n.Patch(t.Context(), note, func([]*core.Record) []*core.Record { return nil }))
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
