//go:build linux

package powerloss_test

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/sim/powerloss"
)

// outcomes runs a script in a directory that durably holds the file a with the contents "1", and returns the
// distinct states that power failures then leave, each with a description of its losses.
func outcomes(t *testing.T, script string) map[string]string {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	check(os.WriteFile(filepath.Join(dir, "a"), []byte("1"), 0o600))
	d, err := powerloss.Open(dir)
	check(err)
	defer d.Close()
	for step := range strings.SplitSeq(script, ";") {
		f := strings.Fields(step)
		path := filepath.Join(dir, f[1])
		switch f[0] {
		case "write":
			check(os.WriteFile(path, []byte(f[2]), 0o600))
		case "sync", "osync":
			check(d.Sync(path, f[0] == "osync"))
		case "mv":
			check(os.Rename(path, filepath.Join(dir, f[2])))
		case "rm":
			check(os.RemoveAll(path))
		case "mkdir":
			check(os.Mkdir(path, 0o700))
		}
	}
	states, to := make(map[string]string), filepath.Join(t.TempDir(), "image")
	for seed := range uint64(60) {
		lost, err := d.Fail(to, rand.New(rand.NewPCG(seed, 0)))
		check(err)
		var files []string
		check(fs.WalkDir(os.DirFS(to), ".", func(path string, e fs.DirEntry, err error) error {
			if err == nil && !e.IsDir() {
				var data []byte
				data, err = os.ReadFile(filepath.Join(to, path))
				files = append(files, path+"="+strings.ReplaceAll(string(data), "\x00", "_"))
			}
			return err
		}))
		states[strings.Join(files, " ")] = fmt.Sprint(lost)
		check(os.RemoveAll(to))
	}
	return states
}

func TestLosses(t *testing.T) {
	for _, tt := range []struct{ script, state, want string }{
		{"write a 2", "a=2", "[]"},
		{"write a 123", "a=1_", "[a: lost writes to bytes 1-2; size is 2 instead of 3]"},
		{"mkdir d; sync .; write d/b 2", "a=1", "[d/b: creation undone]"},
		{"mv a b", "a=1", "[b: rename from a undone]"},
		{"write b 2; mv b a", "a=1", "[a: replacement undone]"},
		{"rm a", "a=1", "[a: removal undone]"},
	} {
		if got := outcomes(t, tt.script)[tt.state]; got != tt.want {
			t.Errorf("%s, leaving %s: losses = %s, want %s", tt.script, tt.state, got, tt.want)
		}
	}
}

func TestFail(t *testing.T) {
	for script, want := range map[string][]string{
		"write a 2":                               {"a=1", "a=2"},
		"write a 2; sync a":                       {"a=2"},
		"osync a; write a 2":                      {"a=2"},
		"write a 123":                             {"a=1", "a=12", "a=123", "a=1_", "a=1__"},
		"write b 2; sync b":                       {"a=1", "a=1 b=2"},
		"write b 2; sync b; sync .":               {"a=1 b=2"},
		"rm a":                                    {"", "a=1"},
		"rm a; sync .":                            {""},
		"mv a b":                                  {"a=1", "b=1"},
		"write b 2; sync b; mv b a":               {"a=1", "a=2"},
		"write b 2; mv b a; sync .":               {"a=", "a=2", "a=_"},
		"mkdir d; sync .; mv a d/a":               {"a=1", "d/a=1"},
		"mkdir d; write d/b 2; sync d/b; sync d":  {"a=1", "a=1 d/b=2"},
		"mkdir d; mv a d/a; sync d; sync .; rm d": {"", "d/a=1"},
		strings.Repeat("write b 2; sync b; mv b a; sync .;", 40) + "rm a": {"", "a=2"},
	} {
		if got := slices.Sorted(maps.Keys(outcomes(t, script))); !slices.Equal(got, want) {
			t.Errorf("%.50s leaves %q, want %q", script, got, want)
		}
	}
}
