package infodb_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/storage"
)

// These tests cover what the search of faults does not: the real sizes, real damage, and whether space is freed.

// A pickyStore fails the calls for which refuses returns true, without any effect, and counts its Puts.
type pickyStore struct {
	storage.Memory
	refuses func(op, key string) bool
	puts    int
}

func (s *pickyStore) Get(ctx context.Context, key string) ([]byte, error) {
	if s.refuses != nil && s.refuses("get", key) {
		return nil, errFault
	}
	return s.Memory.Get(ctx, key)
}

func (s *pickyStore) Put(ctx context.Context, key string, value []byte) error {
	if s.refuses != nil && s.refuses("put", key) {
		return errFault
	}
	s.puts++
	return s.Memory.Put(ctx, key, value)
}

func (s *pickyStore) Delete(ctx context.Context, key string) error {
	if s.refuses != nil && s.refuses("delete", key) {
		return errFault
	}
	return s.Memory.Delete(ctx, key)
}

// refuse makes s fail the given operation on the given keys, and no other call.
func (s *pickyStore) refuse(op string, keys ...string) {
	s.refuses = func(o, key string) bool { return o == op && slices.Contains(keys, key) }
}

// fillWith makes s refuse every Put while it holds key.
func (s *pickyStore) fillWith(key string) {
	s.refuses = func(op, _ string) bool { return op == "put" && s.has(key) }
}

func (s *pickyStore) has(key string) bool {
	_, err := s.Memory.Get(context.Background(), key)
	return err == nil
}

// plant stores a value, or deletes the key if the value is empty.
func (s *pickyStore) plant(key, value string) {
	_ = s.Memory.Delete(context.Background(), key) // a Memory never fails
	if value != "" {
		_ = s.Memory.Put(context.Background(), key, []byte(value))
	}
}

func chunk(n int) string { return fmt.Sprint(primaryKey, ".", n) }

func index(first, next int) string {
	return fmt.Sprintf(`{"version":1,"node":7,"first":%d,"next":%d}`, first, next)
}

// threeChunks returns a store whose chunks 1, 2 and 3 hold the keys "a", "b" and "c". Its index has the range 1 to 10.
func threeChunks(t *testing.T) *pickyStore {
	s := new(pickyStore)
	db, _ := load(t, s)
	for _, key := range []string{"a", "b", "c"} {
		write(t, db, key, "v", false)
	}
	return s
}

// start opens and reads s, and returns the concatenated keys of its entries.
func start(t *testing.T, s storage.Store) (keys string, found infodb.Contents, err error) {
	db := infodb.New(s, owner, core.Timers{})
	if err := db.Open(t.Context()); err != nil {
		return "", found, err
	}
	found = db.Read(t.Context(), now)
	var all []string
	for _, rec := range found.Records {
		all = append(all, rec.Key())
	}
	slices.Sort(all)
	return strings.Join(all, ""), found, found.Unusable
}

// large returns n records that need a chunk each.
func large(n int) (recs []*core.Record) {
	value := strings.Repeat(".", infodb.ChunkSize/2)
	for i := range n {
		recs = append(recs, core.NewRecord(wire.Body{Node: 1, Seq: 1, Stamp: wire.Stamp{Wall: now.Wall}}.With(fmt.Sprint(i), value)))
	}
	return recs
}

