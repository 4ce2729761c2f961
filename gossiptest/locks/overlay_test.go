package main

import (
	"encoding/json"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestOverlayOfThisGo checks that the patches apply to the Go version that runs the test. It does not build with the
// runtime overlay; "make kit" does that.
func TestOverlayOfThisGo(t *testing.T) {
	g, err := findGo()
	if err != nil {
		t.Fatal(err)
	}
	files, err := overlay(g, changes)
	if err != nil {
		t.Fatal(err)
	}
	for path, text := range files {
		if _, err := parser.ParseFile(token.NewFileSet(), path, text, parser.SkipObjectResolution); err != nil {
			t.Error(err)
		}
	}
	dir := t.TempDir()
	name, err := run(dir, false)
	if refused := g.check(); refused != nil {
		if err == nil || err.Error() != refused.Error() {
			t.Errorf("run gives the error %v, want %v", err, refused)
		}
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	var list struct{ Replace map[string]string }
	if err := json.Unmarshal(data, &list); err != nil {
		t.Fatal(err)
	}
	for path, text := range files {
		copied := list.Replace[filepath.Join(g.GOROOT, "src", filepath.FromSlash(path))]
		if got, err := os.ReadFile(copied); err != nil || string(got) != text || filepath.Dir(copied) != dir {
			t.Errorf("%s is replaced by %s, %v", path, copied, err)
		}
	}
}

// TestRefusals checks the errors for a Go installation that cannot be patched and for an output directory inside
// GOROOT.
func TestRefusals(t *testing.T) {
	root := t.TempDir()
	for path, c := range changes {
		text := ""
		for _, e := range c.edits {
			text += e.old + "\n"
		}
		if path == "internal/sync/mutex.go" {
			text += "starving := false\n"
		}
		if err := write(filepath.Join(root, "src", filepath.FromSlash(path)), text); err != nil {
			t.Fatal(err)
		}
	}
	g := goInstallation{GOROOT: root, GOVERSION: "go1.99", GOMODCACHE: filepath.Dir(root)}
	_, err := overlay(g, changes)
	folder := filepath.Join(root, "mine")
	_, folderErr := save(g, folder, nil)
	for want, err := range map[string]error{
		`go1.99 is not supported: "starving := false" occurs 2 times in internal/sync/mutex.go`: err,
		"go1.99 is in the module cache": g.check(),
		folder + " is inside GOROOT":    folderErr,
	} {
		if err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("the error is %v, want %s", err, want)
		}
	}
}
