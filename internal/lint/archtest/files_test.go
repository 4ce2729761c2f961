package archtest_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestFileNames checks the names of the files of package gossip, which docs/architecture.md explains. A file whose name says
// who runs its code declares nothing that a user can name, and every other file declares some of the API. Only the loop's
// files and wiring.go declare parts of the event loop. The loop's files declare no methods of Gossip, env or host,
// through which other goroutines use the node.
func TestFileNames(t *testing.T) {
	files := parseSources(t, filepath.Join(root, "gossip"))
	parts := loopParts(files)
	if len(parts) < 2 {
		t.Fatalf("the parts of the loop are %v, want the types that embed loopEnv", parts)
	}

	prefixes := []string{"loop", "submit", "link", "shared", "wiring"}
	for name, file := range files {
		var exported, ofLoop, shared []string
		for _, d := range declarations(file) {
			owner, member, _ := strings.Cut(d, ".")
			if token.IsExported(owner) && (member == "" || token.IsExported(member)) {
				exported = append(exported, d)
			}
			if owner == "Gossip" || owner == "env" || owner == "host" {
				shared = append(shared, d)
			}
			if parts[owner] {
				ofLoop = append(ofLoop, d)
			}
		}

		prefix, _, _ := strings.Cut(strings.TrimSuffix(name, ".go"), "_")
		isPrivate := slices.Contains(prefixes, prefix)
		switch {
		case isPrivate && len(exported) > 0:
			t.Errorf("gossip/%s declares the API %v: move it to a file that is named after its feature", name, exported)
		case prefix == "loop" && len(shared) > 0:
			t.Errorf("gossip/%s declares %v, which any goroutine can call: move that out of the loop's files", name, shared)
		case prefix != "loop" && prefix != "wiring" && len(ofLoop) > 0:
			t.Errorf("gossip/%s declares %v of the event loop: move that to a file named loop_*.go", name, ofLoop)
		case !isPrivate && len(exported) == 0 && name != "doc.go":
			t.Errorf("gossip/%s declares no API: begin its name with one of %v, or merge it into the file of its feature", name, prefixes)
		}
	}
}

// parseSources returns the Go files in dir, other than tests, by name.
func parseSources(t *testing.T, dir string) map[string]*ast.File {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}

	files := make(map[string]*ast.File)
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".go" || strings.HasSuffix(e.Name(), "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, e.Name()), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files[e.Name()] = file
	}
	return files
}

// loopParts returns the names of the struct types that have a field of type loopEnv.
func loopParts(files map[string]*ast.File) map[string]bool {
	parts := make(map[string]bool)
	for _, file := range files {
		for n := range ast.Preorder(file) {
			spec, ok := n.(*ast.TypeSpec)
			if !ok {
				continue
			}
			s, ok := spec.Type.(*ast.StructType)
			if !ok {
				continue
			}
			for _, field := range s.Fields.List {
				if types.ExprString(field.Type) == "loopEnv" {
					parts[spec.Name.Name] = true
				}
			}
		}
	}
	return parts
}

// declarations returns the names that file declares at the top level. A method is named as in "Gossip.Put".
func declarations(file *ast.File) (names []string) {
	for _, decl := range file.Decls {
		switch d := decl.(type) {
		case *ast.FuncDecl:
			name := d.Name.Name
			if d.Recv != nil {
				name = strings.TrimPrefix(types.ExprString(d.Recv.List[0].Type), "*") + "." + name
			}
			names = append(names, name)
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				switch s := spec.(type) {
				case *ast.TypeSpec:
					names = append(names, s.Name.Name)
				case *ast.ValueSpec:
					for _, name := range s.Names {
						names = append(names, name.Name)
					}
				}
			}
		}
	}
	return names
}
