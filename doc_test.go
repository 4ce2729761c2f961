package grapevine_test

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestReferenceLeadsToEverydayMethods checks that the comment of Node links to the methods that a newcomer needs. Neither go doc
// nor pkg.go.dev lists them under Node, because they come from another package.
func TestReferenceLeadsToEverydayMethods(t *testing.T) {
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	fset := token.NewFileSet()
	var files []*ast.File
	for _, name := range names {
		file, err := parser.ParseFile(fset, name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	const module = "github.com/grapevine-go/grapevine"
	pkg, err := doc.NewFromFiles(fset, files, module)
	if err != nil {
		t.Fatal(err)
	}
	node := pkg.Types[slices.IndexFunc(pkg.Types, func(t *doc.Type) bool { return t.Name == "Node" })]
	page := string(pkg.HTML(node.Doc))
	for _, name := range []string{"Put", "Delete", "Announce", "GetInfo", "Infos", "Watch", "CheckReady", "Done"} {
		if link := `href="/` + module + "/gossip#Gossip." + name + `"`; !strings.Contains(page, link) {
			t.Errorf("the comment of Node has no link %s", link)
		}
	}
	if !slices.ContainsFunc(node.Examples, func(e *doc.Example) bool { return e.Output != "" }) {
		t.Error("Node has no runnable example")
	}
}
