package cmptest_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/lint/doccheck"
)

const (
	module = "github.com/grapevine-go/grapevine"
	root   = "../../.."
)

// notValues holds the types that go-cmp cannot compare although isHandle and isSettings do not excuse them.
var notValues = map[string]string{
	"gossip.Key":                "holds the functions of a codec",
	"calls.Method":              "holds the functions of two codecs",
	"events.Topic":              "holds the functions of a codec",
	"gossiptest.StoreCall":      "refers to the database to which it can be applied",
	"memberlist.Memberlist":     "is a running member, which embeds a type of another module",
	"conformance.ClockCase":     "holds a test function",
	"conformance.ResolverCase":  "holds a test function",
	"conformance.StoreCase":     "holds a test function",
	"conformance.TransportCase": "holds a test function",
}

// TestEveryTypeIsComparable finds all types of the public API, and checks that go-cmp cannot panic on any that is a
// value. For the types whose comparison is not simply field by field, it checks that the other tests cover them.
func TestEveryTypeIsComparable(t *testing.T) {
	api := apiTypes(t)
	varied, excused, errorFields := reachableTypes(), map[string]bool{}, map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(api)) {
		typ := api[name]
		var value types.Type = typ
		if p := types.NewPointer(typ); types.NewMethodSet(p).Lookup(nil, "ProtoReflect") != nil {
			value = p // messages must not be copied
		}
		switch why := obstacle(value, map[types.Type]bool{}, nil); {
		case why == "":
			obstacle(value, map[types.Type]bool{}, errorFields)
			if hasEqual(value) && varied[name] == nil {
				t.Errorf("%s has an Equal method that no test checks: add the type to roots", name)
			}
		case notValues[name] != "":
			excused[name] = true
		case !isHandle(typ) && !isSettings(typ):
			t.Errorf("go-cmp panics at %s%s: add an Equal method", name, why)
		}
	}
	for name := range notValues {
		if !excused[name] {
			t.Errorf("%s needs no entry in notValues", name)
		}
	}
	for name := range errorFields {
		if withErrors[name] == nil {
			t.Errorf("go-cmp compares the error in %s directly: add the field to withErrors", name)
		}
	}
	for name := range withErrors {
		if !errorFields[name] {
			t.Errorf("%s needs no entry in withErrors", name)
		}
	}
}

// obstacle returns the path to a part of t at which go-cmp may panic, or "" if there is none. The type of an error is
// not known here, so it only adds the fields that hold one to errorFields, unless that is nil.
func obstacle(t types.Type, seen map[types.Type]bool, errorFields map[string]bool) string {
	t = types.Unalias(t)
	if _, isParameter := t.(*types.TypeParam); isParameter || seen[t] || hasEqual(t) {
		return "" // a type argument is the application's own type
	}
	seen[t] = true
	switch u := t.Underlying().(type) {
	case *types.Basic:
		if u.Kind() == types.Invalid {
			return " (a type of another module)"
		}
	case *types.Interface:
		return " (an interface)"
	case interface{ Elem() types.Type }: // go-cmp compares the keys of a map, and channels, with ==
		if _, isChan := u.(*types.Chan); !isChan {
			return obstacle(u.Elem(), seen, errorFields)
		}
	case *types.Struct:
		for f := range u.Fields() {
			switch {
			case !f.Exported():
				return "." + f.Name()
			case types.Identical(f.Type(), errorType):
				if errorFields != nil {
					errorFields[nameOf(t)+"."+f.Name()] = true
				}
			default:
				if why := obstacle(f.Type(), seen, errorFields); why != "" {
					return "." + f.Name() + why
				}
			}
		}
	}
	return ""
}

var errorType = types.Universe.Lookup("error").Type()

// hasEqual reports whether t has an Equal method that accepts t.
func hasEqual(t types.Type) bool {
	m := types.NewMethodSet(t).Lookup(nil, "Equal")
	if m == nil {
		return false
	}
	params := m.Type().(*types.Signature).Params()
	return params.Len() == 1 && nameOf(params.At(0).Type()) == nameOf(t)
}

// isHandle reports whether t stands for something that runs or changes, such as a node: it is an interface, or it has
// methods with pointer receivers, and holds a lock, a channel or a function. An error is never a handle.
func isHandle(t *types.Named) bool {
	p := types.NewPointer(t)
	return types.IsInterface(t) || types.NewMethodSet(p).Len() > types.NewMethodSet(t).Len() &&
		!types.Implements(p, errorType.Underlying().(*types.Interface)) && isLive(t, map[types.Type]bool{})
}

func isLive(t types.Type, seen map[types.Type]bool) bool {
	if name := nameOf(t); seen[t] || name == "time.Time" || strings.HasPrefix(name, "impl.") { // protobuf's internals
		return false
	} else if strings.HasPrefix(name, "sync.") || strings.HasPrefix(name, "atomic.") {
		return true
	}
	seen[t] = true
	switch u := t.Underlying().(type) {
	case *types.Chan, *types.Signature:
		return true
	case interface{ Elem() types.Type }:
		return isLive(u.Elem(), seen)
	case *types.Struct:
		return slices.ContainsFunc(slices.Collect(u.Fields()), func(f *types.Var) bool { return isLive(f.Type(), seen) })
	}
	return false
}

