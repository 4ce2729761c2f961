//go:build !windows

package filestore_test

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/storage/filestore"
)

// disk models what survives in a directory when the machine crashes: the file names as of the last directory sync,
// and each file's contents as of its last sync.
type disk struct {
	dir string

	mu     sync.Mutex        // guards the fields below
	synced []content         // the last synced contents of each file
	least  map[string][]byte // the surviving files if only synced names reached the disk
	most   map[string][]byte // the surviving files if unsynced names reached the disk too
}

// content is what a file contained when it was synced.
type content struct {
	file os.FileInfo
	data []byte
}

// newDisk returns a disk for dir in which all existing files count as synced.
func newDisk(t *testing.T, dir string) *disk {
	t.Helper()
	d := &disk{dir: dir}
	files, err := os.ReadDir(dir)
	for _, f := range files {
		err = errors.Join(err, d.keep(filepath.Join(dir, f.Name())))
	}
	if err == nil {
		d.least, err = d.files()
	}
	if err != nil {
		t.Fatal(err)
	}
	d.most = d.least
	return d
}

// sync replaces (*os.File).Sync, and records what the sync makes durable.
func (d *disk) sync(f *os.File) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.most, err = d.files(); err != nil {
		return err
	}
	if f.Name() == d.dir {
		d.least = d.most
		return nil
	}
	return d.keep(f.Name())
}

// keep records the content of a file.
func (d *disk) keep(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	data, err := os.ReadFile(path)
	d.synced = slices.DeleteFunc(d.synced, func(c content) bool { return os.SameFile(c.file, info) })
	d.synced = append(d.synced, content{info, data})
	return err
}

// files returns the synced contents of each file in the directory. A file that was never synced is empty.
func (d *disk) files() (map[string][]byte, error) {
	entries, err := os.ReadDir(d.dir)
	files := map[string][]byte{}
	for _, entry := range entries {
		info, infoErr := entry.Info()
		err = errors.Join(err, infoErr)
		files[entry.Name()] = nil
		if i := slices.IndexFunc(d.synced, func(c content) bool { return os.SameFile(c.file, info) }); i >= 0 {
			files[entry.Name()] = d.synced[i].data
		}
	}
	return files, err
}

