package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"unicode"
)

func TestSplitAddress(t *testing.T) {
	for _, c := range []struct{ api, network, address string }{
		{"unix:/run/api", "unix", "/run/api"},
		{":8000", "tcp", "127.0.0.1:8000"}, // an empty host must not mean all interfaces
		{"0.0.0.0:8000", "tcp", "0.0.0.0:8000"},
		{"8000", "", ""},
		{"unix:", "", ""},
		{"unix:@gossipd", "", ""}, // any user could connect to an abstract socket
	} {
		network, address, err := SplitAddress(c.api)
		if network != c.network || address != c.address || (err != nil) != (c.network == "") {
			t.Errorf("SplitAddress(%q) = %q, %q, %v, want %q, %q", c.api, network, address, err, c.network, c.address)
		}
	}
}

// TestFindSocket checks that clients find a login session's socket under cron and sudo, which unset XDG_RUNTIME_DIR.
func TestFindSocket(t *testing.T) {
	runtimeRoot, me := t.TempDir(), strconv.Itoa(os.Getuid())
	const other = "12345"
	for _, user := range []string{me, other} {
		if err := os.Mkdir(filepath.Join(runtimeRoot, user), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	mine, theirs := filepath.Join(runtimeRoot, me, "gossipd.sock"), filepath.Join(runtimeRoot, other, "gossipd.sock")
	t.Setenv("GOSSIPD_API", "")
	for _, c := range []struct{ name, socket, runtime, sudo, want string }{
		{name: "login", socket: mine, runtime: "/r", want: "unix:" + filepath.FromSlash("/r/gossipd.sock")},
		{name: "cron", socket: mine, want: "unix:" + mine},
		{name: "sudo", socket: theirs, sudo: other, want: "unix:" + theirs},
		{name: "no session", want: "unix:" + filepath.Join(os.TempDir(), "gossipd.sock")},
	} {
		t.Setenv("XDG_RUNTIME_DIR", c.runtime)
		t.Setenv("SUDO_UID", c.sudo)
		if c.socket != "" {
			write(t, filepath.Dir(c.socket), filepath.Base(c.socket), "")
		}
		if got, _ := FindSocket(runtimeRoot); got != c.want {
			t.Errorf("%s: clients look at %s, want %s", c.name, got, c.want)
		}
		os.Remove(c.socket)
	}
}

// write creates a file in dir and returns its path.
func write(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestFindSocketChecksTheOwner(t *testing.T) {
	const stranger = 65534
	dir := t.TempDir()
	socket := write(t, dir, "gossipd.sock", "")
	own := write(t, dir, "own", "")
	t.Setenv("GOSSIPD_API", "")
	t.Setenv("XDG_RUNTIME_DIR", dir)
	want := func(what, sudo string, want error) {
		t.Helper()
		t.Setenv("SUDO_UID", sudo)
		if _, err := FindSocket(dir); !errors.Is(err, want) {
			t.Errorf("with %s, FindSocket returns %v, want %v", what, err, want)
		}
	}
	want("the user's own socket", "", nil)
	if os.Geteuid() != 0 {
		t.Skip("only root can give a file to another user")
	}
	if err := os.Chown(socket, stranger, stranger); err != nil {
		t.Skipf("this system has no other user: %v", err)
	}
	want("another user's socket", "", ErrForeignSocket)
	want("the socket of the user who has run sudo", strconv.Itoa(stranger), nil)
	if err := errors.Join(os.Remove(socket), os.Symlink(own, socket), os.Lchown(socket, stranger, stranger)); err != nil {
		t.Fatal(err)
	}
	want("another user's link", "", ErrForeignSocket)
	if err := os.Remove(socket); err != nil {
		t.Fatal(err)
	}
	want("no socket, which anyone could create before the dial", "", fs.ErrNotExist)
}

func TestMarshalEscapesEveryControlCharacter(t *testing.T) {
	want := "é\u200d\u202e\u2066\u2028"
	for r := range rune(0xa0) {
		want += string(r)
	}
	var line bytes.Buffer
	text, err := Marshal(want)
	if err := errors.Join(err, WriteLine(&line, want)); err != nil {
		t.Fatal(err)
	}
	for _, text := range [][]byte{text, bytes.TrimSuffix(line.Bytes(), []byte("\n"))} {
		var got string
		isControl := func(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl) }
		if err := json.Unmarshal(text, &got); err != nil || got != want || bytes.ContainsFunc(text, isControl) {
			t.Errorf("the JSON is %+q, %v, want the same string without control characters", text, err)
		}
	}
}
