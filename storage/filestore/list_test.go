package filestore_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/storage/filestore"
)

func putKeys(t testing.TB, s storage.Store, keys ...string) {
	t.Helper()
	for _, key := range keys {
		if err := s.Put(t.Context(), key, []byte("value")); err != nil {
			t.Fatal(err)
		}
	}
}

func wantList(t *testing.T, s storage.Store, prefix string, want ...string) {
	t.Helper()
	if got, err := s.List(t.Context(), prefix); err != nil || !slices.Equal(got, want) {
		t.Errorf("List(%q) = %.200q, %v, want %.200q", prefix, got, err, want)
	}
}

func overwrite(t *testing.T, path, contents string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(contents), 0o600); err != nil {
		t.Fatal(err)
	}
}

// hashedFile returns the path of the only file in dir that is named by a hash.
func hashedFile(t *testing.T, dir string) string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "sha256-*"))
	if err != nil || len(paths) != 1 {
		t.Fatalf("the files with a hash are %q, %v, want one", paths, err)
	}
	return paths[0]
}

func TestListFindsHashedKeys(t *testing.T) {
	s := open(t, t.TempDir(), forget)
	keys := []string{"gossip.", "gossip.\"\n", "gossip.A", "gossip.a", "gossip." + strings.Repeat("a", 10_000)}
	putKeys(t, s, keys...)
	putKeys(t, s, "Gossip.a")
	wantList(t, s, "gossip.", keys...)
	if err := s.Delete(t.Context(), "gossip.A"); err != nil {
		t.Fatal(err)
	}
	wantList(t, s, "gossip.A") // the store has cached this key
	wantList(t, s, "gossip.a", keys[3:]...)
}

func TestListIgnoresOtherFiles(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, forget)
	putKeys(t, s, "a", "B")
	hashed := filepath.Base(hashedFile(t, dir))
	for _, name := range []string{"new", "damaged-1-key-c", "damaged-1-" + hashed, hashed + "~", "key-a~", "key-", ".nfs0001"} {
		overwrite(t, filepath.Join(dir, name), string(filestore.Encode("c", nil)))
	}
	wantList(t, s, "", "B", "a")
}

func TestListWithDamagedFiles(t *testing.T) {
	for how, contents := range map[string]string{"empty": "", "of another key": string(filestore.Encode("C", nil))} {
		t.Run(how, func(t *testing.T) {
			dir := t.TempDir()
			s := open(t, dir, forget)
			putKeys(t, s, "gossip.a", "B")
			overwrite(t, filepath.Join(dir, "key-gossip.a"), contents)
			overwrite(t, hashedFile(t, dir), contents)

			wantList(t, s, "gossip.", "gossip.a")
			keys, err := s.List(t.Context(), "")
			if damage, ok := errors.AsType[*filestore.DamagedError](err); !ok || keys != nil || damage.File != hashedFile(t, dir) {
				t.Errorf("List = %q, %v, want only an error that names the file with an unknown key", keys, err)
			}
			if _, err := s.Get(t.Context(), "B"); !errors.Is(err, storage.ErrDamaged) {
				t.Errorf("after List, Get = %v, want ErrDamaged", err)
			}
			wantList(t, s, "", "gossip.a")
		})
	}
}

func TestListShowsOnlyDurableKeys(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows does not sync directories")
	}
	var failure error
	s := open(t, t.TempDir(), func(f *os.File) error {
		if info, err := f.Stat(); err != nil || !info.IsDir() {
			return err
		}
		return failure
	})
	failure = errors.New("disk failure")
	if err := s.Put(t.Context(), "a", nil); !errors.Is(err, failure) {
		t.Errorf("Put = %v, want the error of the sync", err)
	}
	if keys, err := s.List(t.Context(), ""); !errors.Is(err, failure) {
		t.Errorf("List = %q, %v, want the error of the sync", keys, err)
	}
	failure = nil
	wantList(t, s, "", "a")
}

func TestListAfterClose(t *testing.T) {
	s := open(t, t.TempDir(), forget)
	s.Close()
	if keys, err := s.List(t.Context(), ""); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("List = %q, %v, want ErrClosed", keys, err)
	}
}

func BenchmarkList(b *testing.B) {
	for _, n := range []int{64, 1000, 5000} {
		b.Run(fmt.Sprint("keys=", n), func(b *testing.B) {
			s, err := filestore.OpenSync(b.TempDir(), forget)
			if err != nil {
				b.Fatal(err)
			}
			defer s.Close()
			for i := range n {
				putKeys(b, s, fmt.Sprint("gossip.log.1766311418000000000.", i))
			}
			b.ReportAllocs()
			for b.Loop() {
				if keys, err := s.List(b.Context(), "gossip.log."); len(keys) != n {
					b.Fatalf("List returned %d keys and error %v, want %d", len(keys), err, n)
				}
			}
		})
	}
}
