package resolver_test

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf16"

	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

func write(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// inUTF16 returns text in UTF-16 with a byte-order mark.
func inUTF16(order binary.AppendByteOrder, text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

func TestFile(t *testing.T) {
	names := dnstest.Start(t)
	names.Set("db.test", "10.0.0.9", "2001:db8::9")
	two := []transport.Addr{transport.MakeAddr("tcp", "10.0.0.1:7946"), transport.MakeAddr("tcp", "[::1]:7947")}
	for _, c := range []struct {
		name, content string
		want          []transport.Addr
	}{
		{name: "empty", content: ""},
		{name: "no addresses", content: "# nobody yet\n\n"},
		{name: "two", content: "10.0.0.1:7946\n[::1]:7947\n", want: two},
		{name: "no end", content: "10.0.0.1:7946\n[::1]:7947", want: two},
		{name: "twice", content: "10.0.0.1:7946\n[::1]:7947\n10.0.0.1:7946", want: two},
		{name: "comments", content: "#peers\n\n \t\n10.0.0.1:7946 # one, a=b\n  [::1]:7947\t#two\n #three:1\n", want: two},
		{name: "Windows", content: "\ufeff10.0.0.1:7946\r\n\r\n[::1]:7947\r\n", want: two},
		{name: "old Macintosh", content: "# peers\r10.0.0.1:7946\r[::1]:7947\r", want: two},
		{name: "UTF-16 little-endian", content: inUTF16(binary.LittleEndian, "10.0.0.1:7946\r\n[::1]:7947\r\n"), want: two},
		{name: "UTF-16 big-endian", content: inUTF16(binary.BigEndian, "10.0.0.1:7946\n[::1]:7947"), want: two},
		{name: "JSON", content: "\n[\"10.0.0.1:7946\",\n \"[::1]:7947\"]\n", want: two},
		{name: "kinds", content: "tcp=10.0.0.1:7946\nlb=lb.test:1\nunix=/run/a#b.sock", want: []transport.Addr{
			two[0], transport.MakeAddr("tcp", "lb.test:1"), transport.MakeAddr("unix", "/run/a#b.sock"),
		}},
		{name: "names", content: "db.test:7946\ngone.test:1\n10.0.0.1:7946\n",
			want: append(named("db.test", "10.0.0.9:7946", "[2001:db8::9]:7946"), two[0])},
	} {
		t.Run(c.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "a=b")
			write(t, path, c.content)
			wantSet(t, parse(t, "file="+path), c.want...)
		})
	}
}

func TestFileErrors(t *testing.T) {
	dnstest.Start(t)
	for _, c := range []struct{ name, content, want string }{
		{name: "no port", content: "10.0.0.1:7946\n\n10.0.0.2 # x\n", want: `line 3: "10.0.0.2": missing port in address`},
		{name: "HTML", content: "<!DOCTYPE html>\n", want: `line 1: "<!DOCTYPE html>": missing port`},
		{name: "kind", content: "file=/etc/peers\n", want: `unknown kind "file": a list allows dns, lb, tcp and unix`},
		{name: "JSON object", content: `{"peers":["10.0.0.1:1"]}`, want: `JSON must be an array of strings`},
		{name: "JSON entry", content: `["10.0.0.1:1","10.0.0.2"]`, want: `entry 2 of the JSON array: "10.0.0.2": missing port`},
		{name: "JSON with a comment", content: "# seeds\n[\"10.0.0.1:1\"]\n", want: "line 2: a JSON array must not be combined with comments"},
		{name: "half of JSON", content: `["10.0.0.1:1","10.0`, want: `JSON: unexpected end`},
		{name: "long line", content: strings.Repeat("x", 2000) + ":1", want: `xxx"…: more than 1024 bytes`},
		{name: "large", content: strings.Repeat("#\n", 1<<20), want: "more than 1048576 bytes"},
		{name: "name", content: "gone.test:1\n", want: "gone.test"},
	} {
		t.Run(c.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "peers")
			write(t, path, c.content)
			wantError(t, parse(t, "file="+path), path+": ", c.want)
		})
	}
	t.Run("missing", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "peers")
		if err := wantError(t, parse(t, "file="+path), path); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the error of a missing file is %v, want one that wraps fs.ErrNotExist", err)
		}
	})
	t.Run("directory", func(t *testing.T) {
		path := t.TempDir()
		wantError(t, parse(t, "file="+path), path+": not a regular file")
	})
}

// TestFileRewritten checks that the last valid contents are used while the file is being rewritten.
func TestFileRewritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "peers")
		r := resolver.File(path, nil)
		one, two := transport.MakeAddr("tcp", "10.0.0.1:7946"), transport.MakeAddr("tcp", "10.0.0.2:7946")
		write(t, path, "10.0.0.1:7946\n")
		wantSet(t, r, one)

		time.Sleep(time.Hour)
		write(t, path, "10.0.0.1:7946\n10.0.0.2")
		wantSet(t, r, one)
		time.Sleep(20 * time.Second)
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		wantSet(t, r, one)
		time.Sleep(10 * time.Second) // the file stays invalid until the grace period is over
		wantError(t, r, path)

		write(t, path, "10.0.0.2:7946\n")
		wantSet(t, r, two)
		write(t, path, "")
		wantSet(t, r, two)
		time.Sleep(30 * time.Second)
		wantSet(t, r)
	})
}
