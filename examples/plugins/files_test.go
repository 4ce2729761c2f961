package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// pluginFiles returns the files that a user can copy: all except the program and the tests.
func pluginFiles(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	files = slices.DeleteFunc(files, func(name string) bool { return name == "main.go" || strings.HasSuffix(name, "_test.go") })
	if len(files) == 0 {
		t.Fatal("the directory has no plugins")
	}
	return files
}

func TestFilesCompileAlone(t *testing.T) {
	if testing.Short() {
		t.Skip("the test runs the compiler")
	}
	t.Parallel()
	for _, file := range pluginFiles(t) {
		// This compiles the file as a package, and does not link it.
		if out, err := exec.CommandContext(t.Context(), "go", "list", "-export", file).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", file, err, out)
		}
	}
}

// TestAdaptersAreShort counts all lines other than blank lines and comments, in each file that returns a broker.
func TestAdaptersAreShort(t *testing.T) {
	const limit = 50
	adapters := 0
	for _, file := range pluginFiles(t) {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(source), "msgtransport.Broker") {
			continue
		}
		adapters++
		lines := 0
		for line := range strings.Lines(string(source)) {
			line = strings.TrimSpace(line)
			if line != "" && !strings.HasPrefix(line, "//") {
				lines++
			}
		}
		t.Logf("%s has %d lines of code", file, lines)
		if lines > limit {
			t.Errorf("%s has more than %d lines of code", file, limit)
		}
	}
	if adapters == 0 {
		t.Error("the directory has no adapters")
	}
}
