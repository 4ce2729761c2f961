package filestore_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/grapevine-go/grapevine/storage/filestore"
)

func TestFullDisk(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, forget)
	if err := s.Put(t.Context(), "key", []byte("old")); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("/dev/full", filepath.Join(dir, "new")); err != nil { // the next Put writes to this temporary file
		t.Fatal(err)
	}
	if err := s.Put(t.Context(), "key", []byte("new")); !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), dir) {
		t.Errorf("Put on a full disk: %v, want an error with the path that wraps %v", err, syscall.ENOSPC)
	}
	if value, err := s.Get(t.Context(), "key"); string(value) != "old" || err != nil {
		t.Errorf("Get after a Put that failed = %q, %v, want the old value", value, err)
	}
	if err := s.Put(t.Context(), "key", []byte("new")); err != nil {
		t.Errorf("Put on a disk that has room again: %v", err)
	}
}

// TestOnlyOwnerReads checks the permissions of a new directory and of all files in it.
func TestOnlyOwnerReads(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	s := open(t, dir, forget)
	for _, key := range []string{"key", "/"} {
		if err := s.Put(t.Context(), key, []byte("secret")); err != nil {
			t.Fatal(err)
		}
	}
	files := 0
	err := filepath.Walk(dir, func(path string, file fs.FileInfo, err error) error {
		want := fs.FileMode(0o600)
		if path == dir {
			want = fs.ModeDir | 0o700
		}
		if err == nil && file.Mode() != want {
			t.Errorf("%s has mode %v, want %v", path, file.Mode(), want)
		}
		files++
		return err
	})
	if err != nil || files != 4 { // the directory, the lock file and two values
		t.Errorf("%d files, %v, want 4", files, err)
	}
}

func TestPermissions(t *testing.T) {
	for _, c := range []struct {
		name string
		mode os.FileMode
		want string // the calls that fail
	}{
		{name: "all", mode: 0o700, want: ""},
		{name: "not to write", mode: 0o500, want: "put delete "},
		{name: "not to read", mode: 0o300, want: "put delete open "},
		{name: "none", mode: 0, want: "get put delete open "},
	} {
		t.Run(c.name, func(t *testing.T) {
			parent := t.TempDir()
			dir := filepath.Join(parent, "store")
			if err := errors.Join(os.Chmod(filepath.Dir(parent), 0o755), os.Chmod(parent, 0o777)); err != nil {
				t.Fatal(err)
			}
			asUser(func() {
				s, err := filestore.Open(dir)
				if err != nil {
					t.Error(err)
					return
				}
				defer s.Close()
				if err := errors.Join(s.Put(t.Context(), "key", nil), os.Chmod(dir, c.mode)); err != nil {
					t.Error(err)
				}
				defer os.Chmod(dir, 0o700)
				got := ""
				check := func(call string, err error) {
					if errors.Is(err, fs.ErrPermission) && strings.Contains(err.Error(), dir) {
						got += call + " "
					} else if err != nil {
						t.Errorf("%s: %v, want an error with the path that wraps fs.ErrPermission", call, err)
					}
				}
				_, err = s.Get(t.Context(), "key")
				check("get", err)
				check("put", s.Put(t.Context(), "key", nil))
				check("delete", s.Delete(t.Context(), "key"))
				if err := s.Close(); err != nil {
					t.Error(err)
				}
				again, err := filestore.Open(dir)
				check("open", err)
				if err == nil {
					again.Close()
				}
				if got != c.want {
					t.Errorf("calls that fail: %s, want %s", got, c.want)
				}
			})
		})
	}
}

// TestDamagedFileCannotBeMoved checks that Get does not claim to have set aside a file in a read-only directory.
func TestDamagedFileCannotBeMoved(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, forget)
	file := filepath.Join(dir, "key-key")
	err := errors.Join(os.WriteFile(file, nil, 0o600), os.Chmod(file, 0o644), os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o555))
	if err != nil {
		t.Fatal(err)
	}
	defer os.Chmod(dir, 0o700)

	asUser(func() { _, err = s.Get(t.Context(), "key") })
	damaged := (*filestore.DamagedError)(nil)
	if !errors.As(err, &damaged) || !errors.Is(err, fs.ErrPermission) {
		t.Fatalf("Get: %v, want a DamagedError that wraps fs.ErrPermission", err)
	}
	if damaged.Moved != "" || strings.Contains(err.Error(), "moved to") {
		t.Errorf("Get: %v, with Moved %q, want no mention of a move", err, damaged.Moved)
	}
}

// TestParentNotReadable creates a store in a parent directory that is writable but not readable.
func TestParentNotReadable(t *testing.T) {
	parent := t.TempDir()
	if err := errors.Join(os.Chmod(filepath.Dir(parent), 0o755), os.Chmod(parent, 0o333)); err != nil {
		t.Fatal(err)
	}
	defer os.Chmod(parent, 0o700)
	asUser(func() {
		s, err := filestore.Open(filepath.Join(parent, "store"))
		if err != nil {
			t.Error(err)
			return
		}
		s.Close()
	})
}

// TestLockFileRemoved checks that an open store keeps exclusive access to its directory after its lock file is
// deleted.
func TestLockFileRemoved(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, forget)
	for _, key := range []string{"", "k"} { // "" leaves the directory empty
		if key != "" {
			if err := s.Put(t.Context(), key, nil); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.Remove(filepath.Join(dir, "lock")); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if second, err := filestore.Open(dir); !errors.Is(err, filestore.ErrInUse) {
				t.Errorf("another Open = %v, %v, want an error that wraps ErrInUse", second, err)
			}
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	open(t, dir, forget)
}

// TestDirReplaced checks that an open store does not touch another store's directory that has replaced its own.
func TestDirReplaced(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	s := open(t, dir, forget)
	if err := errors.Join(s.Put(t.Context(), "k", []byte("first")), os.Rename(dir, dir+".old")); err != nil {
		t.Fatal(err)
	}
	for range 2 { // first the other store is created, then it is reopened
		other := open(t, dir, forget)
		if err := errors.Join(other.Put(t.Context(), "k", []byte("other")), other.Close()); err != nil {
			t.Fatal(err)
		}
		_, err := s.Get(t.Context(), "k")
		for _, err := range []error{err, s.Put(t.Context(), "k", nil), s.Delete(t.Context(), "k")} {
			if err == nil || !strings.Contains(err.Error(), dir+" was replaced while the store was open") {
				t.Errorf("call after the directory was replaced: %v, want an error that says so", err)
			}
		}
	}
	if err := errors.Join(os.RemoveAll(dir), os.Rename(dir+".old", dir)); err != nil {
		t.Fatal(err)
	}
	if value, err := s.Get(t.Context(), "k"); string(value) != "first" || err != nil {
		t.Errorf("Get after the directory is restored = %q, %v, want its value", value, err)
	}
}

// TestDirLockedByWrapper checks that Open succeeds in a process started by "flock DIR COMMAND".
func TestDirLockedByWrapper(t *testing.T) {
	dir := t.TempDir()
	folder, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer folder.Close()
	if err := syscall.Flock(int(folder.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	for range 2 { // first without a lock file, then with the one that is left
		s, err := filestore.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(s.Put(t.Context(), "k", []byte("v")), s.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// asUser calls f as an unprivileged user, because root bypasses permission checks. It changes the credentials of a
// single thread, which exits together with its goroutine.
func asUser(f func()) {
	var wg sync.WaitGroup
	wg.Go(func() {
		runtime.LockOSThread()
		if os.Getuid() == 0 {
			syscall.Setfsuid(65534)
		}
		f()
	})
	wg.Wait()
}
