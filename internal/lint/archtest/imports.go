package archtest

import "slices"

// checkImports checks the imports of p against its rule. Tests may import anything, except that the tests of a
// Public package must not import the internal packages of the library.
func (m *module) checkImports(p *pkg) {
	for _, f := range p.files {
		for _, spec := range f.syntax.Imports {
			importPath := pathOf(spec)
			dir, ours := m.dirOf(importPath)
			switch {
			case ours && p.rule.Public && ownsInternal(p.dir, dir):
				// Allow the import. An example may be split into internal packages of its own, like any user's
				// program.
			case f.test:
				if p.rule.Public && ours && internal(dir) {
					m.report(spec.Pos(), "tests of package %s must not import %s: they may use only the public API", p.dir, dir)
				}
			case ours:
				if !p.rule.allowed(p.root, dir) {
					m.report(spec.Pos(), "package %s must not import %s: allowed packages of this module are %q", p.dir, dir, p.rule.Module)
				}
			case below(importPath, testSupport):
				if !p.rule.supportsTests(importPath) {
					m.report(spec.Pos(), "package %s must not import %s, which is for tests", p.dir, importPath)
				}
			case standard(importPath):
				if p.rule.Std != nil && !slices.Contains(p.rule.Std, importPath) {
					m.report(spec.Pos(), "package %s must not import %s: its rule does not list it", p.dir, importPath)
				}
			case !below(importPath, p.rule.Libs):
				m.report(spec.Pos(), "package %s must not import %s: allowed third-party packages are %q", p.dir, importPath, p.rule.Libs)
			}
		}
	}
}

// supportsTests reports whether the non-test files of the packages that r applies to may import importPath, which
// is one of the testSupport packages. A "*" in r.Libs does not grant this permission.
func (r *Rule) supportsTests(importPath string) bool {
	if standard(importPath) {
		return r.Testing
	}
	return !slices.Contains(r.Libs, "*") && below(importPath, r.Libs)
}
