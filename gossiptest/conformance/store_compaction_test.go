package conformance_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
)

// A journalDesign says when a journal compacts, and how it treats the temporary file.
type journalDesign struct {
	when string // "garbage", "ratio", "writes", "close" or "never"
	temp string // "truncates", "adopts" and "renumbers" are correct; "overwrites", "appends", "trusts" and "none" are not
}

// A journal is a store on an append-only file, which it compacts into a temporary one.
type journal struct {
	journalDesign
	dir string

	mu     sync.Mutex // guards the fields below, and the files
	values map[string][]byte
	size   int // of the log, in bytes
	writes int // since the last compaction
}

// record encodes a write. An empty key marks the end of a compaction.
func record(key string, value []byte) []byte {
	body := fmt.Appendf(nil, "%s %t %s", key, value != nil, value)
	head := binary.BigEndian.AppendUint32(nil, uint32(len(body)))
	return slices.Concat(binary.BigEndian.AppendUint32(head, crc32.ChecksumIEEE(body)), body)
}

func openJournal(t *testing.T, d journalDesign, dir string) *journal {
	j := &journal{journalDesign: d, dir: dir, values: map[string][]byte{}}
	left, err := os.ReadFile(j.path("temp"))
	if err == nil && (d.temp == "trusts" || d.temp == "adopts" && bytes.HasSuffix(left, record("", nil))) {
		os.Rename(j.path("temp"), j.path("log")) // a failure shows in the case
	}
	data, _ := os.ReadFile(j.path("log")) // the store may be new
	for rest := data; len(rest) >= 8; rest = data[j.size:] {
		end := 8 + int(binary.BigEndian.Uint32(rest))
		if end > len(rest) || crc32.ChecksumIEEE(rest[8:end]) != binary.BigEndian.Uint32(rest[4:]) {
			break
		}
		fields := bytes.SplitN(rest[8:end], []byte(" "), 3)
		j.values[string(fields[0])] = fields[2]
		if string(fields[1]) == "false" {
			delete(j.values, string(fields[0]))
		}
		j.size += end
	}
	if err := os.WriteFile(j.path("log"), data[:j.size], 0o600); err != nil {
		t.Fatal(err)
	}
	return j
}

func (j *journal) path(name string) string { return filepath.Join(j.dir, name) }

func (j *journal) Get(_ context.Context, key string) ([]byte, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if value, ok := j.values[key]; ok {
		return bytes.Clone(value), nil
	}
	return nil, storage.ErrNotFound
}

func (j *journal) Put(_ context.Context, key string, value []byte) error {
	return j.write(key, append([]byte{}, value...))
}

func (j *journal) Delete(_ context.Context, key string) error { return j.write(key, nil) }

func (j *journal) List(_ context.Context, prefix string) ([]string, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	var keys []string
	for key := range j.values {
		if strings.HasPrefix(key, prefix) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys, nil
}

func (j *journal) write(key string, value []byte) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	r := record(key, value)
	if err := writeFile(j.path("log"), os.O_APPEND, r); err != nil {
		return err
	}
	j.values[key] = value
	if value == nil {
		delete(j.values, key)
	}
	j.size += len(r)
	j.writes++

	live := 0
	for _, value := range j.values {
		live += len(value)
	}
	switch {
	case j.when == "garbage" && j.size > 2*live+1<<20, j.when == "ratio" && j.size > 2*live+1000, j.when == "writes" && j.writes == 15:
		return j.compact()
	}
	return nil
}

func (j *journal) compact() error {
	var data []byte
	for _, key := range slices.Sorted(maps.Keys(j.values)) {
		data = append(data, record(key, j.values[key])...)
	}
	data = append(data, record("", nil)...)
	temp, flag := j.path("temp"), os.O_TRUNC
	switch j.temp {
	case "overwrites":
		flag = 0
	case "appends":
		flag = os.O_APPEND
	case "none":
		j.size, j.writes = len(data), 0
		return writeFile(j.path("log"), os.O_TRUNC, data)
	case "renumbers":
		temp = j.path(fmt.Sprint("temp", j.size))
	}
	if err := writeFile(temp, flag, data); err != nil {
		return err
	}
	info, err := os.Stat(temp)
	if err != nil {
		return err
	}
	j.size, j.writes = int(info.Size()), 0
	return os.Rename(temp, j.path("log"))
}

