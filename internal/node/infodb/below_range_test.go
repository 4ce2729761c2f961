package infodb_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/wire"
)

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
	s.before = func(method, key string) error {
		if method == "Put" && infodb.IsSegment(key) && len(s.segments()) > 1 { // the empty segment and one step
			return errInjected
		}
		return nil
	}
	if n.rewrite(t) == nil {
		t.Fatal("Rewrite = nil, want the error of its second step")
	}
	s.before = nil
	s.start(t).idle(t, 2*time.Minute)
	if got, ok := s.values(t)["gone"]; ok {
		t.Errorf("gone = %q, want no such entry", got)
	}
}

// This is like TestFailoverRevivesNoChunkBelowRange, but the start fails to close the index. The store fails over after the List of the
// first append, which then reads the range of the replica. A compaction follows within a second, so its check does not list.
func TestRewriteAfterRangeOfAppendRevivesNoChunk(t *testing.T) {
	var old []wire.Body
	for i := range 300 {
		old = append(old, body(fmt.Sprint("old", i), strings.Repeat("v", 10000), 1, 0))
	}
	hot := body("hot", "v", 1, 0)
	// The chunks 4 to 67 are the tail, which the earlier release merges into chunk 4. It appends chunk 5, and rewrites the log.
	log := [][]wire.Body{old[:100], old[100:200], old[200:], {body("gone", "v", 1, 0)}, {hot}, {body("gone", "deleted", 2, 0)}}
	rewritten := [][]wire.Body{nil, append([]wire.Body{hot}, old[:100]...), old[100:200], old[200:]}
	for len(log) < 67 {
		log = append(log, []wire.Body{hot})
	}
	for len(rewritten) < 40 {
		rewritten = append(rewritten, []wire.Body{hot})
	}
	var replica []string
	for i, bodies := range log {
		replica = append(replica, numberedChunk(now.Wall-100*hour, uint64(2*i+2), 0, bodies...))
	}
	primary := make([]string, 5)
	for i, bodies := range rewritten {
		primary = append(primary, numberedChunk(now.Wall, uint64(2*i+200), 0, bodies...))
	}
	s := oldStore(t, 6, 73, primary...)
	s.before = func(method, _ string) error {
		if method == "Put" {
			s.before = nil
			return errInjected
		}
		return nil
	}
	n := s.start(t)
	s.before = func(method, key string) error {
		if method == "Get" && key == "gossip.infos" {
			s.before, s.rows = nil, oldStore(t, 1, 73, replica...).rows
		}
		return nil
	}
	n.fill(t, 150, 10000)

	isBack, fewest := false, len(old)
	s.before = func(method, _ string) error {
		if method == "Put" {
			values, count := s.values(t), 0
			for _, b := range old {
				count += min(len(values[b.Key()]), 1)
			}
			isBack, fewest = isBack || values["gone"] != "", min(fewest, count)
		}
		return nil
	}
	found, err := n.Refresh(t.Context(), owner.Cluster, false, false)
	n.adopt(found)
	if err != nil || n.Rewrite(t.Context(), note, n.memory) != nil { // it may find the failover
		must(t, n.rewrite(t))
	}
	if isBack || fewest < len(old) {
		t.Errorf("after a crash, the deleted key returns = %v, and %d of %d entries remain", isBack, fewest, len(old))
	}
}
