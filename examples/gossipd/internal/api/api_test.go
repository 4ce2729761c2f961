package api

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

func TestSplitAPI(t *testing.T) {
	for _, c := range []struct{ api, network, address string }{
		{"unix:/run/api", "unix", "/run/api"},
		{":8000", "tcp", "127.0.0.1:8000"}, // never all interfaces unless told
		{"0.0.0.0:8000", "tcp", "0.0.0.0:8000"},
		{"8000", "", ""},
		{"unix:", "", ""},
		{"unix:@gossipd", "", ""}, // everybody could connect
	} {
		network, address, err := SplitAddress(c.api)
		if network != c.network || address != c.address || (err != nil) != (c.network == "") {
			t.Errorf("splitAPI(%q) = %q, %q, %v, want %q, %q", c.api, network, address, err, c.network, c.address)
		}
	}
}

// TestFindAPI looks for the socket of a session from cron and sudo, which remove XDG_RUNTIME_DIR.
func TestFindAPI(t *testing.T) {
	folders, me := t.TempDir(), strconv.Itoa(os.Getuid())
	const other = "12345"
	for _, user := range []string{me, other} {
		if err := os.Mkdir(filepath.Join(folders, user), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	mine, theirs := filepath.Join(folders, me, "gossipd.sock"), filepath.Join(folders, other, "gossipd.sock")
	t.Setenv("GOSSIPD_API", "")
	for _, c := range []struct{ name, socket, runtime, sudo, api, want string }{
		{name: "login", socket: mine, runtime: "/r", want: "unix:/r/gossipd.sock"},
		{name: "cron", socket: mine, want: "unix:" + mine},
		{name: "sudo", socket: theirs, sudo: other, want: "unix:" + theirs},
		{name: "no session", want: "unix:" + filepath.Join(os.TempDir(), "gossipd.sock")},
		{name: "--api", socket: mine, api: "unix:a", want: "unix:a"},
	} {
		t.Setenv("XDG_RUNTIME_DIR", c.runtime)
		t.Setenv("SUDO_UID", c.sudo)
		if c.socket != "" {
			write(t, filepath.Dir(c.socket), filepath.Base(c.socket), "")
		}
		if c.api == "" {
			c.api = DefaultAddress()
		}
		if got := FindAddress(c.api, folders); got != c.want {
			t.Errorf("%s: clients look at %s, want %s", c.name, got, c.want)
		}
		os.Remove(c.socket)
	}
}

// write writes a file to a folder and returns its path.
func write(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
