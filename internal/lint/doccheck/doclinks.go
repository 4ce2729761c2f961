package doccheck

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/doc"
	"go/doc/comment"
	"go/token"
	"io/fs"
	"regexp"
	"slices"
	"strings"
)

// A Reference is the API reference of the packages in a source tree, as pkg.go.dev shows it. That site uses the default
// mode of go/doc, which lists fewer methods than the command go doc does. A Reference is not safe for concurrent use.
type Reference struct {
	fsys   fs.FS
	module string
	pages  map[string]*page // by directory
}

// NewReference returns the reference of fsys, whose root has the given import path.
func NewReference(fsys fs.FS, module string) *Reference {
	return &Reference{fsys: fsys, module: module, pages: map[string]*page{}}
}

// A page is the documentation of one package.
type page struct {
	pkg      *doc.Package
	anchors  map[string]bool   // the names that a link can point to, such as "Config" and "Config.Name"
	comments map[string]string // the doc comments, by the name that they document
}

// docLink matches what the author of a comment has meant as a doc link.
var docLink = regexp.MustCompile(`(?:^|[\s(])(\[\*?(?:[a-z][\w./-]*\.)?[A-Z]\w*(?:\.\w+)?\])(?:$|[^\w(])`)

// DocLinks checks that each doc link in the comments of the package in dir, such as [Reference], becomes a link, and that
// its target is on the page that it leads to. It does not look for targets outside the source tree.
func (r *Reference) DocLinks(dir string) []error {
	p, err := r.page(dir)
	if err != nil {
		return []error{err}
	}
	parser := p.pkg.Parser()
	parser.LookupSym = func(recv, name string) bool { return p.anchors[symbol(recv, name)] }
	var errs []error
	for name, text := range p.comments {
		for _, span := range spans(parser.Parse(text).Content) {
			switch span := span.(type) {
			case comment.Plain:
				for _, m := range docLink.FindAllStringSubmatch(string(span), -1) {
					errs = append(errs, fmt.Errorf("%s: comment of %s: %s does not become a link", dir, name, m[1]))
				}
			case *comment.DocLink:
				if err := r.follow(span); err != nil {
					errs = append(errs, fmt.Errorf("%s: comment of %s: %w", dir, name, err))
				}
			}
		}
	}
	slices.SortFunc(errs, func(a, b error) int { return cmp.Compare(a.Error(), b.Error()) })
	return errs
}

// follow returns an error if l leads to another package of the source tree, and its target is not there.
func (r *Reference) follow(l *comment.DocLink) error {
	dir, ok := strings.CutPrefix(l.ImportPath+"/", r.module+"/")
	if !ok {
		return nil
	}
	if slices.Contains(strings.Split(dir, "/"), "internal") {
		return fmt.Errorf("it links to the internal package %s", l.ImportPath)
	}
	p, err := r.page(cmp.Or(strings.TrimSuffix(dir, "/"), "."))
	if err != nil {
		return err
	}
	if target := symbol(l.Recv, l.Name); target != "" && !p.anchors[target] {
		return fmt.Errorf("the page of %s has no %s", l.ImportPath, target)
	}
	return nil
}

// page returns the documentation of the package in dir.
func (r *Reference) page(dir string) (*page, error) {
	if p := r.pages[dir]; p != nil {
		return p, nil
	}
	var fset *token.FileSet
	var files []*ast.File
	err := eachGoFile(r.fsys, dir, func(fs *token.FileSet, file *ast.File, test bool) {
		fset = fs
		if !test && file.Name.Name != "main" {
			files = append(files, file)
		}
	})
	if err != nil {
		return nil, err
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("there is no package in %s", dir)
	}
	pkg, err := doc.NewFromFiles(fset, files, strings.TrimSuffix(r.module+"/"+dir, "/."))
	if err != nil {
		return nil, err
	}
	p := &page{pkg: pkg, anchors: map[string]bool{}, comments: map[string]string{"the package": pkg.Doc}}
	p.addValues(pkg.Consts, pkg.Vars)
	p.addFuncs("", pkg.Funcs)
	for _, t := range pkg.Types {
		p.add(t.Name, t.Doc)
		p.addValues(t.Consts, t.Vars)
		p.addFuncs("", t.Funcs)
		p.addFuncs(t.Name, t.Methods)
		eachField(t.Decl.Specs[0].(*ast.TypeSpec).Type, func(f *ast.Field) {
			for _, name := range f.Names {
				p.add(symbol(t.Name, name.Name), f.Doc.Text()+f.Comment.Text())
			}
		})
	}
	r.pages[dir] = p
	return p, nil
}

func (p *page) add(name, text string) {
	p.anchors[name] = true
	p.comments[name] += text
}

func (p *page) addFuncs(recv string, funcs []*doc.Func) {
	for _, f := range funcs {
		p.add(symbol(recv, f.Name), f.Doc)
	}
}

func (p *page) addValues(consts, vars []*doc.Value) {
	for _, group := range slices.Concat(consts, vars) {
		p.add(group.Names[0], group.Doc)
		for _, spec := range group.Decl.Specs {
			spec := spec.(*ast.ValueSpec)
			for _, name := range spec.Names {
				p.add(name.Name, spec.Doc.Text()+spec.Comment.Text())
			}
		}
	}
}

// symbol returns the name of a symbol on its page. recv is empty unless the symbol is a method or a field.
func symbol(recv, name string) string { return strings.TrimPrefix(recv+"."+name, ".") }

// spans returns the text of the paragraphs and lists among the given blocks.
func spans(blocks []comment.Block) (all []comment.Text) {
	for _, b := range blocks {
		switch b := b.(type) {
		case *comment.Paragraph:
			all = append(all, b.Text...)
		case *comment.List:
			for _, item := range b.Items {
				all = append(all, spans(item.Content)...)
			}
		}
	}
	return all
}
