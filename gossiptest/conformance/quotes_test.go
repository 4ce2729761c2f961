package conformance_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// commentsOf returns the comments of the given Go files as one line.
func commentsOf(t *testing.T, files ...string) string {
	t.Helper()
	var words []string
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(source)) {
			if comment, ok := strings.CutPrefix(strings.TrimSpace(line), "//"); ok {
				words = append(words, strings.Fields(comment)...)
			}
		}
	}
	return strings.Join(words, " ")
}

// TestEveryQuoteIsInAContract checks the rules that a case cites part way, which the Rule of the case does not show. These are the
// constants whose names end in "Rule", and the literal rules in the calls that cite one.
func TestEveryQuoteIsInAContract(t *testing.T) {
	contracts := commentsOf(t, transportContract, resolverContract, storeContract, "../../clock/clock.go", "server.go")
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	fset, quotes := token.NewFileSet(), 0
	check := func(rule ast.Expr) {
		for _, quote := range literalsOf(rule) {
			quotes++
			if !strings.Contains(contracts, strings.TrimSpace(quote)) {
				t.Errorf("%v: no contract says %q", fset.Position(rule.Pos()), quote)
			}
		}
	}
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(fset, name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			switch node := node.(type) {
			case *ast.ValueSpec:
				if strings.HasSuffix(node.Names[0].Name, "Rule") && len(node.Values) > 0 {
					check(node.Values[0])
				}
			case *ast.CallExpr:
				if slices.Contains([]string{"cite", "under", "mustFollow", "breaks"}, calledName(node)) {
					check(node.Args[0])
				}
			}
		}
	}
	if quotes < 50 {
		t.Errorf("found %d quotes, want at least 50; the suites may now cite their rules in another way", quotes)
	}
}

// calledName returns the name of the function or method that call calls, or "" if it has none.
func calledName(call *ast.CallExpr) string {
	switch f := call.Fun.(type) {
	case *ast.Ident:
		return f.Name
	case *ast.SelectorExpr:
		return f.Sel.Name
	}
	return ""
}

// literalsOf returns the string literals in a concatenation.
func literalsOf(e ast.Expr) []string {
	switch e := e.(type) {
	case *ast.BinaryExpr:
		return append(literalsOf(e.X), literalsOf(e.Y)...)
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil {
			return []string{text}
		}
	}
	return nil
}
