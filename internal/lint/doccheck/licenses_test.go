//go:build unix

package doccheck_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

// fakeGo answers the commands of .ci/licenses for a binary with one module. It finds the files through $TREE.
const fakeGo = `#!/bin/sh
case $1 in
version) echo "mod example.com/m v1.0.0" ;;
env) echo "$TREE/goroot" ;;
mod) printf '{\n\t"Dir": "%s",\n}\n' "$TREE/module" ;;
esac
`

// TestLicenses checks that .ci/licenses finds Go's license in each distribution, and fails if a license is missing.
func TestLicenses(t *testing.T) {
	const vendored = "src/vendor/golang.org/x/net/"
	for _, c := range []struct {
		name   string
		files  []string // each has its base name as its contents
		wantOK bool
	}{
		{"go.dev", []string{"goroot/LICENSE", "goroot/PATENTS", "module/LICENSE"}, true},
		{"Debian", []string{"share/" + vendored + "LICENSE", "share/" + vendored + "PATENTS", "module/LICENSE"}, true},
		{"Homebrew", []string{"goroot/PATENTS", "share/" + vendored + "LICENSE", "share/" + vendored + "PATENTS", "module/LICENSE"}, true},
		{"Go without a license", []string{"goroot/PATENTS", "module/LICENSE"}, false},
		{"module without a license", []string{"goroot/LICENSE", "goroot/PATENTS", "module/PATENTS"}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			tree := fstest.MapFS{"bin/go": {Data: []byte(fakeGo), Mode: 0o755}, "goroot/VERSION": {}}
			for _, name := range c.files {
				tree[name] = &fstest.MapFile{Data: []byte("text of " + filepath.Base(name))}
			}
			dir := t.TempDir()
			if err := os.CopyFS(dir, tree); err != nil {
				t.Fatal(err)
			}
			if err := os.Symlink("../share/src", filepath.Join(dir, "goroot/src")); err != nil { // as on Debian
				t.Fatal(err)
			}

			cmd := exec.CommandContext(t.Context(), "bash", "../../../.ci/licenses", "binary")
			cmd.Env = append(os.Environ(), "TREE="+dir, "PATH="+filepath.Join(dir, "bin")+":"+os.Getenv("PATH"))
			out, err := cmd.CombinedOutput()
			if (err == nil) != c.wantOK {
				t.Fatalf("error = %v, want success = %v; output:\n%s", err, c.wantOK, out)
			}
			for _, name := range []string{"LICENSE", "PATENTS"} {
				if want := "==== Go: " + name + " ====\n\ntext of " + name; c.wantOK && !strings.Contains(string(out), want) {
					t.Errorf("the output lacks %q:\n%s", want, out)
				}
			}
		})
	}
}