func TestStartWithUnusualIndex(t *testing.T) {
	const fails = "the start fails"
	for name, tt := range map[string]struct {
		planted    map[string]string
		unreadable string
		want       string
		damaged    int
	}{
		"unreadable primary":                {unreadable: primaryKey, want: "abc"},
		"unreadable copy":                   {unreadable: copyKey, want: "abc"},
		"no primary":                        {planted: map[string]string{primaryKey: ""}, want: "abc"},
		"no primary, lagging copy":          {planted: map[string]string{primaryKey: "", copyKey: index(1, 2)}, want: "abc"},
		"no primary, unreadable copy":       {planted: map[string]string{primaryKey: ""}, unreadable: copyKey, want: fails},
		"damaged primary, unreadable copy":  {planted: map[string]string{primaryKey: "?"}, unreadable: copyKey, want: fails},
		"unreadable primary, no copy":       {planted: map[string]string{copyKey: ""}, unreadable: primaryKey, want: fails},
		"unreadable primary, outdated copy": {planted: map[string]string{chunk(1): ""}, unreadable: primaryKey, want: fails},
		"unreadable copy, late primary":     {planted: map[string]string{primaryKey: index(10, 19)}, unreadable: copyKey, want: fails},
		"late primary without its chunks":   {planted: map[string]string{primaryKey: index(10, 19)}, want: "abc"},
		"stale copy, half of its chunks":    {planted: map[string]string{primaryKey: index(3, 10), chunk(2): ""}, want: "c"},
		"stale primary":                     {planted: map[string]string{primaryKey: index(1, 2), copyKey: index(2, 10)}, want: "bc"},
		"range from chunk 0":                {planted: map[string]string{primaryKey: index(0, 10), copyKey: ""}, want: "abc"},
		"reversed range":                    {planted: map[string]string{primaryKey: index(3, 2), copyKey: ""}, want: "abc"},
		"damaged copy, no primary":          {planted: map[string]string{primaryKey: "", copyKey: "?"}, want: "abc"},
		"both damaged, gap": {planted: map[string]string{primaryKey: "?", copyKey: "?", infosHint: "?", chunk(2): ""},
			want: "ac", damaged: 1},
		"no index":                        {planted: map[string]string{primaryKey: "", copyKey: ""}, want: "abc"},
		"no index, unreadable chunk":      {planted: map[string]string{primaryKey: "", copyKey: ""}, unreadable: chunk(1), want: fails},
		"leftover after a gap":            {planted: map[string]string{chunk(10): "?"}, want: "abc"},
		"both damaged, hint just ahead":   {planted: map[string]string{primaryKey: "?", copyKey: "?", infosHint: "4096"}, want: "abc"},
		"both damaged, hint out of range": {planted: map[string]string{primaryKey: "?", copyKey: "?", infosHint: strings.Repeat("9", 30)}, want: "abc"},
		"both damaged, unreadable chunk":  {planted: map[string]string{primaryKey: "?", copyKey: "?"}, unreadable: chunk(1), want: fails},
	} {
		t.Run(name, func(t *testing.T) {
			s := threeChunks(t)
			for key, value := range tt.planted {
				s.plant(key, value)
			}
			s.refuse("get", tt.unreadable)
			got, found, err := start(t, s)
			if tt.want == fails {
				if !errors.Is(err, errFault) || !s.has(chunk(3)) {
					t.Errorf("start = %v, and chunk 3 exists: %t; want the store's error and the chunk", err, s.has(chunk(3)))
				}
				return
			}
			if got != tt.want || err != nil || len(found.Damaged) != tt.damaged {
				t.Fatalf("start = %q, %v with the damage %v, want %q and %d errors", got, err, found.Damaged, tt.want, tt.damaged)
			}
			// The start has repaired both copies, so either is enough.
			for _, key := range []string{primaryKey, copyKey} {
				s.refuse("get", key)
				if got, _, err := start(t, s); got != tt.want && tt.damaged == 0 {
					t.Errorf("the next start without %s = %q, %v, want %q", key, got, err, tt.want)
				}
			}
		})
	}
}

const infosHint = primaryKey + ".place"

// Each of these failures would let a start mistake the log for a shorter one, or another node's store for its own.
func TestOpenFails(t *testing.T) {
	const later = `{"version":2,"first":1,"next":10}`
	for name, tt := range map[string]struct {
		primary, copied string
		op, key         string
		want            error
	}{
		"primary of a later format":        {primary: later, copied: index(1, 10), want: infodb.ErrOtherStore},
		"copy of a later format":           {primary: index(1, 10), copied: later, want: infodb.ErrOtherStore},
		"first chunk of the later range":   {index(3, 10), index(1, 10), "get", chunk(3), errFault},
		"first chunk of a scan":            {"?", "?", "get", chunk(1), errFault},
		"mark of a scan that is under way": {"?", "?", "put", primaryKey, errFault},
	} {
		s := threeChunks(t)
		s.plant(primaryKey, tt.primary)
		s.plant(copyKey, tt.copied)
		s.refuse(tt.op, tt.key)
		if err := infodb.New(s, owner, core.Timers{}).Open(t.Context()); !errors.Is(err, tt.want) {
			t.Errorf("%s: Open = %v, want %v", name, err, tt.want)
		}
	}
}

