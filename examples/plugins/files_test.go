package main

import (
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
