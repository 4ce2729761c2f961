package archtest_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"slices"
	"testing"
)

// TestInitializers reports each if or switch statement, in any module, whose initializer does something that the statement
// does not test. A reader takes such a line for a test, and overlooks the action.
func TestInitializers(t *testing.T) {
	checked := 0
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "testdata", "out"}, d.Name()):
			return fs.SkipDir
		case d.IsDir() || filepath.Ext(path) != ".go":
			return nil
		}

		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, path, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil || ast.IsGenerated(file) {
			return err
		}

		checked++
		for _, init := range hiddenActions(file) {
			t.Errorf("%s: the statement does not test what its initializer does; give the initializer a line of its own",
				fset.Position(init.Pos()))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if checked == 0 {
		t.Errorf("no Go files under %s", root)
	}
}

func TestHiddenActions(t *testing.T) {
	for _, tt := range []struct {
		statement string
		want      int
	}{
		{statement: "if ok {}"},
		{statement: "if err := f(); err != nil {}"},
		{statement: "if v, ok := m[k]; ok { use(v) }"},
		{statement: "if s.v, err = f(); err != nil {}"},
		{statement: "if s.v = f(); s.v > 0 {}"},
		{statement: "if got, want := f(), 1; got != want {}"},
		{statement: "switch n := f(); { case n > 0: }"},
		{statement: "switch v := f(); v.(type) {}"},
		{statement: "switch v := f(); kind { case a: use(v) }"},
		{statement: "if timer.Stop(); next != 0 {}", want: 1},
		{statement: "if <-done; ok {}", want: 1},
		{statement: "if n++; n > 1 {}", want: 1},
		{statement: "if n += 2; n > 1 {}", want: 1},
		{statement: "if v = f(); s.v > 0 {}", want: 1},
		{statement: "if v := f(); ok { use(v) }", want: 1},
		{statement: "if rest, ok = rest[1:], f(); ok {}", want: 1},
		{statement: "if ok {} else if f(); done {}", want: 1},
		{statement: "if f(); ok { if g(); ok {} }", want: 2},
		{statement: "switch n += 2; { case n > 0: }", want: 1},
		{statement: "switch f(); kind {}", want: 1},
		{statement: "switch s.v = f(); kind {}", want: 1},
		{statement: "switch f(); v.(type) {}", want: 1},
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func _() { "+tt.statement+" }", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(hiddenActions(file)); got != tt.want {
			t.Errorf("hiddenActions(%s) finds %d, want %d", tt.statement, got, tt.want)
		}
	}
}

// hiddenActions returns the initializers in file that do something which their statement does not test.
func hiddenActions(file *ast.File) (found []ast.Stmt) {
	for n := range ast.Preorder(file) {
		init, tests := header(n)
		_, isIf := n.(*ast.IfStmt)
		switch {
		case init == nil, onlyComputes(init, tests):
		case !isIf && isDeclaration(init): // a switch may declare a variable for the bodies of its cases
		default:
			found = append(found, init)
		}
	}
	return found
}

// header returns the initializer of an if or switch statement, and the expressions that choose its branch.
func header(n ast.Node) (init ast.Stmt, tests []ast.Node) {
	switch s := n.(type) {
	case *ast.IfStmt:
		return s.Init, []ast.Node{s.Cond}
	case *ast.TypeSwitchStmt:
		return s.Init, []ast.Node{s.Assign}
	case *ast.SwitchStmt:
		if s.Tag != nil {
			tests = append(tests, s.Tag)
		}
		for _, clause := range s.Body.List {
			for _, e := range clause.(*ast.CaseClause).List {
				tests = append(tests, e)
			}
		}
		return s.Init, tests
	}
	return nil, nil
}

// onlyComputes reports whether init is a plain assignment or declaration, and tests use a result of each of its values.
func onlyComputes(init ast.Stmt, tests []ast.Node) bool {
	assign, ok := init.(*ast.AssignStmt)
	if !ok || assign.Tok != token.DEFINE && assign.Tok != token.ASSIGN {
		return false
	}

	tested := 0
	for _, variable := range assign.Lhs {
		if slices.ContainsFunc(tests, func(test ast.Node) bool { return mentions(test, variable) }) {
			tested++
		}
	}
	return tested >= len(assign.Rhs)
}

func isDeclaration(s ast.Stmt) bool {
	assign, ok := s.(*ast.AssignStmt)
	return ok && assign.Tok == token.DEFINE
}

// mentions reports whether n contains an expression with the same text as e.
func mentions(n ast.Node, e ast.Expr) (found bool) {
	want := types.ExprString(e)
	ast.Inspect(n, func(n ast.Node) bool {
		if x, ok := n.(ast.Expr); ok && types.ExprString(x) == want {
			found = true
		}
		if sel, ok := n.(*ast.SelectorExpr); ok { // the name of a field is not a variable
			found = found || mentions(sel.X, e)
			return false
		}
		return !found
	})
	return found
}
