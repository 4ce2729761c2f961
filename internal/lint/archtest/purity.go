package archtest

import (
	"bytes"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
)

// purity checks one file for nondeterminism and side effects, which are forbidden in packages marked [Rule.Pure].
type purity struct {
	*module
	pkg    *pkg
	info   *types.Info
	scope  *types.Scope               // package-level scope
	marks  map[int][]string           // comments that apply to each line, keyed by line number
	sorted map[*ast.SelectorExpr]bool // calls such as maps.Keys whose result is passed directly to slices.Sorted
}

// checkPurity reports each construct in p that is forbidden in a pure package. See [Rule.Pure].
func (m *module) checkPurity(p *pkg) {
	info := &types.Info{Types: make(map[ast.Expr]types.TypeAndValue), Uses: make(map[*ast.Ident]types.Object)}
	checked := m.check(p, info, true)
	for _, f := range p.production() {
		checker := purity{module: m, pkg: p, info: info, scope: checked.Scope(), marks: m.marks(f), sorted: make(map[*ast.SelectorExpr]bool)}
		for _, spec := range f.syntax.Imports {
			if spec.Name != nil && spec.Name.Name == "." {
				checker.violation(spec.Pos(), "dot imports cannot be checked")
			}
		}
		ast.Inspect(f.syntax, checker.visit)
	}
}

// marks maps each line number of f to the comments that apply to that line: a comment on the line itself, and a
// block of whole-line comments directly above it.
func (m *module) marks(f *file) map[int][]string {
	marks := make(map[int][]string)
	for _, group := range f.syntax.Comments {
		above := !m.trails(f, group)
		next := m.fset.Position(group.End()).Line + 1
		for _, c := range group.List {
			text := strings.TrimSpace(strings.TrimPrefix(c.Text, "//"))
			line := m.fset.Position(c.Pos()).Line
			marks[line] = append(marks[line], text)
			if above {
				marks[next] = append(marks[next], text)
			}
		}
	}
	return marks
}

// trails reports whether the comment group starts after code on the same line.
func (m *module) trails(f *file, group *ast.CommentGroup) bool {
	before := f.text[:m.fset.Position(group.Pos()).Offset]
	line := before[bytes.LastIndexByte(before, '\n')+1:]
	return len(bytes.TrimSpace(line)) > 0
}

// marked reports whether a comment of the form "// key: reason" is on the line of pos or directly above it.
func (l *purity) marked(pos token.Pos, key string) bool {
	return slices.ContainsFunc(l.marks[l.fset.Position(pos).Line], func(text string) bool {
		reason, ok := strings.CutPrefix(text, key+":")
		return ok && strings.TrimSpace(reason) != ""
	})
}

func (l *purity) violation(pos token.Pos, what string) {
	l.report(pos, "pure package %s: %s", l.pkg.dir, what)
}

// visit is the ast.Inspect callback that checks each syntax node.
func (l *purity) visit(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.GoStmt:
		l.violation(n.Pos(), "go statement")
	case *ast.SelectStmt:
		l.violation(n.Pos(), "select statement")
	case *ast.ChanType:
		l.violation(n.Pos(), "channel type")
	case *ast.SendStmt:
		l.violation(n.Pos(), "send to a channel")
	case *ast.UnaryExpr:
		if n.Op == token.ARROW {
			l.violation(n.Pos(), "receive from a channel")
		}
	case *ast.FuncDecl:
		if n.Recv == nil && n.Name.Name == "init" {
			l.violation(n.Pos(), "function init")
		}
	case *ast.AssignStmt:
		for _, target := range n.Lhs {
			l.assign(target)
		}
	case *ast.IncDecStmt:
		l.assign(n.X)
	case *ast.RangeStmt:
		l.assign(n.Key)
		l.assign(n.Value)
		l.ranges(n)
	case *ast.CallExpr:
		l.call(n)
	case *ast.SelectorExpr:
		l.selector(n)
	}
	return true
}

// assign reports an assignment to a package-level variable, or to one of its fields or elements.
func (l *purity) assign(target ast.Expr) {
	for {
		switch e := target.(type) {
		case *ast.ParenExpr:
			target = e.X
		case *ast.StarExpr:
			target = e.X
		case *ast.IndexExpr:
			target = e.X
		case *ast.SelectorExpr:
			if l.imported(e) != "" {
				l.violation(e.Pos(), "assignment to package variable "+types.ExprString(e))
				return
			}
			target = e.X
		case *ast.Ident:
			if v, ok := l.info.Uses[e].(*types.Var); ok && v.Parent() == l.scope {
				l.violation(e.Pos(), "assignment to package variable "+e.Name)
			}
			return
		default:
			return
		}
	}
}