// damagedFrom returns a view of s that reports every key as damaged, from the first Get of the given key on.
func damagedFrom(s storage.Store, first string) storage.Store {
	isDamaged := false
	return &gossipfake.Store{Base: s, GetFunc: func(ctx context.Context, key string) ([]byte, error) {
		isDamaged = isDamaged || key == first
		if isDamaged {
			return nil, storage.ErrDamaged
		}
		return s.Get(ctx, key)
	}}
}

func TestStoreThatBreaksDuringStart(t *testing.T) {
	for _, key := range []string{chunk(0), primaryKey, copyKey, chunk(2)} {
		s := threeChunks(t)
		s.puts = 0
		if _, _, err := start(t, damagedFrom(s, key)); !errors.Is(err, infodb.ErrAllDamaged) || s.puts > 0 {
			t.Errorf("from %s on: start = %v after %d Puts, want ErrAllDamaged and none", key, err, s.puts)
		}
	}
}

// quarantining returns a view of s that reports the given key as damaged once, and removes it, as filestore does.
func quarantining(s *pickyStore, damaged string) storage.Store {
	return &gossipfake.Store{Base: s, GetFunc: func(ctx context.Context, key string) ([]byte, error) {
		if key == damaged && s.has(key) {
			s.plant(key, "")
			return nil, storage.ErrDamaged
		}
		return s.Get(ctx, key)
	}}
}

func TestScanReportsDamage(t *testing.T) {
	s := threeChunks(t)
	s.plant(primaryKey, "?")
	s.plant(copyKey, "?")
	if got, found, err := start(t, quarantining(s, chunk(3))); got != "ab" || len(found.Damaged) != 1 {
		t.Errorf("start = %q, %v with the damage %v, want ab and one error", got, err, found.Damaged)
	}

	empty := new(pickyStore)
	empty.plant(copyKey, "?")
	if _, found, err := start(t, empty); len(found.Damaged) != 1 || !empty.has(primaryKey) {
		t.Errorf("start without chunks = %v with the damage %v, want one error and no deletion", err, found.Damaged)
	}
}

func TestDamagedChunkIsReportedWithItsCause(t *testing.T) {
	s := threeChunks(t)
	damaged := &gossipfake.Store{Base: s, GetFunc: func(ctx context.Context, key string) ([]byte, error) {
		if key == chunk(2) {
			return nil, storage.ErrDamaged
		}
		return s.Get(ctx, key)
	}}
	if got, found, err := start(t, damaged); got != "ac" || !errors.Is(errors.Join(found.Damaged...), storage.ErrDamaged) {
		t.Errorf("start = %q, %v with the damage %v, want ac and the store's error", got, err, found.Damaged)
	}
}

// An operator may be able to recover a chunk that the node cannot decode.
func TestRewriteKeepsDamagedChunk(t *testing.T) {
	s := threeChunks(t)
	s.plant(chunk(2), "?")
	db := infodb.New(s, owner, core.Timers{})
	if err := db.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	db.Read(t.Context(), now)
	write(t, db, "k", "v", true)
	if got := [...]bool{s.has(chunk(1)), s.has(chunk(2)), s.has(chunk(3))}; got != [...]bool{false, true, false} {
		t.Errorf("chunks 1 to 3 exist: %v, want only chunk 2", got)
	}
}

// An earlier run may have tried to delete a chunk above the range. Only writing the chunk again cancels that.
func TestChunkBeyondLoneCopyIsWrittenAgain(t *testing.T) {
	s := threeChunks(t)
	s.plant(primaryKey, "")
	s.plant(copyKey, index(1, 3))
	s.refuse("put", chunk(3))
	if _, found, err := start(t, s); err != nil || !errors.Is(found.Unsettled, errFault) || s.has(primaryKey) {
		t.Errorf("start = %v with Unsettled = %v, want the error of the Put of chunk 3 before any index is written", err, found.Unsettled)
	}
	s.refuses = nil
	load(t, s)
	if got, _ := s.Get(t.Context(), primaryKey); string(got) != index(1, 12) {
		t.Errorf("the index is %s, want the spare chunks that the lost one may have had", got)
	}
}

func TestFailedReadOfChunk(t *testing.T) {
	for failures, want := range map[int]string{2: "abc", 3: ""} {
		s, left := threeChunks(t), failures
		s.refuses = func(op, key string) bool {
			if op != "get" || key != chunk(2) {
				return false
			}
			left--
			return left >= 0
		}
		if got, _, err := start(t, s); got != want || errors.Is(err, errFault) != (want == "") {
			t.Errorf("after %d failures, start = %q, %v, want %q", failures, got, err, want)
		}
	}
}

