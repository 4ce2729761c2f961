package infodb_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// An earlier release has just merged its tail of 64 chunks into chunk 4, appended chunk 5, and rewritten the log as the chunks 6 to 9. Right
// after the start, the store fails over to a replica that has missed that, and is down during the first three inspections. The first write
// after the first minute is a compaction, and the node crashes in it.
func TestLateRewriteUsesRangeOfReplica(t *testing.T) {
	var old []wire.Body
	for i := range 300 {
		old = append(old, body(fmt.Sprint("old", i), strings.Repeat("v", 10000), 1, 0))
	}
	hot := body("hot", "v", 1, 0)
	var log []string
	for i := range 67 {
		bodies := []wire.Body{hot}
		if i < 3 {
			bodies = old[100*i : 100*i+100]
		}
		log = append(log, numberedChunk(now.Wall-hour, uint64(2*i+2), 0, bodies...))
	}
	chunk := func(seq uint64, bodies ...wire.Body) string { return numberedChunk(now.Wall, seq, 0, bodies...) }
	s := oldStore(t, 6, 73, "", "", "", "", "",
		chunk(200), chunk(202, append([]wire.Body{hot}, old[:100]...)...), chunk(204, old[100:200]...), chunk(206, old[200:]...))
	n := s.start(t)

	s.rows, s.before = oldStore(t, 1, 73, log...).rows, func(string, string) error { return errInjected }
	for _, s.elapsed = range []time.Duration{5 * time.Second, 15 * time.Second, 35 * time.Second} {
		if _, err := n.Refresh(t.Context(), owner.Cluster, true, false); err == nil {
			t.Fatal("Refresh = nil, want the error of the outage")
		}
	}
	s.before, s.elapsed = nil, 40*time.Second
	for range 5 { // bloats the store
		n.fill(t, 150, 10000)
	}
	n.idle(t, 21*time.Second)

	fewest := len(old)
	s.before = func(method, _ string) error {
		if method == "Put" {
			values := s.values(t)
			maps.DeleteFunc(values, func(key, _ string) bool { return !strings.HasPrefix(key, "old") })
			fewest = min(fewest, len(values))
		}
		return nil
	}
	found, err := n.Refresh(t.Context(), owner.Cluster, false, false)
	n.adopt(found)
	if err != nil || n.Rewrite(t.Context(), note, n.memory) != nil { // it may find the failover
		must(t, n.rewrite(t))
	}
	if fewest < len(old) {
		t.Errorf("a crash leaves %d of the %d old entries", fewest, len(old))
	}
}

// This is like TestFailoverRevivesNoChunkBelowRange, but List fails in the check that precedes the rewrite.
func TestRewriteAfterFailedListRevivesNoChunk(t *testing.T) {
	var old []wire.Body
	var log []string
	extra := map[int][]wire.Body{0: {body("gone", "v", 1, 0)}, 2: {body("gone", "deleted", 2, 0)}}
	for i, key := range strings.Split("abcdef", "") {
		old = append(old, body(key, strings.Repeat("v", 300), 1, 0))
		log = append(log, numberedChunk(now.Wall-100*hour, uint64(2*i+2), 0, append(extra[i], old[i])...))
	}
	chunk := func(seq uint64, bodies ...wire.Body) string { return numberedChunk(now.Wall, seq, 0, bodies...) }
	s := oldStore(t, 3, 15, "", "", chunk(22), chunk(24, old[:2]...), chunk(26, old[2:4]...), chunk(28, old[4:]...))
	n := s.start(t)
	n.Shrink()
	s.rows = oldStore(t, 1, 10, log...).rows
	failures, isBack := 3, false
	s.before = func(method, _ string) error {
		isBack = isBack || s.values(t)["gone"] != ""
		if method == "List" && failures > 0 {
			failures--
			return errInjected
		}
		return nil
	}
	if n.rewrite(t) != nil {
		must(t, n.rewrite(t))
	}
	if isBack {
		t.Error("after a crash, the deleted key returns")
	}
}

// An earlier release has just merged the chunks 1 to 6, and appended chunk 2. A second process starts while the first step of a rewrite is
// under way, and takes the empty segment into its tail. The store fails over just before the merge of that tail.
func TestMergeOfOtherProcessKeepsAnchor(t *testing.T) {
	var old []wire.Body
	var log []string
	for i, key := range strings.Split("abcdef", "") {
		old = append(old, body(key, strings.Repeat("v", 300), 1, 0))
		log = append(log, numberedChunk(now.Wall-hour, uint64(2*i+2), 0, old[i]))
	}
	s := oldStore(t, 1, 11, numberedChunk(now.Wall, 19, 0, old...), numberedChunk(now.Wall, 20, 0))
	n := s.start(t)
	n.Shrink()
	puts := 0
	var hook func(method, key string) error
	hook = func(method, key string) error {
		if method != "Put" || !infodb.IsSegment(key) {
			return nil
		}
		if puts++; puts > 2 {
			return errInjected // the crash
		}
		if puts == 2 {
			s.before = nil
			other := s.start(t)
			for i := range 63 {
				other.put(t, "other", fmt.Sprint(i))
			}
			s.before = func(method, _ string) error {
				if method == "Put" {
					s.before, s.rows = nil, oldStore(t, 1, 10, log...).rows
				}
				return nil
			}
			other.put(t, "other", "last")
			s.before = hook
		}
		return nil
	}
	s.before = hook
	if n.rewrite(t) == nil {
		t.Fatal("Rewrite = nil, want the error of its second step")
	}
	values := s.values(t)
	for _, b := range old {
		if values[b.Key()] == "" {
			t.Errorf("the entry %q is lost", b.Key())
		}
	}
}