// ranges reports a range loop over a map, or over a value of unknown type, unless an "// order:" comment justifies
// it.
func (l *purity) ranges(n *ast.RangeStmt) {
	if l.marked(n.Pos(), "order") {
		return
	}
	switch t := l.info.TypeOf(n.X); {
	case t == nil || t == types.Typ[types.Invalid]:
		l.violation(n.Pos(), "range over "+types.ExprString(n.X)+", whose type is unknown: if its order is deterministic, explain why with // order: <reason>")
	case mayBeMap(t):
		l.violation(n.Pos(), "range over map "+types.ExprString(n.X)+": sort its keys, or explain why the order cannot affect the output with // order: <reason>")
	}
}

// mayBeMap reports whether t is a map type, or a type parameter whose constraint permits a map.
func mayBeMap(t types.Type) bool {
	switch u := t.Underlying().(type) {
	case *types.Map:
		return true
	case *types.Union:
		for term := range u.Terms() {
			if mayBeMap(term.Type()) {
				return true
			}
		}
	case *types.Interface: // the constraint of a type parameter
		for embedded := range u.EmbeddedTypes() {
			if mayBeMap(embedded) {
				return true
			}
		}
	}
	return false
}

// call reports calls of print, println and panic. It also records the argument of slices.Sorted in l.sorted, so
// that the method selector does not report the maps.Keys in slices.Sorted(maps.Keys(m)).
func (l *purity) call(n *ast.CallExpr) {
	switch fun := n.Fun.(type) {
	case *ast.Ident:
		if _, builtin := l.info.Uses[fun].(*types.Builtin); !builtin {
			return
		}
		switch fun.Name {
		case "print", "println":
			l.violation(n.Pos(), fun.Name+" writes to standard error")
		case "panic":
			if !l.marked(n.Pos(), "invariant") {
				l.violation(n.Pos(), "panic: return an error, or name the invariant with // invariant: <reason>")
			}
		}
	case *ast.SelectorExpr:
		if l.imported(fun) != "slices" || fun.Sel.Name != "Sorted" || len(n.Args) != 1 {
			return
		}
		if arg, ok := n.Args[0].(*ast.CallExpr); ok {
			if inner, ok := arg.Fun.(*ast.SelectorExpr); ok {
				l.sorted[inner] = true
			}
		}
	}
}

// selector reports uses of functions that are nondeterministic or have side effects, such as fmt.Println, even
// though their packages may be imported.
func (l *purity) selector(n *ast.SelectorExpr) {
	switch name := n.Sel.Name; l.imported(n) {
	case "fmt":
		if strings.HasPrefix(name, "Print") || slices.Contains([]string{"Scan", "Scanf", "Scanln"}, name) {
			l.violation(n.Pos(), "fmt."+name+" uses the standard streams")
		}
	case "math/rand/v2":
		if !slices.Contains([]string{"New", "NewPCG", "NewChaCha8", "NewZipf", "Rand", "Source", "PCG", "ChaCha8", "Zipf"}, name) {
			l.violation(n.Pos(), "rand."+name+" uses the global random source: use a seeded source")
		}
	case "hash/maphash":
		if slices.Contains([]string{"MakeSeed", "Hash"}, name) && !l.marked(n.Pos(), "order") {
			l.violation(n.Pos(), "maphash."+name+" is randomly seeded: explain why the seed cannot affect the output with // order: <reason>")
		}
	case "maps":
		if slices.Contains([]string{"All", "Keys", "Values", "DeleteFunc", "EqualFunc"}, name) && !l.sorted[n] && !l.marked(n.Pos(), "order") {
			l.violation(n.Pos(), "maps."+name+" iterates in random order: write slices.Sorted(maps.Keys(m)), or explain why the order cannot affect the output with // order: <reason>")
		}
	}
}

// imported returns the import path of pkg if n has the form pkg.Name, and "" otherwise.
func (l *purity) imported(n *ast.SelectorExpr) string {
	if id, ok := n.X.(*ast.Ident); ok {
		if name, ok := l.info.Uses[id].(*types.PkgName); ok {
			return name.Imported().Path()
		}
	}
	return ""
}
