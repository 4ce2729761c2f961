package filestore_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/storage/filestore"
)

// open opens a store that is closed when the test finishes. The store calls sync instead of (*os.File).Sync.
func open(t *testing.T, dir string, sync func(*os.File) error) *filestore.Store {
	t.Helper()
	s, err := filestore.OpenSync(dir, sync)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func forget(*os.File) error { return nil }

func TestContract(t *testing.T) {
	var failSync atomic.Pointer[func(*os.File) error]
	openFlaky := func(t *testing.T, dir string) storage.Store {
		return open(t, dir, func(f *os.File) error {
			if fail := failSync.Load(); fail != nil {
				return (*fail)(f)
			}
			return nil
		})
	}
	conformance.TestStore(t, conformance.StoreHarness{
		Soak: time.Millisecond, // nothing here depends on time
		Open: openFlaky,
		Reopen: func(t *testing.T, s storage.Store, dir string) storage.Store {
			if err := s.(*filestore.Store).Close(); err != nil {
				t.Fatal(err)
			}
			return openFlaky(t, dir)
		},
		Flaky: func(t *testing.T, dir string) (storage.Store, func(bool)) {
			return openFlaky(t, dir), failures(t, dir, &failSync)
		},
		Second: func(t *testing.T, dir string) (storage.Store, error) {
			s, err := filestore.Open(dir)
			if !errors.Is(err, filestore.ErrInUse) && !errors.Is(err, syscall.EMFILE) { // one case denies it descriptors
				t.Errorf("a second Open: %v, want an error that wraps ErrInUse", err)
			}
			return s, err
		},
		Failing: func(t *testing.T, dir string) storage.Store {
			s := open(t, dir, forget)
			s.Close()
			return s
		},
		Waiting: busy,
	})
}

// failures returns a function that starts or ends a failure of the store in dir. In turn, the disk fills up half way through a
// file, the directory cannot be synced after a rename, and the file of a key cannot be read.
func failures(t *testing.T, dir string, failSync *atomic.Pointer[func(*os.File) error]) (setFailing func(bool)) {
	syncs := []func(*os.File) error{
		func(f *os.File) error {
			if info, err := f.Stat(); err == nil && !info.IsDir() {
				f.Truncate(info.Size() / 2)
			}
			return syscall.ENOSPC
		},
		func(f *os.File) error {
			if f.Name() == dir {
				return syscall.EIO
			}
			return nil
		},
	}
	file, aside, n := filepath.Join(dir, "key-kept"), filepath.Join(t.TempDir(), "aside"), 0
	return func(isFailing bool) {
		var err error
		switch mode := n / 2 % 3; {
		case mode < len(syncs) && isFailing:
			failSync.Store(&syncs[mode])
		case mode < len(syncs):
			failSync.Store(nil)
		case isFailing:
			err = errors.Join(os.Rename(file, aside), os.Mkdir(file, 0o700))
		default:
			err = errors.Join(os.Remove(file), os.Rename(aside, file))
		}
		n++
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the store may be empty
			t.Fatal(err)
		}
	}
}

// busy returns a store that is stuck in a Put because the disk hangs.
func busy(t *testing.T, dir string) storage.Store {
	hangs, over := make(chan struct{}), make(chan struct{})
	hang := sync.OnceFunc(func() { close(hangs); <-over })
	s := open(t, dir, func(f *os.File) error {
		if filepath.Dir(f.Name()) == dir { // hang only when syncing a file, not the directory
			hang()
		}
		return nil
	})
	var wg sync.WaitGroup
	wg.Go(func() { s.Put(context.Background(), "other", nil) })
	t.Cleanup(func() { close(over); wg.Wait() })
	<-hangs
	return s
}

func TestClose(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, forget)
	for range 2 {
		if err := s.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	}
	if _, err := s.Get(t.Context(), "key"); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("Get after Close: %v, want an error that wraps fs.ErrClosed", err)
	}
	open(t, dir, forget)
}

func TestClosedStoreIgnoresItsDir(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, forget)
	if err := errors.Join(s.Close(), os.RemoveAll(dir)); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Get(t.Context(), "key"); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("Get after Close: %v, want an error that wraps fs.ErrClosed", err)
	}
}

func TestOpenErrors(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{file, filepath.Join(dir, "missing", "store"), ""} {
		s, err := filestore.Open(path)
		if s != nil || err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("Open(%q) = %v, %v, want an error with the path", path, s, err)
		}
	}
}

func TestOpenCreatesDir(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	if err := open(t, dir, forget).Put(t.Context(), "key", nil); err != nil {
		t.Error(err)
	}
}

