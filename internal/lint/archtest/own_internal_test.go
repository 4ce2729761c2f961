package archtest_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/grapevine-go/grapevine/internal/lint/archtest"
)

// TestExampleImportsOwnInternalPackages checks that an example and its tests may import the example's own internal
// packages, but not those of the library or of another example.
func TestExampleImportsOwnInternalPackages(t *testing.T) {
	const own = "import _ \"example.com/m/examples/a/internal/x\"\n"
	files := tree{
		"examples/a/a.go":            "package main\n\n" + own,
		"examples/a/a_test.go":       "package main\n\n" + own,
		"examples/a/internal/y/y.go": "package y\n\n" + own + "import _ \"example.com/m/internal/core\"\n",
		"examples/a/internal/z/z.go": "package z\n\nimport _ \"example.com/m/transport/internal/codec\"\n",
		"examples/ab/b.go":           "package main\n\n" + own,
	}
	rules := []archtest.Rule{{Package: "examples/...", Module: []string{"..."}, Public: true}}
	const allowed = `: allowed packages of this module are ["..."]`
	want := []string{
		"examples/a/internal/y/y.go:4: package examples/a/internal/y must not import internal/core" + allowed,
		"examples/a/internal/z/z.go:3: package examples/a/internal/z must not import transport/internal/codec" + allowed,
		"examples/ab/b.go:3: package examples/ab must not import examples/a/internal/x" + allowed,
	}
	if diff := cmp.Diff(want, files.check(t, rules)); diff != "" {
		t.Errorf("findings (-want +got):\n%s", diff)
	}
}
