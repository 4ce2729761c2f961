package doccheck_test

import (
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"

	"github.com/grapevine-go/grapevine/internal/lint/doccheck"
)

// TestDocLinks checks the doc links of every public package, as pkg.go.dev resolves them.
func TestDocLinks(t *testing.T) {
	dirs, err := doccheck.Packages(root)
	if err != nil {
		t.Fatal(err)
	}
	reference := doccheck.NewReference(root, "github.com/grapevine-go/grapevine")
	for _, dir := range dirs {
		for _, err := range reference.DocLinks(dir) {
			t.Error(err)
		}
	}
}

func TestDocLinkFindings(t *testing.T) {
	fsys := fstest.MapFS{
		"a.go": {Data: []byte(`// Package a has a [Node], which uses [b.Store.Get], [b.Store.Gone] and an [io.Reader].
//
// It does not import [c.Thing]. See [example.com/a/b] and [example.com/a/missing], and note that Key[T] and [0, 1] are no links.
//
//	x := [Missing]int{}
package a

import "example.com/a/b"

// A Node has these members:
//   - [Node.Name]
//   - [Node.Put], which only go doc shows
type Node struct {
	outer
	// Name is not [Title].
	Name b.Store
}

type outer struct{ inner }

type inner struct{}

// Put is two levels below Node.
func (*inner) Put() {}
`)},
		"b/b.go": {Data: []byte("package b\n\ntype Store interface{ Get() }\n")},
	}
	var got []string
	for _, err := range doccheck.NewReference(fsys, "example.com/a").DocLinks(".") {
		got = append(got, err.Error())
	}
	want := []string{
		".: comment of Node.Name: [Title] does not become a link",
		".: comment of Node: [Node.Put] does not become a link",
		".: comment of the package: [c.Thing] does not become a link",
		".: comment of the package: the page of example.com/a/b has no Store.Gone",
		".: comment of the package: there is no package in missing",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("findings (-want +got):\n%s", diff)
	}
}