// crash writes the files that would survive a crash to the directory image.
func (d *disk) crash(t *testing.T, image string, most bool) {
	t.Helper()
	d.mu.Lock()
	files := maps.Clone(d.least)
	if most {
		files = maps.Clone(d.most)
	}
	d.mu.Unlock()
	for name, data := range files {
		if err := os.WriteFile(filepath.Join(image, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// TestContractWithCrashes runs the conformance suite on a disk that loses all unsynced data in a crash.
func TestContractWithCrashes(t *testing.T) {
	if testing.Short() {
		t.Skip("copies the store for every simulated crash; -short runs the suite only in TestContract")
	}
	disks := map[storage.Store]*disk{}
	openDisk := func(t *testing.T, dir string) storage.Store {
		d := newDisk(t, dir)
		s := open(t, dir, d.sync)
		disks[s] = d
		return s
	}
	crashes := 0
	conformance.TestStore(t, conformance.StoreHarness{
		Soak: -1, // the long cases would add nothing to other tests
		Open: openDisk,
		Crash: func(t *testing.T, s storage.Store, _, image string) storage.Store {
			crashes++
			disks[s].crash(t, image, crashes%2 == 0)
			return openDisk(t, image)
		},
	})
}

// TestSyncFails checks that a call returns the error of a failed sync, and that retrying the call does too.
func TestSyncFails(t *testing.T) {
	var failure error
	dir := t.TempDir()
	s := open(t, dir, func(*os.File) error { return failure })
	if err := s.Put(t.Context(), "key", []byte("old")); err != nil {
		t.Fatal(err)
	}
	failure = syscall.EIO
	if err := s.Put(t.Context(), "key", []byte("new")); !errors.Is(err, syscall.EIO) {
		t.Errorf("Put: %v, want an error that wraps %v", err, failure)
	}
	if got := names(t, dir); got != "key-key lock" {
		t.Errorf("files after a Put that failed: %s, want key-key lock", got)
	}
	if value, err := s.Get(t.Context(), "key"); string(value) != "old" || err != nil {
		t.Errorf("Get after a Put that failed = %q, %v, want the old value", value, err)
	}
	for range 2 {
		if err := s.Delete(t.Context(), "key"); !errors.Is(err, syscall.EIO) {
			t.Errorf("Delete: %v, want an error that wraps %v", err, failure)
		}
	}
	if _, err := filestore.OpenSync(t.TempDir(), func(*os.File) error { return failure }); !errors.Is(err, syscall.EIO) {
		t.Errorf("Open: %v, want an error that wraps %v", err, failure)
	}
}

// TestFailedWriteThatGetHasShown checks that a power failure cannot undo what Get has returned, even if that is the
// result of a write whose rename could not be synced.
func TestFailedWriteThatGetHasShown(t *testing.T) {
	writes := map[string]func(storage.Store) error{
		"Put":    func(s storage.Store) error { return s.Put(t.Context(), "key", []byte("new")) },
		"Delete": func(s storage.Store) error { return s.Delete(t.Context(), "key") },
	}
	for name, write := range writes {
		for _, reader := range []string{"same Store", "next Store"} {
			t.Run(name+"/"+reader, func(t *testing.T) {
				dir := t.TempDir()
				d := newDisk(t, dir)
				isFailing := false
				s := open(t, dir, func(f *os.File) error {
					if isFailing && f.Name() == dir {
						return syscall.EIO
					}
					return d.sync(f)
				})
				if err := errors.Join(s.Put(t.Context(), "key", []byte("old")), s.Put(t.Context(), "other", nil)); err != nil {
					t.Fatal(err)
				}
				checkGet := func() {
					t.Helper()
					shown, err := s.Get(t.Context(), "key")
					if isFailing && errors.Is(err, syscall.EIO) {
						return
					}
					image := t.TempDir()
					d.crash(t, image, false)
					kept, keptErr := open(t, image, forget).Get(t.Context(), "key")
					if string(shown) != string(kept) || fmt.Sprint(err) != fmt.Sprint(keptErr) {
						t.Errorf("Get = %q, %v, but after a power failure %q, %v", shown, err, kept, keptErr)
					}
				}

				isFailing = true
				if err := write(s); !errors.Is(err, syscall.EIO) {
					t.Fatalf("%s: %v, want an error that wraps %v", name, err, syscall.EIO)
				}
				checkGet()
				checkGet()
				if _, err := s.Get(t.Context(), "other"); err != nil {
					t.Errorf("Get of another key: %v", err)
				}

				isFailing = false
				if reader == "next Store" {
					s.Close()
					s = open(t, dir, d.sync)
				}
				checkGet()

				isFailing = true
				if _, err := s.Get(t.Context(), "key"); errors.Is(err, syscall.EIO) {
					t.Errorf("Get synced the directory again: %v", err)
				}
			})
		}
	}
}

// TestOpenSyncsInterruptedDelete opens the directory of a process that was killed between the rename of a Delete and its sync.
func TestOpenSyncsInterruptedDelete(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "key-key")
	if err := os.WriteFile(file, filestore.Encode("key", nil), 0o600); err != nil {
		t.Fatal(err)
	}
	d := newDisk(t, dir)
	if err := os.Rename(file, filepath.Join(dir, "new")); err != nil {
		t.Fatal(err)
	}
	open(t, dir, func(f *os.File) error {
		if f.Name() != dir {
			return nil // the parent
		}
		return d.sync(f)
	})

	image := t.TempDir()
	d.crash(t, image, false)
	if got := names(t, image); got != "lock" {
		t.Errorf("files after a power failure: %s, want lock", got)
	}
}

// TestParentSyncFails checks that Open fails only if it has just created the directory, which a power failure could then lose.
func TestParentSyncFails(t *testing.T) {
	parent := t.TempDir()
	dir := filepath.Join(parent, "store")
	failParent := func(f *os.File) error {
		if f.Name() == parent {
			return syscall.EIO
		}
		return nil
	}
	if _, err := filestore.OpenSync(dir, failParent); !errors.Is(err, syscall.EIO) {
		t.Fatalf("Open of a new directory: %v, want an error that wraps %v", err, syscall.EIO)
	}
	open(t, dir, failParent)
}

// TestDirCannotBeSynced checks that the store works on a file system that can sync files but not directories,
// such as one that a virtual machine shares with its host.
func TestDirCannotBeSynced(t *testing.T) {
	for _, failure := range []error{syscall.EINVAL, syscall.EBADF} {
		var ofFiles error
		s, err := filestore.OpenSync(filepath.Join(t.TempDir(), "store"), func(f *os.File) error {
			if info, err := f.Stat(); err != nil || info.IsDir() {
				return errors.Join(err, &fs.PathError{Op: "sync", Path: f.Name(), Err: failure})
			}
			return ofFiles
		})
		if err != nil {
			t.Errorf("Open: %v", err)
			continue
		}
		defer s.Close()
		if err := errors.Join(s.Put(t.Context(), "key", nil), s.Delete(t.Context(), "key")); err != nil {
			t.Error(err)
		}
		ofFiles = failure
		if err := s.Put(t.Context(), "key", nil); !errors.Is(err, failure) {
			t.Errorf("Put whose file cannot be synced: %v, want %v", err, failure)
		}
	}
}

// TestDirRemoved checks that calls fail, instead of reporting a missing key, if the directory is removed.
func TestDirRemoved(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	s := open(t, dir, forget)
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	_, err := s.Get(t.Context(), "key")
	for _, err := range []error{err, s.Put(t.Context(), "key", nil), s.Delete(t.Context(), "key")} {
		if !errors.Is(err, fs.ErrNotExist) || errors.Is(err, storage.ErrNotFound) {
			t.Errorf("call after the directory was removed: %v, want an error that wraps fs.ErrNotExist, not storage.ErrNotFound", err)
		}
	}
}

// TestDirRemovedDuringGet removes the directory in the sync with which Get begins after a failed Put.
func TestDirRemovedDuringGet(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	syncDir := func() error { return nil }
	s := open(t, dir, func(f *os.File) error {
		if f.Name() == dir {
			return syncDir()
		}
		return nil
	})
	syncDir = func() error { return syscall.EIO }
	if err := s.Put(t.Context(), "key", nil); !errors.Is(err, syscall.EIO) {
		t.Fatalf("Put: %v, want an error that wraps %v", err, syscall.EIO)
	}

	syncDir = func() error { return os.RemoveAll(dir) }
	if _, err := s.Get(t.Context(), "key"); !errors.Is(err, fs.ErrNotExist) || errors.Is(err, storage.ErrNotFound) {
		t.Errorf("Get: %v, want an error that wraps fs.ErrNotExist, not storage.ErrNotFound", err)
	}
}
