package filestore_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/storage/filestore"
)

// TestFormat1 opens a frozen directory of format 1. If this test fails, upgraded nodes would lose their stored
// data. To change the format, add a new version and keep reading this one.
func TestFormat1(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/format1")); err != nil {
		t.Fatal(err)
	}
	s := open(t, dir, forget)
	for _, c := range []struct{ name, key, value string }{
		{name: "key-gossip.incarnation", key: "gossip.incarnation", value: "1766311418000000000"},
		{name: "sha256-23e8270cca300eea3048d1eecce5e5e2846081644c46f394cfcccb2fe9682ba5", key: "Ä/\xff", value: "\x00\r\n"},
	} {
		value, err := s.Get(t.Context(), c.key)
		if err != nil || string(value) != c.value {
			t.Errorf("Get(%q) = %q, %v, want %q", c.key, value, err, c.value)
		}
		file, err := os.ReadFile(filepath.Join(dir, c.name))
		if got := filestore.Encode(c.key, []byte(c.value)); err != nil || !bytes.Equal(got, file) {
			t.Errorf("the file of %q contains %q, want %q, %v", c.key, got, file, err)
		}
	}
}

func TestDamaged(t *testing.T) {
	good := string(filestore.Encode("key", []byte("a\nvalue")))
	for _, c := range []struct{ name, file, cause string }{
		{name: "empty", file: "", cause: "it is empty"},
		{name: "zeros", file: strings.Repeat("\x00", len(good)), cause: "begins with"},
		{name: "cut short", file: good[:len(good)-1], cause: "truncated or modified"},
		{name: "cut in the first line", file: good[:20], cause: "truncated or modified"},
		{name: "flipped bit", file: good[:len(good)-1] + "d", cause: "truncated or modified"},
		{name: "flipped bit in the format", file: strings.Replace(good, " 1 ", " 3 ", 1), cause: "truncated or modified"},
		{name: "line added", file: good + "\n", cause: "truncated or modified"},
		{name: "byte-order mark", file: "\ufeff" + good, cause: "byte-order mark"},
		{name: "UTF-16", file: "\xff\xfeg\x00r\x00", cause: "begins with"},
		{name: "CRLF", file: strings.ReplaceAll(good, "\n", "\r\n"), cause: "carriage return"},
		{name: "CR", file: strings.ReplaceAll(good, "\n", "\r"), cause: "modified"},
		{name: "format out of range", file: string(filestore.Seal([]byte("99999999999999999999 x"))), cause: "belongs to another key"},
		{name: "other key", file: string(filestore.Encode("other", nil)), cause: `belongs to another key: its first line ends with "1 \"other\""`},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			s := open(t, dir, forget)
			path := filepath.Join(dir, "key-key")
			for _, moved := range []string{"damaged-1-key-key", "damaged-2-key-key"} {
				if err := os.WriteFile(path, []byte(c.file), 0o600); err != nil {
					t.Fatal(err)
				}
				value, err := s.Get(t.Context(), "key")
				damaged := (*filestore.DamagedError)(nil)
				if value != nil || !errors.As(err, &damaged) || !errors.Is(err, storage.ErrDamaged) || errors.Is(err, storage.ErrNotFound) {
					t.Fatalf("Get = %q, %v, want a DamagedError that wraps storage.ErrDamaged", value, err)
				}
				if moved = filepath.Join(dir, moved); damaged.File != path || damaged.Moved != moved {
					t.Errorf("Get: %#v, want File %s and Moved %s", damaged, path, moved)
				}
				for _, want := range []string{path, moved, c.cause} {
					if !strings.Contains(err.Error(), want) {
						t.Errorf("no %q in: %v", want, err)
					}
				}
				if kept, err := os.ReadFile(moved); err != nil || string(kept) != c.file {
					t.Errorf("%s contains %q, %v, want %q", moved, kept, err, c.file)
				}
				if _, err := s.Get(t.Context(), "key"); !errors.Is(err, storage.ErrNotFound) {
					t.Errorf("the next Get: %v, want an error that wraps storage.ErrNotFound", err)
				}
			}
			if err := s.Put(t.Context(), "key", []byte("new")); err != nil {
				t.Fatal(err)
			}
			if value, err := s.Get(t.Context(), "key"); err != nil || string(value) != "new" {
				t.Errorf("Get after a Put = %q, %v, want new", value, err)
			}
		})
	}
}

func TestDamagedErrorEqual(t *testing.T) {
	e := filestore.DamagedError{File: "file", Moved: "moved", Err: io.EOF}
	for other, want := range map[filestore.DamagedError]bool{
		e:                           true,
		{File: "file", Err: io.EOF}: false,
		{File: "file", Moved: "moved", Err: io.ErrUnexpectedEOF}: false,
	} {
		if got := e.Equal(other); got != want {
			t.Errorf("%#v.Equal(%#v) = %t, want %t", e, other, got, want)
		}
	}
}

func TestLaterFormat(t *testing.T) {
	const later = "grapevine-store ddfdf58c 2 whatever it may be"
	dir := t.TempDir()
	s := open(t, dir, forget)
	path := filepath.Join(dir, "key-key")
	if err := os.WriteFile(path, []byte(later), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		value, err := s.Get(t.Context(), "key")
		format := (*filestore.FormatError)(nil)
		if value != nil || !errors.As(err, &format) || *format != (filestore.FormatError{File: path, Format: 2}) {
			t.Errorf("Get = %q, %v, want a FormatError of %s and format 2", value, err, path)
		}
	}
	if file, err := os.ReadFile(path); string(file) != later {
		t.Errorf("the file contains %q, %v, want %q", file, err, later)
	}
	if err := s.Put(t.Context(), "key", nil); err != nil {
		t.Error(err)
	}
}

// FuzzDecode decodes arbitrary files, with and without a valid checksum, and valid files with one corrupted byte.
func FuzzDecode(f *testing.F) {
	f.Add("key", []byte("value"), uint(0), byte(1))
	f.Add("Ä/\xff\n", []byte("1 \"key\"\nvalue"), uint(20), byte(0x80))
	f.Add("", []byte("2 later"), uint(1000), byte(0xff))
	f.Add("key", filestore.Encode("key", nil), uint(30), byte(2))
	f.Fuzz(func(t *testing.T, key string, data []byte, at uint, flip byte) {
		for _, file := range [][]byte{data, filestore.Seal(data)} {
			value, format, err := filestore.Decode(key, file)
			if err == nil && format == 1 && !bytes.Equal(filestore.Encode(key, value), file) {
				t.Errorf("Decode(%q, %q) = %q, of which Encode makes another file", key, file, value)
			}
			if err == nil && format < 1 || err != nil && (value != nil || format != 0) {
				t.Errorf("Decode(%q, %q) = %q, %d, %v", key, file, value, format, err)
			}
		}
		file := filestore.Encode(key, data)
		if value, format, err := filestore.Decode(key, file); err != nil || format != 1 || !bytes.Equal(value, data) {
			t.Errorf("Decode(%q, %q) = %q, %d, %v, want %q", key, file, value, format, err, data)
		}
		if flip == 0 {
			return
		}
		file[at%uint(len(file))] ^= flip
		if value, format, err := filestore.Decode(key, file); err == nil {
			t.Errorf("Decode(%q, %q) = %q, %d, want an error: a byte was changed", key, file, value, format)
		}
	})
}
