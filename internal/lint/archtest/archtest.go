// Package archtest checks a module's source code against its architecture rules. The rules define what each package
// may import, which packages must be deterministic ("pure"), and which must not expose internal types ("sealed").
// See [Rule].
//
// This package's tests run [Check] with [Rules] on the repository. A package without a rule is also reported, so
// every new package must be classified when it is added.
package archtest

import (
	"cmp"
	"fmt"
	"go/token"
	"io/fs"
	"slices"
)

// A Finding is a violation of a rule.
type Finding struct {
	File string // slash-separated path, relative to the module root
	Line int    // line number, starting at 1
	Text string // description of the violation, with a remedy if it is not obvious
}

// String returns "file:line: text".
func (f Finding) String() string { return fmt.Sprintf("%s:%d: %s", f.File, f.Line, f.Text) }

// Check checks each package in fsys against the first rule that matches it, and returns the findings sorted by file
// and line. The root of fsys must contain go.mod.
//
// Nested modules are treated as part of the module. Check skips files with the build tag "ignore", and directories
// that are named testdata or vendor or begin with "." or "_". It returns an error only if it cannot read the
// module; syntax errors are reported as findings.
func Check(fsys fs.FS, rules []Rule) ([]Finding, error) {
	m, err := load(fsys)
	if err != nil {
		return nil, err
	}
	for _, dir := range m.dirs {
		p := m.packages[dir]
		if p.rule, p.root = find(rules, dir); p.rule == nil {
			first := p.files[0]
			m.report(first.syntax.Package, "package %s has no rule: classify it in internal/lint/archtest/rules.go", m.importPath(dir))
			continue
		}
		m.checkImports(p)
		if p.rule.Pure {
			m.checkPurity(p)
		}
		if p.rule.Sealed {
			m.checkExports(p)
		}
	}
	slices.SortFunc(m.findings, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Line, b.Line), cmp.Compare(a.Text, b.Text))
	})
	return slices.Compact(m.findings), nil
}

// report adds a finding at pos.
func (m *module) report(pos token.Pos, format string, args ...any) {
	at := m.fset.Position(pos)
	m.findings = append(m.findings, Finding{File: at.Filename, Line: at.Line, Text: fmt.Sprintf(format, args...)})
}
