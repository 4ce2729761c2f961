package boltstore

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/storage"
	"go.etcd.io/bbolt"
)

func TestContract(t *testing.T) {
	var latest *Store
	open := func(t *testing.T, dir string) storage.Store {
		s, err := Open(filepath.Join(dir, "store.db"))
		if err != nil {
			t.Fatal(err)
		}
		s.db.NoSync = true // Skip fsync to make the tests faster.
		t.Cleanup(func() { s.Close() })
		latest = s
		return s
	}
	conformance.TestStore(t, conformance.StoreHarness{
		Soak: time.Millisecond, // nothing here depends on time
		Open: open,
		Reopen: func(t *testing.T, s storage.Store, dir string) storage.Store {
			if err := s.(*Store).Close(); err != nil {
				t.Fatal(err)
			}
			return open(t, dir)
		},
		// After a crash, bbolt recovers the last committed transaction. A copy of the database has the same
		// contents, so it can stand in for the crashed file.
		Crash: func(t *testing.T, s storage.Store, _, image string) storage.Store {
			err := s.(*Store).db.View(func(tx *bbolt.Tx) error {
				return tx.CopyFile(filepath.Join(image, "store.db"), 0o600)
			})
			if err != nil {
				t.Fatal(err)
			}
			return open(t, image)
		},
		Second: func(t *testing.T, dir string) (storage.Store, error) {
			s, err := Open(filepath.Join(dir, "store.db"))
			if err != nil {
				return nil, err
			}
			t.Cleanup(func() { s.Close() })
			return s, nil
		},
		Waiting: func(t *testing.T, dir string) storage.Store {
			s := open(t, dir)
			s.(*Store).turn <- struct{}{} // Take the semaphore, as a hung call would.
			return s
		},
		// bbolt reads from a memory map, so the only way to make reads fail is to close the database for a while.
		Flaky: func(t *testing.T, dir string) (storage.Store, func(bool)) {
			return open(t, dir), func(isFailing bool) {
				s := latest // the store that Reopen has returned, if it was called
				if isFailing {
					s.Close()
				} else {
					s.db = open(t, dir).(*Store).db
					latest = s
				}
			}
		},
		Failing: func(t *testing.T, dir string) storage.Store {
			s := open(t, dir)
			s.(*Store).Close()
			return s
		},
	})
}
