package infodb_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
)

// A chunk without entries still records how long the node has run.
func TestEmptyWriteStoresChunk(t *testing.T) {
	s := threeChunks(t)
	db, _ := load(t, s)
	if err := db.Write(t.Context(), now, owner.Cluster, 0, nil, false); err != nil || !s.has(chunk(4)) {
		t.Errorf("Write = %v, and chunk 4 exists: %t", err, s.has(chunk(4)))
	}
}

func TestOversizedEntryGetsOneChunk(t *testing.T) {
	s := new(pickyStore)
	s.refuse("put", chunk(2))
	db, _ := load(t, s)
	write(t, db, "k", strings.Repeat(".", infodb.ChunkSize), false)
	if got, _, err := start(t, s); got != "k" {
		t.Errorf("start = %q, %v, want k", got, err)
	}
}

func TestRewriteDeletesOldChunks(t *testing.T) {
	s := threeChunks(t)
	db, _ := load(t, s)
	if err := db.Write(t.Context(), now, owner.Cluster, 0, large(1), true); err != nil || s.has(chunk(1)) || !s.has(chunk(4)) {
		t.Errorf("Write = %v; chunk 1 exists: %t, chunk 4: %t; want only chunk 4", err, s.has(chunk(1)), s.has(chunk(4)))
	}
}

func TestAppendRetriesDeletionOfOldChunks(t *testing.T) {
	s := threeChunks(t)
	db, _ := load(t, s)
	s.refuse("delete", chunk(2))
	write(t, db, "d", "v", true)
	s.refuses = nil
	write(t, db, "e", "v", false)
	if s.has(chunk(2)) || s.has(chunk(3)) {
		t.Error("old chunks are left")
	}
}

func TestMergeOfLogThatHadNoIndex(t *testing.T) {
	s := threeChunks(t)
	s.plant(primaryKey, "")
	s.plant(copyKey, "")
	db, _ := load(t, s)
	if err := db.Write(t.Context(), now, owner.Cluster, 0, large(1), false); err != nil || s.has(chunk(3)) {
		t.Errorf("Write = %v, and chunk 3 exists: %t; want it merged", err, s.has(chunk(3)))
	}
}

// A merge into a chunk below the range would lose the entries of the rewrite.
func TestRewriteEndsTail(t *testing.T) {
	s := threeChunks(t)
	db, _ := load(t, s)
	write(t, db, "d", "v", true)
	write(t, db, "e", "v", false)
	if err := db.Write(t.Context(), now, owner.Cluster, 0, large(1), false); err != nil {
		t.Fatal(err)
	}
	if got, _, err := start(t, s); got != "0de" {
		t.Errorf("start = %q, %v, want 0de", got, err)
	}
}

func TestMergeOfTail(t *testing.T) {
	for name, tt := range map[string]struct {
		op, key string
		chunks  int // the number of chunks after the Write
		wantErr error
	}{
		"no failure":        {chunks: 2},
		"failed fence":      {op: "put", key: copyKey, chunks: 4},
		"failed deletion":   {op: "delete", key: chunk(3), chunks: 3},
		"unreadable chunk":  {op: "get", key: chunk(2), chunks: 4, wantErr: errFault},
		"pending successor": {op: "delete", key: chunk(4), chunks: 4},
	} {
		s := threeChunks(t)
		db, _ := load(t, s)
		s.refuse(tt.op, tt.key)
		if err := db.Write(t.Context(), now, owner.Cluster, 0, large(1), false); !errors.Is(err, tt.wantErr) {
			t.Errorf("%s: Write = %v, want %v", name, err, tt.wantErr)
		}
		if !s.has(chunk(tt.chunks)) || s.has(chunk(tt.chunks+1)) {
			t.Errorf("%s: the last chunk is not chunk %d", name, tt.chunks)
		}
		s.refuses = nil
		if got, found, err := start(t, s); got != "0abc" || len(found.Damaged) > 0 {
			t.Errorf("%s: start = %q, %v with the damage %v, want 0abc", name, got, err, found.Damaged)
		}
	}
}

// The size of a chunk is estimated from above, so the tiny entries of a tail may not fit into one.
func TestTailOfTinyEntriesIsNotCutShort(t *testing.T) {
	s := new(pickyStore)
	db, _ := load(t, s)
	const perChunk = 7000
	for i := range 2 {
		var recs []*core.Record
		for j := range perChunk {
			recs = append(recs, core.NewRecord(body(fmt.Sprint(i, ".", j), "", 1, 0)))
		}
		if err := db.Write(t.Context(), now, owner.Cluster, 0, recs, false); err != nil {
			t.Fatal(err)
		}
	}
	write(t, db, "large", strings.Repeat(".", infodb.ChunkSize/2), false)
	if _, got := load(t, s); len(got) != 2*perChunk+1 {
		t.Errorf("Read has %d entries, want %d", len(got), 2*perChunk+1)
	}
}

// A restored record has no sequence number, which the encoding requires.
func TestRestoredRecordIsWrittenAgain(t *testing.T) {
	s := new(pickyStore)
	db, _ := load(t, s)
	rec := core.NewRecord(body("k", "v", 1, 0))
	rec.Disown(owner.Node)
	if err := db.Write(t.Context(), now, owner.Cluster, 0, []*core.Record{rec}, true); err != nil {
		t.Fatal(err)
	}
	if _, got := load(t, s); got["k"] != "v" {
		t.Errorf("Read = %v, want the entry", got)
	}
}