func writeFile(path string, flag int, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|flag, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

// journals returns a harness whose Crash never interrupts a compaction, so that only the suite's own copies can.
func journals(d journalDesign) conformance.StoreHarness {
	return conformance.StoreHarness{
		Open:  func(t *testing.T, dir string) storage.Store { return openJournal(t, d, dir) },
		Flaky: func(t *testing.T, dir string) (storage.Store, func(bool)) { return openJournal(t, d, dir), nil },
		Reopen: func(t *testing.T, s storage.Store, dir string) storage.Store {
			if d.when == "close" {
				if err := s.(*journal).compact(); err != nil {
					t.Fatal(err)
				}
			}
			return openJournal(t, d, dir)
		},
		Crash: func(t *testing.T, s storage.Store, dir, image string) storage.Store {
			s.(*journal).mu.Lock()
			defer s.(*journal).mu.Unlock()
			if err := os.CopyFS(image, os.DirFS(dir)); err != nil {
				t.Fatal(err)
			}
			return openJournal(t, d, image)
		},
	}
}

func TestCrashDuringCompaction(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the suite sees temporary files only on Linux")
	}
	const lost = "after a crash during compaction that left"
	for i, tt := range shortrun.Rows(14, []struct {
		design journalDesign
		want   string // a part of the error, or of the list of what was not checked
	}{
		{journalDesign{"garbage", "overwrites"}, lost},
		{journalDesign{"garbage", "truncates"}, "not checked: nothing"},
		{journalDesign{"garbage", "appends"}, lost},
		{journalDesign{"garbage", "trusts"}, lost},
		{journalDesign{"garbage", "adopts"}, "not checked: nothing"},
		{journalDesign{"garbage", "renumbers"}, "not checked: nothing"},
		{journalDesign{"ratio", "overwrites"}, lost},
		{journalDesign{"ratio", "truncates"}, "not checked: nothing"},
		{journalDesign{"writes", "overwrites"}, lost},
		{journalDesign{"writes", "truncates"}, "not checked: nothing"},
		{journalDesign{"close", "appends"}, lost},
		{journalDesign{"close", "truncates"}, "not checked: nothing"},
		{journalDesign{"never", "truncates"}, "remedy: the suite saw no"},
		{journalDesign{"garbage", "none"}, "remedy: the suite saw no"},
	}) {
		t.Run(tt.design.when+"/"+tt.design.temp, func(t *testing.T) {
			if testing.Short() && i >= 2 {
				t.Skip("writes tens of megabytes")
			}
			list, err := conformance.CrashDuringCompaction(t, journals(tt.design))
			if got := fmt.Sprint(list, err); !strings.Contains(got, tt.want) || (err != nil) != (tt.want == lost) {
				t.Errorf("the check returned %q and error %v, want %q", list, err, tt.want)
			}
		})
	}
}

// TestReusedSpaceIsNoSeriousGap uses a store that writes over its old values, as SQLite and bbolt do, and so need not compact.
func TestReusedSpaceIsNoSeriousGap(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the suite sees temporary files only on Linux")
	}
	open := func(t *testing.T, dir string) storage.Store {
		put := func(_ context.Context, key string, value []byte) error {
			return writeFile(filepath.Join(dir, key), 0, value)
		}
		if err := put(t.Context(), "header", nil); err != nil {
			t.Fatal(err)
		}
		return &gossipfake.Store{PutFunc: put}
	}
	list, err := conformance.CrashDuringCompaction(t, withFlaky(conformance.StoreHarness{Open: open}))
	if want := "reuses the space in its files"; err != nil || !strings.Contains(list, want) || strings.Contains(list, "serious") {
		t.Errorf("the check returned %q and error %v, want %q, and no serious gap", list, err, want)
	}
}

// TestCaseCrashesCompaction checks that the check is a part of its case.
func TestCaseCrashesCompaction(t *testing.T) {
	if testing.Short() || runtime.GOOS != "linux" {
		t.Skip("crashes a store on disk many times, on Linux")
	}
	err := runStoreCase(t, "crash-during-put", journals(journalDesign{"garbage", "overwrites"}))
	wantRule(t, err, "If Put returns nil", "../../storage/storage.go")
}