var settingsName = regexp.MustCompile(`(Config|Options|Harness)$`)

// isSettings reports whether t is a struct that the application fills in with handles, such as plugins and loggers.
func isSettings(t *types.Named) bool {
	s, ok := t.Underlying().(*types.Struct)
	return ok && settingsName.MatchString(t.Obj().Name()) &&
		!slices.ContainsFunc(slices.Collect(s.Fields()), func(f *types.Var) bool { return !f.Exported() })
}

func isOurs(t *types.Named) bool {
	return t.Obj().Pkg() != nil && strings.HasPrefix(t.Obj().Pkg().Path(), module)
}

var typeArguments = regexp.MustCompile(`\[.*\]$`)

// nameOf returns the name of a type as package reflect prints it, but without type arguments.
func nameOf(t types.Type) string {
	return typeArguments.ReplaceAllString(types.TypeString(types.Unalias(t), (*types.Package).Name), "")
}

// apiTypes returns the exported types of all public packages, and the other types of this repository that occur in
// their exported functions, variables, methods and fields.
func apiTypes(t *testing.T) map[string]*types.Named {
	api := make(map[string]*types.Named)
	var visit func(types.Type)
	visitObject := func(o types.Object) {
		if o.Exported() {
			visit(o.Type())
		}
	}
	visit = func(typ types.Type) {
		switch typ := types.Unalias(typ).(type) {
		case *types.Named:
			for arg := range typ.TypeArgs().Types() {
				visit(arg)
			}
			if typ = typ.Origin(); !isOurs(typ) || api[nameOf(typ)] == typ {
				return
			}
			if api[nameOf(typ)] != nil {
				t.Fatalf("two types are called %s", nameOf(typ))
			}
			api[nameOf(typ)] = typ
			visit(typ.Underlying())
			for m := range types.NewMethodSet(types.NewPointer(typ)).Methods() {
				visitObject(m.Obj())
			}
		case *types.Map:
			visit(typ.Key())
			visit(typ.Elem())
		case interface{ Elem() types.Type }:
			visit(typ.Elem())
		case *types.Struct:
			for f := range typ.Fields() {
				visitObject(f)
			}
		case *types.Interface:
			for m := range typ.Methods() {
				visitObject(m)
			}
		case *types.Signature:
			for _, v := range slices.AppendSeq(slices.Collect(typ.Params().Variables()), typ.Results().Variables()) {
				visit(v.Type())
			}
		}
	}
	dirs, err := doccheck.Packages(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	l := newLoader(t)
	for _, dir := range dirs {
		if strings.HasPrefix(dir, "examples/") || strings.HasPrefix(dir, ".ci/") {
			continue
		}
		pkg, err := l.Import(path.Join(module, dir))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range pkg.Scope().Names() {
			visitObject(pkg.Scope().Lookup(name))
		}
	}
	return api
}

// A loader type-checks the declarations of this repository from source, so that it also covers the nested modules and
// the test cache notices changes. It cannot import the dependencies that only those modules have. Their types are
// invalid, which obstacle reports if a value contains one.
type loader struct {
	fset     *token.FileSet
	compiled types.Importer
	loaded   map[string]*types.Package
}

func newLoader(t *testing.T) *loader {
	args := []string{"list", "-deps", "-export", "-json=ImportPath,Export"}
	if isTrimmed() {
		args = append(args, "-trimpath") // reuses what was compiled for this test
	}
	cmd := exec.Command("go", append(args, "./gossiptest/gossipmock", "./gossiptest", "./gossip/inspect", "./transport/grpctransport", "./gossip/grpcresolver")...)
	cmd.Dir, cmd.Stderr = root, t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v", cmd, err)
	}
	exports := make(map[string]string)
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p struct{ ImportPath, Export string }
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		exports[p.ImportPath] = p.Export
	}
	l := &loader{fset: token.NewFileSet(), loaded: make(map[string]*types.Package)}
	l.compiled = importer.ForCompiler(l.fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	return l
}

// isTrimmed reports whether this test was built with -trimpath.
func isTrimmed() bool {
	_, file, _, _ := runtime.Caller(0)
	return strings.HasPrefix(file, module)
}

func (l *loader) Import(name string) (*types.Package, error) {
	rest, ours := strings.CutPrefix(name, module)
	if !ours {
		return l.compiled.Import(name)
	}
	if l.loaded[name] != nil {
		return l.loaded[name], nil
	}
	dir := filepath.Join(root, filepath.FromSlash(rest))
	p, err := build.ImportDir(dir, 0)
	if err != nil {
		return nil, fmt.Errorf("import %s: %w", name, err)
	}
	var files []*ast.File
	for _, file := range p.GoFiles {
		f, err := parser.ParseFile(l.fset, filepath.Join(dir, file), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	cfg := types.Config{Importer: l, IgnoreFuncBodies: true, Error: func(error) {}} // continues after a missing import
	l.loaded[name], _ = cfg.Check(name, l.fset, files, nil)
	return l.loaded[name], nil
}