// TestOpenExistingDir checks that Open succeeds whichever error mkdir returns for an existing directory,
// because that error varies on NFS.
func TestOpenExistingDir(t *testing.T) {
	for _, failure := range []error{fs.ErrExist, fs.ErrPermission, errors.New("read-only file system")} {
		mkdir := func(string, fs.FileMode) error { return failure }
		dir := t.TempDir()
		s, err := filestore.OpenMkdir(dir, mkdir)
		if err != nil {
			t.Errorf("Open of an existing directory, with Mkdir error %q: %v", failure, err)
			continue
		}
		s.Close()
		if _, err := filestore.OpenMkdir(filepath.Join(dir, "missing"), mkdir); !errors.Is(err, failure) {
			t.Errorf("Open of a missing directory: %v, want %v", err, failure)
		}
	}
}

// TestOpenConcurrently checks that exactly one of ten concurrent Opens of a new directory succeeds.
func TestOpenConcurrently(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	results := make(chan error)
	for range 10 {
		go func() {
			s, err := filestore.Open(dir)
			if err == nil {
				t.Cleanup(func() { s.Close() })
			}
			results <- err
		}()
	}
	opened := 0
	for range 10 {
		if err := <-results; err == nil {
			opened++
		} else if !errors.Is(err, filestore.ErrInUse) {
			t.Errorf("Open: %v, want an error that wraps ErrInUse", err)
		}
	}
	if opened != 1 {
		t.Errorf("%d stores are open, want 1", opened)
	}
}

// TestRetry checks that a call is retried while another program has the file open, as happens on Windows.
func TestRetry(t *testing.T) {
	busy := errors.New("busy")
	isBusy := func(err error) bool { return err == busy }
	for _, c := range []struct {
		name  string
		busy  int   // the number of calls that find the file in use
		then  error // the result of the calls after that
		want  error
		calls int
	}{
		{name: "free", calls: 1},
		{name: "soon free", busy: 3, calls: 4},
		{name: "other error", busy: 1, then: fs.ErrNotExist, want: fs.ErrNotExist, calls: 2},
		{name: "never free", busy: 1000, want: busy, calls: 10},
	} {
		synctest.Test(t, func(t *testing.T) {
			calls := 0
			err := filestore.Retry(isBusy, func() error {
				calls++
				if calls <= c.busy {
					return busy
				}
				return c.then
			})
			if err != c.want || calls != c.calls {
				t.Errorf("%s: %v after %d calls, want %v after %d", c.name, err, calls, c.want, c.calls)
			}
		})
	}
}

// TestOpenRemovesLeftovers checks that Open removes the temporary file left by a crash during Put.
func TestOpenRemovesLeftovers(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "new"), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	open(t, dir, forget)
	if got := names(t, dir); got != "lock" {
		t.Errorf("files after Open: %s, want lock", got)
	}
}

// TestFileNames checks that file names are valid and distinct on every system, including systems that ignore case,
// drop a trailing dot or reserve device names.
func TestFileNames(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, forget)
	for _, key := range []string{"a.b_c-1", "A.b_c-1", "a.b_c-1.", "con", "CON", "", "..", "a/b", `a\b`, "a:b", "a~1", "a b", "ä", "\x00", "\xff"} {
		if err := s.Put(t.Context(), key, nil); err != nil {
			t.Error(err)
		}
	}
	for _, length := range []int{100, 101, 100_000} {
		if err := s.Put(t.Context(), strings.Repeat("k", length), nil); err != nil {
			t.Error(err)
		}
	}
	want := regexp.MustCompile(`^key-a\.b_c-1 key-con key-k{100} lock( sha256-[0-9a-f]{64}){15}$`)
	if got := names(t, dir); !want.MatchString(got) {
		t.Errorf("files: %s, want %s", got, want)
	}
}

// names returns the names of the files in a directory.
func names(t *testing.T, dir string) string {
	t.Helper()
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	for _, f := range files {
		fmt.Fprintf(&b, " %s", f.Name())
	}
	return strings.TrimSpace(b.String())
}

func BenchmarkStore(b *testing.B) {
	s, err := filestore.Open(b.TempDir())
	if err != nil {
		b.Fatal(err)
	}
	defer s.Close()
	conformance.BenchmarkStore(b, s)
}

// TestCallAfterPanic checks that a recovered panic during one call does not block later calls.
func TestCallAfterPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the bubble detects a deadlock
		fails := false
		s := open(t, t.TempDir(), func(*os.File) error {
			if fails {
				panic("the disk is gone")
			}
			return nil
		})
		fails = true
		func() {
			defer func() { _ = recover() }()
			_ = s.Put(t.Context(), "key", nil)
		}()
		if _, err := s.Get(t.Context(), "key"); !errors.Is(err, storage.ErrNotFound) {
			t.Errorf("a Get after a Put that panicked: %v, want ErrNotFound", err)
		}
	})
}
