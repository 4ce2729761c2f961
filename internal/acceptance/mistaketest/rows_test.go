package mistaketest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"log/slog"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// TestEveryMethodHasARow finds the methods of the plugins and the callbacks in the source, and compares them with the table.
func TestEveryMethodHasARow(t *testing.T) {
	// Wrappers have this method by convention.
	want := []string{"transport.Transport.Unwrap", "transport.Link.Unwrap", "resolver.Resolver.Unwrap", "clock.Clock.Unwrap"}
	for method := range reflect.TypeFor[slog.Handler]().Methods() {
		want = append(want, "slog.Handler."+method.Name)
	}
	for _, dir := range []string{"transport", "resolver", "clock", "storage"} {
		want = append(want, find(t, dir, interfaceMethods)...)
	}
	for _, dir := range []string{".", "gossip", "gossip/calls", "gossip/counter", "gossip/events", "gossip/members", "gossip/presence", "gossip/ratelimit"} {
		want = append(want, find(t, dir, callbacks)...)
	}

	var got []string
	for _, r := range rows {
		got = append(got, r.name)
		if !slices.Contains(want, r.name) {
			t.Errorf("the table has a row for %s, which does not exist", r.name)
		}
	}
	for _, name := range want {
		if !slices.Contains(got, name) {
			t.Errorf("the table has no row for %s", name)
		}
	}
}

// find returns the qualified names that match finds in the package in dir.
func find(t *testing.T, dir string, match func(ast.Node) []string) (names []string) {
	paths, err := filepath.Glob(filepath.Join("../../..", dir, "*.go"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("no files in %s: %v", dir, err)
	}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			for _, name := range match(node) {
				if !slices.ContainsFunc(strings.Split(name, "."), func(part string) bool { return !token.IsExported(part) }) {
					names = append(names, file.Name.Name+"."+name)
				}
			}
		}
	}
	return names
}

// interfaceMethods matches the methods that an interface declares.
func interfaceMethods(node ast.Node) []string {
	if spec, ok := node.(*ast.TypeSpec); ok {
		if declared, ok := spec.Type.(*ast.InterfaceType); ok {
			return functionsIn(spec.Name.Name, declared.Methods)
		}
	}
	return nil
}

// callbacks matches function types, fields that hold a function, and methods that take one.
func callbacks(node ast.Node) []string {
	switch node := node.(type) {
	case *ast.TypeSpec:
		switch declared := node.Type.(type) {
		case *ast.FuncType:
			return []string{node.Name.Name}
		case *ast.StructType:
			return functionsIn(node.Name.Name, declared.Fields)
		}
	case *ast.FuncDecl:
		if node.Recv != nil && len(functionsIn("", node.Type.Params)) > 0 {
			for part := range ast.Preorder(node.Recv.List[0].Type) {
				if receiver, ok := part.(*ast.Ident); ok {
					return []string{receiver.Name + "." + node.Name.Name}
				}
			}
		}
	}
	return nil
}

// functionsIn returns the names of those fields of owner whose type is a function.
func functionsIn(owner string, fields *ast.FieldList) (names []string) {
	for _, field := range fields.List {
		if _, ok := field.Type.(*ast.FuncType); ok {
			for _, name := range field.Names {
				names = append(names, owner+"."+name.Name)
			}
		}
	}
	return names
}
