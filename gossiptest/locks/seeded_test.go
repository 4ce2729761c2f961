package main

import (
	"go/parser"
	"go/token"
	"strings"
	"testing"
)

// TestSeededVersions checks that -seeded refuses every Go release but those that it knows.
func TestSeededVersions(t *testing.T) {
	for version, known := range map[string]bool{
		"go1.27.0": true, "go1.27.5 X:boringcrypto": true, "go1.27.3-X:boringcrypto": true,
		"go1.26.8": false, "go1.28.0": false, "go1.270.1": false, "devel go1.27-abc": false,
	} {
		if _, err := seededChanges(goInstallation{GOVERSION: version}); (err == nil) != known {
			t.Errorf("seededChanges(%s) returns the error %v", version, err)
		}
	}
}

// TestSeededOverlayOfThisGo checks that the patches of -seeded apply and add no lines. It does not build with the
// runtime overlay; "make kit" does that.
func TestSeededOverlayOfThisGo(t *testing.T) {
	g, err := findGo()
	if err != nil {
		t.Fatal(err)
	}
	patches, err := seededChanges(g)
	if err != nil {
		t.Fatalf("%v; see gossiptest/DESIGN.md for how to port the overlay", err)
	}
	files, err := overlay(g, patches)
	if err != nil {
		t.Fatal(err)
	}
	for path, text := range files {
		if _, err := parser.ParseFile(token.NewFileSet(), path, text, parser.SkipObjectResolution); err != nil {
			t.Error(err)
		}
		for _, e := range patches[path].edits {
			if strings.Count(e.old, "\n") != strings.Count(e.new, "\n") {
				t.Errorf("the edit of %q in %s changes line numbers", e.old, path)
			}
		}
	}
}