// Leftovers could bring back deleted entries when the range grows over them, or when both copies of the index are damaged.
func TestUnreadableLeftoverHidesNoOthers(t *testing.T) {
	s := threeChunks(t)
	for key, value := range map[string]string{primaryKey: index(3, 4), copyKey: index(3, 4), chunk(4): "?", chunk(5): "?"} {
		s.plant(key, value)
	}
	s.plant(chunk(6), "?")
	s.refuse("get", chunk(2), chunk(5))
	db, _ := load(t, s)
	write(t, db, "d", "v", false) // replaces chunk 4
	for _, n := range []int{1, 2, 5, 6} {
		if s.has(chunk(n)) {
			t.Errorf("chunk %d is left", n)
		}
	}
}

func TestWriteFindsLeftoversThatStartCouldNot(t *testing.T) {
	for _, unreadable := range [][]string{{chunk(10), chunk(11), chunk(12)}, {chunk(1), chunk(2), chunk(3)}} {
		s := threeChunks(t)
		db, _ := load(t, s)
		write(t, db, "d", "v", true)
		for _, key := range unreadable {
			s.plant(key, "?")
		}
		s.refuse("get", unreadable...)
		db, _ = load(t, s)
		if err := db.Write(t.Context(), now, owner.Cluster, 0, nil, false); !errors.Is(err, errFault) {
			t.Errorf("Write while the leftovers are unknown = %v, want the store's error", err)
		}
		s.refuses = nil
		write(t, db, "e", "v", false)
		if slices.ContainsFunc(unreadable, s.has) {
			t.Errorf("some of %q are left", unreadable)
		}
	}
}

// The chunks that an interrupted rewrite leaves may be what has filled the store.
func TestStartOnFullStore(t *testing.T) {
	for name, tt := range map[string]struct {
		primary, copied string
		leftover        string
		isFreed         bool
		isUnsettled     bool // a start does not try to clean up above the range
	}{
		"old chunks":                  {index(3, 10), index(3, 10), chunk(1), true, false},
		"old chunks of a stale copy":  {index(3, 10), index(1, 10), chunk(1), false, true},
		"chunks with a pending index": {index(1, 3), index(1, 3), chunk(3), false, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := threeChunks(t)
			s.plant(primaryKey, tt.primary)
			s.plant(copyKey, tt.copied)
			s.fillWith(tt.leftover)
			_, found, err := start(t, s)
			if isFreed := !s.has(tt.leftover); err != nil || isFreed != tt.isFreed || tt.isUnsettled != (found.Unsettled != nil) {
				t.Errorf("start = %v, Unsettled = %v, and the store is freed: %t, want %t", err, found.Unsettled, isFreed, tt.isFreed)
			}
			if !s.has(primaryKey) || !s.has(copyKey) {
				t.Error("an index is deleted")
			}

			db, _ := load(t, s)
			s.refuses = nil // the operator frees some space
			write(t, db, "later", "v", true)
			if s.has(tt.leftover) && tt.leftover != chunk(3) {
				t.Errorf("%s is left after a Write", tt.leftover)
			}
		})
	}
}

// No later start could delete these chunks while the store is full.
func TestRewriteThatFillsStoreFreesIt(t *testing.T) {
	s := threeChunks(t)
	db, _ := load(t, s)
	s.fillWith(chunk(11))
	if err := db.Write(t.Context(), now, owner.Cluster, 0, large(10), true); !errors.Is(err, errFault) {
		t.Fatalf("Write = %v, want the store's error", err)
	}
	if s.has(chunk(10)) || s.has(chunk(11)) {
		t.Error("chunks above the range are left")
	}
	write(t, db, "d", "v", false)
	if got, _, err := start(t, s); got != "abcd" {
		t.Errorf("start = %q, %v, want abcd", got, err)
	}
}

