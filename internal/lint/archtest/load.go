package archtest

import (
	"errors"
	"fmt"
	"go/ast"
	"go/build/constraint"
	"go/parser"
	"go/scanner"
	"go/token"
	"go/types"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// A module holds the parsed source files of a Go module and the findings reported so far.
type module struct {
	fsys     fs.FS
	path     string // module path from go.mod
	fset     *token.FileSet
	packages map[string]*pkg // keyed by directory, relative to the module root
	dirs     []string        // the keys of the packages map, sorted
	types    map[string]*types.Package
	findings []Finding
}

// A pkg holds the Go files of one directory, including tests.
type pkg struct {
	dir   string
	rule  *Rule
	root  string // directory that "./..." refers to in rule.Module
	files []*file
}

type file struct {
	text   []byte
	test   bool
	syntax *ast.File
}

// load parses every Go file under the root of fsys.
func load(fsys fs.FS) (*module, error) {
	m := &module{fsys: fsys, fset: token.NewFileSet(), packages: make(map[string]*pkg), types: make(map[string]*types.Package)}
	var err error
	if m.path, err = modulePath(fsys); err != nil {
		return nil, err
	}
	err = fs.WalkDir(fsys, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir():
			if name != "." && skipped(d.Name()) {
				return fs.SkipDir
			}
			return nil
		case path.Ext(name) == ".go":
			return m.parse(name)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("load module %s: %w", m.path, err)
	}
	slices.Sort(m.dirs)
	return m, nil
}

// skipped reports whether the go command ignores directories with this name.
func skipped(name string) bool {
	return name == "testdata" || name == "vendor" || name[0] == '.' || name[0] == '_'
}

// modulePath returns the module path declared in the go.mod file at the root of fsys.
func modulePath(fsys fs.FS) (string, error) {
	text, err := fs.ReadFile(fsys, "go.mod")
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) >= 2 && fields[0] == "module" {
			return strings.Trim(fields[1], `"`), nil
		}
	}
	return "", errors.New("go.mod: no module line")
}

// parse parses the named file and adds it to its package. A syntax error is reported as a finding, and the part of
// the file that could be parsed is still checked.
func (m *module) parse(name string) error {
	text, err := fs.ReadFile(m.fsys, name)
	if err != nil {
		return err
	}
	syntax, err := parser.ParseFile(m.fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
	if list := (scanner.ErrorList)(nil); errors.As(err, &list) {
		m.findings = append(m.findings, Finding{File: name, Line: list[0].Pos.Line, Text: list[0].Msg})
	}
	if !syntax.Package.IsValid() || ignored(syntax) {
		return nil
	}
	dir := path.Dir(name)
	p := m.packages[dir]
	if p == nil {
		p = &pkg{dir: dir}
		m.packages[dir] = p
		m.dirs = append(m.dirs, dir)
	}
	p.files = append(p.files, &file{text: text, test: strings.HasSuffix(name, "_test.go"), syntax: syntax})
	return nil
}

// ignored reports whether f has a build constraint that requires the tag "ignore".
func ignored(f *ast.File) bool {
	for _, group := range f.Comments {
		for _, c := range group.List {
			if c.Pos() > f.Package || !constraint.IsGoBuild(c.Text) {
				continue
			}
			if expr, err := constraint.Parse(c.Text); err == nil && !expr.Eval(func(tag string) bool { return tag != "ignore" }) {
				return true
			}
		}
	}
	return false
}

// production returns the non-test files of p.
func (p *pkg) production() []*file {
	var files []*file
	for _, f := range p.files {
		if !f.test {
			files = append(files, f)
		}
	}
	return files
}

// importPath returns the import path of the package at dir.
func (m *module) importPath(dir string) string { return path.Join(m.path, dir) }

// dirOf is the inverse of importPath. It returns false if importPath is outside the module.
func (m *module) dirOf(importPath string) (dir string, ok bool) {
	if importPath == m.path {
		return ".", true
	}
	return strings.CutPrefix(importPath, m.path+"/")
}

// pathOf returns the unquoted import path of spec.
func pathOf(spec *ast.ImportSpec) string {
	importPath, err := strconv.Unquote(spec.Path.Value)
	if err != nil {
		return spec.Path.Value
	}
	return importPath
}

// standard reports whether importPath belongs to the standard library, that is, whether its first segment has no
// dot.
func standard(importPath string) bool {
	first, _, _ := strings.Cut(importPath, "/")
	return !strings.Contains(first, ".")
}