// A small merged chunk is merged again, which bounds the number of chunks. A large one is not, which bounds the bytes written.
func TestMergedChunkStaysInTailIfSmall(t *testing.T) {
	for size, wantPuts := range map[int]int{1: 3, infodb.ChunkSize / 3: 2} {
		s := new(pickyStore)
		puts, indexPuts := 0, 0
		db, _ := load(t, s)
		s.refuses = func(op, key string) bool {
			if op == "put" && key == chunk(1) {
				puts++
			}
			return false
		}
		write(t, db, "first", strings.Repeat(".", size), false)
		for i := range 130 { // two merges
			if i == 100 {
				indexPuts = -s.puts
			}
			write(t, db, "k", fmt.Sprint(i), false)
		}
		if puts != wantPuts {
			t.Errorf("chunk 1 with %d bytes was stored %d times, want %d", size, puts, wantPuts)
		}
		indexPuts += s.puts - 31
		if indexPuts != 0 {
			t.Errorf("30 appends and a merge within the range stored an index %d times, want never", indexPuts)
		}
	}
}

// The stale chunk is harmless outside the range, but a rewrite would drop the tombstones of its entries.
func TestStaleChunkAfterLog(t *testing.T) {
	s := threeChunks(t)
	s.plant(primaryKey, index(1, 4))
	s.plant(copyKey, index(1, 4))
	s.plant(chunk(4), "?")
	s.plant(chunk(5), "?")
	s.plant(chunk(6), "?")
	s.plant(chunk(7), "?")
	s.refuse("delete", chunk(7))
	db, _ := load(t, s)
	write(t, db, "d", "v", false)
	if err := db.Write(t.Context(), now, owner.Cluster, 0, nil, true); !errors.Is(err, errFault) {
		t.Errorf("rewrite before a chunk that cannot be deleted = %v, want the store's error", err)
	}
	if got, found, err := start(t, s); got != "abcd" || len(found.Damaged) > 0 {
		t.Errorf("start = %q, %v with the damage %v, want abcd", got, err, found.Damaged)
	}
}

// A rollback brings back the chunks that a merge has deleted. If they outlasted the rewrite that repairs the loss, the next start
// would take them for the end of the log, and would load keys that have been deleted since.
func TestRewriteAfterRollbackDeletesMergedChunks(t *testing.T) {
	s := new(pickyStore)
	db, _ := load(t, s)
	backup := map[string]string{}
	for n := 1; n <= 8; n++ {
		write(t, db, fmt.Sprint("deleted", n), "v", false)
		value, err := s.Get(t.Context(), chunk(n))
		if err != nil {
			t.Fatal(err)
		}
		backup[chunk(n)] = string(value)
	}
	if err := db.Write(t.Context(), now, owner.Cluster, 0, large(1), false); err != nil || s.has(chunk(8)) {
		t.Fatalf("Write = %v, and chunk 8 exists: %t; want it merged", err, s.has(chunk(8)))
	}
	for key, value := range backup {
		s.plant(key, value)
	}
	if err := db.Check(t.Context()); !errors.Is(err, infodb.ErrLost) {
		t.Fatalf("Check after the rollback = %v, want ErrLost", err)
	}

	write(t, db, "kept", "v", true)
	if s.has(chunk(8)) {
		t.Error("the rewrite has left chunk 8")
	}
	if got, found, err := start(t, s); got != "kept" || len(found.Damaged) > 0 {
		t.Errorf("start = %q, %v with the damage %v, want kept", got, err, found.Damaged)
	}
}

// Only old chunks can wait for the next start. It would take the chunks of a failed rewrite for part of the log, and would not
// find the old chunks below a gap, which the last rewrite may be repairing.
func TestLastWriteCleansUpWhatNoStartCould(t *testing.T) {
	s := threeChunks(t)
	db, _ := load(t, s)
	s.refuse("put", chunk(7))
	if err := db.Write(t.Context(), now, owner.Cluster, 0, large(3), true); !errors.Is(err, errFault) {
		t.Fatalf("Write = %v, want the store's error", err)
	}
	db.Stop()
	write(t, db, "d", "v", false)
	if s.has(chunk(5)) || s.has(chunk(6)) {
		t.Error("the last append has left a chunk of the failed rewrite")
	}

	db, _ = load(t, s)
	s.plant(chunk(2), "")
	db.Stop()
	write(t, db, "e", "v", true)
	if s.has(chunk(1)) {
		t.Error("the last rewrite has left a chunk below a gap")
	}
}

// Without the hint, a scan for the chunks would begin too early to reach them.
func TestHintPrecedesIndex(t *testing.T) {
	s := new(pickyStore)
	s.plant(primaryKey, index(4095, 4095))
	db, _ := load(t, s)
	write(t, db, "a", "v", false)
	s.refuse("put", infosHint)
	if err := db.Write(t.Context(), now, owner.Cluster, 0, nil, true); !errors.Is(err, errFault) {
		t.Errorf("rewrite without a hint = %v, want the store's error", err)
	}
	s.refuses = nil
	write(t, db, "b", "v", true)
	if got, _, err := start(t, s); got != "b" || !s.has(infosHint) {
		t.Errorf("start = %q, %v, and the hint exists: %t; want b and the hint", got, err, s.has(infosHint))
	}
}
