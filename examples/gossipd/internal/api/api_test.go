package api

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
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

// TestFindAddress checks that clients find a login session's socket under cron and sudo, which unset XDG_RUNTIME_DIR.
func TestFindAddress(t *testing.T) {
	runtimeRoot, me := t.TempDir(), strconv.Itoa(os.Getuid())
	const other = "12345"
	for _, user := range []string{me, other} {
		if err := os.Mkdir(filepath.Join(runtimeRoot, user), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	mine, theirs := filepath.Join(runtimeRoot, me, "gossipd.sock"), filepath.Join(runtimeRoot, other, "gossipd.sock")
	t.Setenv("GOSSIPD_API", "")
	for _, c := range []struct{ name, socket, runtime, sudo, api, want string }{
		{name: "login", socket: mine, runtime: "/r", want: "unix:" + filepath.FromSlash("/r/gossipd.sock")},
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
		if got := FindAddress(c.api, runtimeRoot); got != c.want {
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
