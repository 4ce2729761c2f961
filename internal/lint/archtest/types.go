package archtest

import (
	"go/ast"
	"go/build"
	"go/parser"
	"go/types"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// check type-checks the non-test files of p and fills in info, which may be nil. Function bodies are checked only
// if the argument bodies is true.
//
// Types from other modules are not resolved, nor are most types that one standard library package imports from
// another. Type errors are therefore expected and ignored; the compiler reports the real ones.
func (m *module) check(p *pkg, info *types.Info, bodies bool) *types.Package {
	cfg := types.Config{
		Importer:                 importer(m.importPackage),
		Error:                    func(error) {},
		IgnoreFuncBodies:         !bodies,
		FakeImportC:              true,
		DisableUnusedImportCheck: true,
	}
	var files []*ast.File
	for _, f := range p.production() {
		files = append(files, f.syntax)
	}
	checked, _ := cfg.Check(m.importPath(p.dir), m.fset, files, info)
	return checked
}

// importer adapts a function to the types.Importer interface.
type importer func(importPath string) (*types.Package, error)

func (i importer) Import(importPath string) (*types.Package, error) { return i(importPath) }

// importPackage returns the type information of an imported package, and caches it. Packages of other modules are
// returned as empty placeholders.
func (m *module) importPackage(importPath string) (*types.Package, error) {
	if importPath == "unsafe" {
		return types.Unsafe, nil
	}
	if known := m.types[importPath]; known != nil {
		return known, nil
	}
	// Cache a placeholder first, so that an import cycle cannot cause infinite recursion.
	m.types[importPath] = unknown(importPath)
	if dir, ours := m.dirOf(importPath); ours && m.packages[dir] != nil {
		m.types[importPath] = m.check(m.packages[dir], nil, false)
	} else if standard(importPath) {
		m.types[importPath] = m.importStandard(importPath)
	}
	return m.types[importPath], nil
}

// unknown returns an empty placeholder package, named after the last segment of importPath.
func unknown(importPath string) *types.Package {
	p := types.NewPackage(importPath, path.Base(importPath))
	p.MarkComplete()
	return p
}

// importStandard type-checks the declarations of a standard library package from source. It follows only the
// imports that are needed to resolve iterator and generic result types, because following all imports takes
// seconds.
func (m *module) importStandard(importPath string) *types.Package {
	dir := filepath.Join(build.Default.GOROOT, "src", filepath.FromSlash(importPath))
	entries, err := os.ReadDir(dir)
	if err != nil {
		return unknown(importPath)
	}
	var files []*ast.File
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".go" || strings.HasSuffix(e.Name(), "_test.go") {
			continue
		}
		if ok, err := build.Default.MatchFile(dir, e.Name()); err != nil || !ok {
			continue
		}
		if f, err := parser.ParseFile(m.fset, filepath.Join(dir, e.Name()), nil, parser.SkipObjectResolution); err == nil {
			files = append(files, f)
		}
	}
	cfg := types.Config{
		Importer: importer(func(importPath string) (*types.Package, error) {
			switch importPath {
			case "unsafe", "cmp", "iter":
				return m.importPackage(importPath)
			}
			return unknown(importPath), nil
		}),
		Error:                    func(error) {},
		IgnoreFuncBodies:         true,
		FakeImportC:              true,
		DisableUnusedImportCheck: true,
	}
	checked, _ := cfg.Check(importPath, m.fset, files, nil)
	return checked
}
