package archtest_test

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestPurity reports the constructs in the core and its pure dependencies that could make two runs with the same
// inputs differ, or let a peer crash the node.
func TestPurity(t *testing.T) {
	all := goList(t, "-export", "-json=ImportPath,Dir,Export,GoFiles", "./internal/core/...")
	exports := make(map[string]string)
	for _, p := range all {
		exports[p.ImportPath] = p.Export
	}
	fset := token.NewFileSet()
	cfg := types.Config{Importer: importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})}
	isPure := matcher(pure, "")
	for _, p := range all {
		if !isPure(nameOf(p.ImportPath)) {
			continue
		}
		if _, err := os.ReadDir(p.Dir); err != nil { // makes the test cache notice a new file
			t.Fatal(err)
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, f)
		}
		info := &types.Info{Types: make(map[ast.Expr]types.TypeAndValue), Uses: make(map[*ast.Ident]types.Object)}
		if _, err := cfg.Check(p.ImportPath, fset, files, info); err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			comments := make(map[int]string) // the comments on each line and directly above it
			for _, c := range f.Comments {
				line := fset.Position(c.End()).Line
				comments[line] += c.Text()
				comments[line+1] += c.Text()
			}
			ast.Inspect(f, func(n ast.Node) bool {
				if call, ok := n.(*ast.CallExpr); ok && strings.HasPrefix(types.ExprString(call), "slices.Sorted(maps.") {
					return false
				}
				if what, excuse := impurity(info, n); what != "" {
					at := fset.Position(n.Pos())
					if excuse == "" {
						t.Errorf("%s: %s in a pure package", at, what)
					} else if !strings.Contains(comments[at.Line], excuse+": ") {
						t.Errorf("%s: %s needs a comment \"// %s: REASON\"", at, what, excuse)
					}
				}
				return true
			})
		}
	}
}

var (
	// impureName matches the functions that use the global random source or the standard streams.
	impureName = regexp.MustCompile(`^(math/rand/v2\.(N$|(Exp|Norm)?Float|Int|Uint|Perm|Shuffle)|fmt\.(Print|Scan)|print(ln)?$)`)

	// unorderedName matches the functions and types whose results differ from one process to the next.
	unorderedName = regexp.MustCompile(`^(hash/maphash\.(MakeSeed|Hash)|maps\.(All|Keys|Values|DeleteFunc|EqualFunc))$`)
)

// impurity describes what is wrong with n, or returns "". If a comment can justify n, excuse is its keyword.
func impurity(info *types.Info, n ast.Node) (what, excuse string) {
	switch n := n.(type) {
	case *ast.GoStmt, *ast.SelectStmt, *ast.ChanType:
		return "goroutine or channel", ""
	case *ast.RangeStmt:
		if _, ok := info.TypeOf(n.X).Underlying().(*types.Map); ok {
			return "range over a map", "order"
		}
	case *ast.Ident:
		obj := info.Uses[n]
		if obj == nil || obj.Parent() == nil { // a declaration, a field or a method
			break
		}
		name := obj.Name()
		if obj.Pkg() != nil {
			name = obj.Pkg().Path() + "." + name
		}
		switch {
		case impureName.MatchString(name):
			return name, ""
		case unorderedName.MatchString(name):
			return name, "order"
		case name == "panic":
			return name, "invariant"
		}
	}
	return "", ""
}
