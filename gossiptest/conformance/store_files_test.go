package conformance_test

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/storage"
)

// fileStore is a store with one file for each key. It checks that the suite works for stores on
// disk.
type fileStore struct {
	dir string

	mu sync.RWMutex // write-locked while files are being written
}

var _ storage.Store = (*fileStore)(nil)

// path returns the name of a key's file.
func (s *fileStore) path(key string) string {
	return filepath.Join(s.dir, fmt.Sprintf("k%x", key))
}

func (s *fileStore) Get(ctx context.Context, key string) ([]byte, error) {
	if ctx.Err() != nil {
		return nil, fmt.Errorf("get %q: %w", key, ctx.Err())
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	value, err := os.ReadFile(s.path(key))
	if errors.Is(err, fs.ErrNotExist) {
		if _, gone := os.Stat(s.dir); gone == nil {
			return nil, fmt.Errorf("get %q: %w", key, storage.ErrNotFound)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("get %q: %w", key, err)
	}
	return value, nil
}

func (s *fileStore) Put(ctx context.Context, key string, value []byte) error {
	if ctx.Err() != nil {
		return fmt.Errorf("put %q: %w", key, ctx.Err())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.put(s.path(key), value); err != nil {
		return fmt.Errorf("put %q: %w", key, err)
	}
	return nil
}

func (s *fileStore) put(path string, value []byte) error {
	f, err := os.Create(path + ".new")
	if err != nil {
		return err
	}
	_, err = f.Write(value)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(path+".new", path); err != nil {
		return err
	}
	return s.sync()
}

// sync makes changes to the directory durable.
func (s *fileStore) sync() error {
	if runtime.GOOS == "windows" {
		return nil // cannot sync a directory
	}
	d, err := os.Open(s.dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

func (s *fileStore) Delete(ctx context.Context, key string) error {
	if ctx.Err() != nil {
		return fmt.Errorf("delete %q: %w", key, ctx.Err())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	err := os.Remove(s.path(key))
	if errors.Is(err, fs.ErrNotExist) {
		if _, gone := os.Stat(s.dir); gone == nil {
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("delete %q: %w", key, err)
	}
	return s.sync()
}

func (s *fileStore) List(ctx context.Context, prefix string) ([]string, error) {
	if ctx.Err() != nil {
		return nil, fmt.Errorf("list %q: %w", prefix, ctx.Err())
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	files, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, fmt.Errorf("list %q: %w", prefix, err)
	}
	var keys []string
	for _, f := range files {
		if key, err := hex.DecodeString(f.Name()[1:]); err == nil && strings.HasPrefix(string(key), prefix) {
			keys = append(keys, string(key))
		}
	}
	return keys, nil
}

func TestFileStore(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the disk")
	}
	conformance.TestStore(t, conformance.StoreHarness{
		Soak:   -1, // the long cases would add nothing to other tests
		Open:   func(_ *testing.T, dir string) storage.Store { return &fileStore{dir: dir} },
		Reopen: func(_ *testing.T, _ storage.Store, dir string) storage.Store { return &fileStore{dir: dir} },
		Crash: func(t *testing.T, s storage.Store, dir, image string) storage.Store {
			if runtime.GOOS == "windows" { // cannot replace a file that is being copied
				s.(*fileStore).mu.RLock()
				defer s.(*fileStore).mu.RUnlock()
			}
			files, err := os.ReadDir(dir)
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range files {
				data, err := os.ReadFile(filepath.Join(dir, f.Name()))
				if errors.Is(err, fs.ErrNotExist) {
					continue // renamed or removed meanwhile
				}
				if err := errors.Join(err, os.WriteFile(filepath.Join(image, f.Name()), data, 0o600)); err != nil {
					t.Fatal(err)
				}
			}
			return &fileStore{dir: image}
		},
		Second: func(_ *testing.T, dir string) (storage.Store, error) { return &fileStore{dir: dir}, nil },
		Failing: func(t *testing.T, dir string) storage.Store {
			return &fileStore{dir: filepath.Join(dir, "missing")}
		},
	})
}
