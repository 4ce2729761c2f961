package infodb_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/storage"
)

// A lateStore fails writes at random, and applies each at any time until a later write of its key has succeeded.
type lateStore struct {
	values  map[string][]byte
	rand    *rand.Rand
	pending []lateWrite
	history []string
}

// A lateWrite with a nil value is a deletion.
type lateWrite struct {
	key   string
	value []byte
}

func (s *lateStore) Get(_ context.Context, key string) ([]byte, error) {
	if s.values[key] == nil {
		return nil, storage.ErrNotFound
	}
	return slices.Clone(s.values[key]), nil
}

func (s *lateStore) Delete(ctx context.Context, key string) error { return s.Put(ctx, key, nil) }

func (s *lateStore) List(_ context.Context, prefix string) ([]string, error) {
	var keys []string
	for key, value := range s.values {
		if strings.HasPrefix(key, prefix) && value != nil {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys, nil
}

func (s *lateStore) Put(_ context.Context, key string, value []byte) error {
	w := lateWrite{key, slices.Clone(value)}
	if s.rand.IntN(4) == 0 {
		s.note("failed", w)
		s.pending = append(s.pending, w)
		s.deliver()
		return errors.New("timeout")
	}
	s.note("stored", w)
	s.pending = slices.DeleteFunc(s.pending, func(w lateWrite) bool { return w.key == key })
	s.values[key] = w.value
	return nil
}

// deliver may apply one of the failed writes.
func (s *lateStore) deliver() {
	if i := s.rand.IntN(len(s.pending) + 3); i < len(s.pending) {
		w := s.pending[i]
		s.note("late", w)
		s.values[w.key] = w.value
		s.pending = slices.Delete(s.pending, i, i+1)
	}
}

func (s *lateStore) note(what string, w lateWrite) {
	_, chunks, _ := strings.Cut(string(w.value[:min(len(w.value), 100)]), `"first"`)
	s.history = append(s.history, fmt.Sprintf("%s: %s, %d bytes%s", what, w.key, len(w.value), chunks))
}

// TestManyLateWrites checks that no combination of late writes and restarts loses an entry whose Write has succeeded.
func TestManyLateWrites(t *testing.T) {
	seeds := uint64(200)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		s := &lateStore{values: map[string][]byte{}, rand: rand.New(rand.NewPCG(seed, 0))}
		if key := findLostKey(t, s); key != "" {
			t.Fatalf("seed %d: %s is lost after:\n%s", seed, key, strings.Join(s.history, "\n"))
		}
	}
}

// findLostKey uses s for several runs, and returns a key that was stored but is missing at a later start, or "".
func findLostKey(t *testing.T, s *lateStore) string {
	now, large := now, strings.Repeat(".", infodb.ChunkSize/2)
	var stored []string
	for run := range 8 {
		s.deliver()
		s.history = append(s.history, "start")
		db := infodb.New(s, owner, core.Timers{})
		if err := db.Open(t.Context()); err != nil {
			t.Fatal(err)
		}
		all := db.Read(t.Context(), now).Records
		for _, key := range stored {
			if !slices.ContainsFunc(all, func(rec *core.Record) bool { return rec.Key() == key }) {
				return key
			}
		}

		all = slices.DeleteFunc(all, func(rec *core.Record) bool { return rec.Key() == "large" })
		for i := range s.rand.IntN(12) {
			now.Wall += 1000
			key, body := fmt.Sprint(run, ".", i), wire.Body{Node: 1, Seq: 1, Stamp: wire.Stamp{Wall: now.Wall}}
			recs := []*core.Record{core.NewRecord(body.With(key, "v"))}
			all = append(all, recs...)
			rewrite := s.rand.IntN(4) == 0
			if rewrite {
				recs = all
			} else if s.rand.IntN(10) == 0 { // causes a merge of the tail
				recs = append(recs, core.NewRecord(body.With("large", large)))
			}
			s.history = append(s.history, fmt.Sprintf("Write of %s, rewrite: %t", key, rewrite))
			if db.Write(t.Context(), now, owner.Cluster, 0, recs, rewrite) == nil {
				stored = append(stored, key)
			}
		}
	}
	return ""
}