// A store of three times the data must be enough, so no more than two complete sets of chunks may exist.
func TestInterruptedRewriteLeavesOneSetOfChunks(t *testing.T) {
	for _, key := range []string{primaryKey, copyKey} {
		for _, restarts := range []bool{false, true} {
			s := new(pickyStore)
			db, _ := load(t, s)
			recs := large(10)
			if err := db.Write(t.Context(), now, owner.Cluster, 0, recs, false); err != nil {
				t.Fatal(err)
			}
			s.refuse("put", key)
			if err := db.Write(t.Context(), now, owner.Cluster, 0, recs, true); !errors.Is(err, errFault) {
				t.Fatalf("Write = %v, want the store's error", err)
			}
			s.refuses = nil
			if restarts {
				db, _ = load(t, s)
			}
			write(t, db, "k", "v", false)
			if s.has(chunk(10)) && s.has(chunk(20)) {
				t.Errorf("both sets are left after a failed Put of %s; restarted: %t", key, restarts)
			}
		}
	}
}

// A merge into chunk 1 was interrupted after it had deleted chunk 3, which had overwritten the value in chunk 2.
func TestStaleChunkIsNotMerged(t *testing.T) {
	s := new(pickyStore)
	db, _ := load(t, s)
	write(t, db, "a", "v", false)
	// The merged chunk and chunk 2 both hold the padding, so they do not fit into one tail.
	padding := core.NewRecord(body("padding", strings.Repeat(".", infodb.ChunkSize/3), 1, 0))
	if err := db.Write(t.Context(), now, owner.Cluster, 0, []*core.Record{padding, core.NewRecord(body("k", "old", 1, 0))}, false); err != nil {
		t.Fatal(err)
	}
	write(t, db, "k", "new", false)
	s.refuses = func(op, key string) bool { return op == "delete" && key == chunk(2) || op == "put" && key == chunk(2) }
	if err := db.Write(t.Context(), now, owner.Cluster, 0, large(1), false); !errors.Is(err, errFault) || s.has(chunk(3)) {
		t.Fatalf("Write = %v, and chunk 3 exists: %t; want an interrupted merge", err, s.has(chunk(3)))
	}
	s.refuses = nil

	db, want := load(t, s)
	for i := range 70 { // enough chunks for a merge
		want["b"] = fmt.Sprint(i)
		write(t, db, "b", want["b"], false)
	}
	if _, got := load(t, s); !maps.Equal(got, want) {
		t.Errorf("k = %q, want %q", got["k"], want["k"])
	}
}

// The caller must learn of the lost chunk even if the Write fails, because the next merge does not include it.
func TestLostChunkIsReportedBesideFailure(t *testing.T) {
	s := threeChunks(t)
	db, _ := load(t, s)
	s.refuses = func(op, key string) bool { return op == "get" && key == chunk(2) || op == "put" && key == chunk(4) }
	if err := db.Write(t.Context(), now, owner.Cluster, 0, large(1), false); err == nil || !strings.HasPrefix(err.Error(), errFault.Error()) || !errors.Is(err, infodb.ErrChunkLost) {
		t.Errorf("Write with an unreadable chunk = %v, want both errors", err)
	}

	s = threeChunks(t)
	db, _ = load(t, s)
	s.plant(chunk(2), "")
	s.refuse("put", chunk(4))
	if err := db.Write(t.Context(), now, owner.Cluster, 0, large(1), false); !errors.Is(err, infodb.ErrLost) {
		t.Errorf("Write with a damaged chunk = %v, want ErrLost", err)
	}
}

func TestPrevious(t *testing.T) {
	s := new(pickyStore)
	for _, want := range []bool{false, true} {
		db, _ := load(t, s)
		if got, ok := db.Previous(); ok != want || ok && got != owner {
			t.Errorf("Previous = %v, %t, want %t", got, ok, want)
		}
		write(t, db, "k", "v", false)
	}
}

// The old chunks of an interrupted rewrite still hold the entries.
func TestDamagedStartOfLaterRange(t *testing.T) {
	s := threeChunks(t)
	s.plant(primaryKey, index(3, 10))
	if got, found, err := start(t, quarantining(s, chunk(3))); got != "ab" || len(found.Damaged) != 1 {
		t.Errorf("start = %q, %v with the damage %v, want ab and one error", got, err, found.Damaged)
	}
}

// Another Put would change the schedule of every saved simulation that restarts a node with persisted entries.
func TestAppendAfterRestartTakesOnePut(t *testing.T) {
	s := new(pickyStore)
	for range 2 {
		s.puts = 0
		db, _ := load(t, s)
		write(t, db, "k", "v", false)
	}
	if s.puts != 1 {
		t.Errorf("the second run made %d Puts, want 1", s.puts)
	}
}
