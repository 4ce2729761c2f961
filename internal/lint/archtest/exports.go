package archtest

import (
	"go/ast"
	"go/types"
)

// checkExports reports each exported declaration of p that exposes an internal type of the module, directly or
// through exported fields, methods, parameters, results or constraints.
func (m *module) checkExports(p *pkg) {
	info := &types.Info{Uses: make(map[*ast.Ident]types.Object)}
	self := m.check(p, info, false)
	for _, name := range self.Scope().Names() {
		obj := self.Scope().Lookup(name)
		if !obj.Exported() {
			continue
		}
		walker := exportWalker{module: m, self: self, pkg: p, name: name, seen: make(map[types.Type]bool)}
		if alias, ok := obj.Type().(*types.Alias); ok && alias.Obj() == obj {
			walker.walk(obj, alias.Rhs())
		} else {
			walker.walk(obj, obj.Type())
		}
	}
	for _, f := range p.production() {
		ast.Inspect(f.syntax, func(n ast.Node) bool {
			if spec, ok := n.(*ast.TypeSpec); ok && spec.Name.IsExported() && !spec.Assign.IsValid() {
				m.checkOrigin(p, spec, info)
			}
			return true
		})
	}
}

// checkOrigin reports a declaration of the form "type T internalpkg.U". It inspects the syntax because go/types
// records only the underlying type of T, not U.
func (m *module) checkOrigin(p *pkg, spec *ast.TypeSpec, info *types.Info) {
	origin, ok := ast.Unparen(spec.Type).(*ast.SelectorExpr)
	if !ok {
		return
	}
	if obj := info.Uses[origin.Sel]; obj != nil && m.internalType(obj) {
		m.report(spec.Pos(), exposesFormat, p.dir, spec.Name.Name, types.ExprString(origin))
	}
}

const exposesFormat = "sealed package %s: exported %s exposes internal type %s"

// internalType reports whether obj is declared in an internal package of the module.
func (m *module) internalType(obj types.Object) bool {
	if obj.Pkg() == nil {
		return false
	}
	dir, ours := m.dirOf(obj.Pkg().Path())
	return ours && internal(dir)
}

// An exportWalker searches the type of one exported declaration for internal types.
type exportWalker struct {
	*module
	self *types.Package
	pkg  *pkg
	name string // name of the exported declaration
	seen map[types.Type]bool
}

// walk reports the internal types that t exposes. The argument "at" is the innermost declaration that contains t,
// and gives the source position for the findings.
func (x *exportWalker) walk(at types.Object, t types.Type) {
	if t == nil || x.seen[t] {
		return
	}
	x.seen[t] = true
	switch t := t.(type) {
	case *types.Alias:
		x.named(at, t.Obj(), t.TypeArgs())
		x.walk(at, t.Rhs())
	case *types.Named:
		x.named(at, t.Obj(), t.TypeArgs())
		if t.Obj().Pkg() != x.self {
			return
		}
		x.constraints(at, t.TypeParams())
		x.walk(at, t.Underlying())
		for method := range t.Methods() {
			if method.Exported() {
				x.walk(method, method.Type())
			}
		}
	case *types.Signature:
		x.constraints(at, t.TypeParams())
		for param := range t.Params().Variables() {
			x.walk(at, param.Type())
		}
		for result := range t.Results().Variables() {
			x.walk(at, result.Type())
		}
	case *types.Struct:
		for field := range t.Fields() {
			if field.Exported() || field.Embedded() {
				x.walk(field, field.Type())
			}
		}
	case *types.Interface:
		for method := range t.ExplicitMethods() {
			x.walk(method, method.Type())
		}
		for embedded := range t.EmbeddedTypes() {
			x.walk(at, embedded)
		}
	case *types.Union:
		for term := range t.Terms() {
			x.walk(at, term.Type())
		}
	case *types.Map:
		x.walk(at, t.Key())
		x.walk(at, t.Elem())
	case interface{ Elem() types.Type }: // pointer, slice, array, channel
		x.walk(at, t.Elem())
	}
}

// named reports the named type obj if it is internal, and then walks its type arguments.
func (x *exportWalker) named(at types.Object, obj *types.TypeName, args *types.TypeList) {
	if x.internalType(obj) {
		x.report(at.Pos(), exposesFormat, x.pkg.dir, x.name, obj.Pkg().Name()+"."+obj.Name())
	}
	for arg := range args.Types() {
		x.walk(at, arg)
	}
}

func (x *exportWalker) constraints(at types.Object, params *types.TypeParamList) {
	for param := range params.TypeParams() {
		x.walk(at, param.Constraint())
	}
}
