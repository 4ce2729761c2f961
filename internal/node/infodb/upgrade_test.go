package infodb_test

import (
	"testing"
	"time"
)

// An earlier release repeats the Put of its last chunk after the new process has read that. Its clock is an hour ahead.
func TestChunkOverwrittenDuringUpgrade(t *testing.T) {
	ahead := now.Wall + int64(time.Hour)
	chunk := func(at int64) string { return numberedChunk(at, uint64(at), 0, body("old", "v", 1, 0)) }
	s := oldStore(t, 1, 10, chunk(ahead-2), chunk(ahead))
	n := s.start(t)
	s.rows["gossip.infos.2"] = []byte(chunk(ahead + int64(time.Second)))
	n.put(t, "new", "v")
	must(t, n.rewrite(t))
	n.check(t)
}
