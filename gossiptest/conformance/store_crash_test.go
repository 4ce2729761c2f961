package conformance_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
)

// A pagedStore writes each value over the previous one in two steps, as a database writes pages. It knows only the keys
// of the crash cases, and supports no concurrent calls.
type pagedStore struct {
	dir     string
	journal string // how it keeps the old value meanwhile: "removed" or "truncated" afterward, "late", or "" for not at all

	small *sync.Mutex // held while a small value is written, so that only large ones can be interrupted
}

func (s pagedStore) path(name string) string { return filepath.Join(s.dir, name) }

func (s pagedStore) Get(_ context.Context, key string) ([]byte, error) {
	if old, _ := os.ReadFile(s.path(key + ".journal")); len(old) > 0 {
		return old, nil
	}
	return os.ReadFile(s.path(key))
}

func (s pagedStore) Delete(context.Context, string) error { return errors.ErrUnsupported }

func (s pagedStore) List(context.Context, string) ([]string, error) {
	return nil, errors.ErrUnsupported
}

func (s pagedStore) Put(ctx context.Context, key string, value []byte) error {
	if len(value) <= 64<<10 {
		s.small.Lock()
		defer s.small.Unlock()
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	old, _ := s.Get(ctx, key) // the key may be new
	journal := s.path(key + ".journal")
	f, err := os.OpenFile(s.path(key), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	half := len(value) / 2
	save := func() error { return os.WriteFile(journal, old, 0o600) }
	first := func() error { _, err := f.Write(value[:half]); return err }
	second := func() error { _, err := f.Write(value[half:]); return errors.Join(err, f.Truncate(int64(len(value)))) }
	remove := func() error { return os.Remove(journal) }
	for _, step := range map[string][]func() error{
		"":          {first, second},
		"late":      {first, save, second, remove},
		"removed":   {save, first, second, remove},
		"truncated": {save, first, second, func() error { return os.Truncate(journal, 0) }},
	}[s.journal] {
		if err := step(); err != nil {
			return err
		}
		if len(value) > 64<<10 {
			time.Sleep(350 * time.Microsecond) // stands for a sync
		}
	}
	return nil
}

// TestCrashesOfFiles checks that the suite tells a store that a crash corrupts from one that only a slow copy of its
// files would. In a bubble, the suite and the store take turns, so the result does not depend on timing.
func TestCrashesOfFiles(t *testing.T) {
	for _, tt := range shortrun.Rows(5, []struct{ journal, name, says string }{
		{"", "torn-write", "without a journal on disk"},
		{"removed", "torn-write", ""},
		{"truncated", "torn-write", ""},
		{"late", "crash-during-put", "during the Put of a large value"},
		{"removed", "crash-during-put", ""},
	}) {
		t.Run(tt.name+"/"+tt.journal, func(t *testing.T) {
			open := func(_ *testing.T, dir string) storage.Store { return pagedStore{dir, tt.journal, new(sync.Mutex)} }
			h := conformance.StoreHarness{Open: open,
				Flaky: func(t *testing.T, dir string) (storage.Store, func(bool)) { return open(t, dir), nil },
				Crash: func(t *testing.T, s storage.Store, dir, image string) storage.Store {
					s.(pagedStore).small.Lock()
					defer s.(pagedStore).small.Unlock()
					if journal, _ := os.Stat(filepath.Join(dir, "key.journal")); journal != nil && journal.Size() > 64<<10 {
						t.Error("Crash was called while a copy of the files could miss the journal")
					}
					if err := os.CopyFS(image, os.DirFS(dir)); err != nil {
						t.Fatal(err)
					}
					return open(t, image)
				}}
			cases := conformance.StoreCases(h)
			c := cases[slices.IndexFunc(cases, func(c conformance.StoreCase) bool { return c.Name == tt.name })]
			err := inBubble(t, func(t *testing.T) error { return c.Run(t, h) })
			if (err == nil) != (tt.says == "") || err != nil && !strings.Contains(err.Error(), tt.says) {
				t.Errorf("the case returned %v, want an error with %q, or none if that is empty", err, tt.says)
			}
		})
	}
}
