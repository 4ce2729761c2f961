package featuretest_test

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/grapevine-go/grapevine"

// exempt lists the features that TestEverythingIsReproducible does not use, by reason.
var exempt = map[string]string{
	"grapevine.Start calls or sets it": `gossip.New gossip.Gossip.Run gossip.Config.ClusterID gossip.Config.Transport gossip.Config.Resolvers
		gossip.Config.NodeID gossip.Config.KeepNodeID gossip.Config.Name gossip.Config.Zone gossip.Config.Clock gossip.Config.Store
		gossip.Config.SharedStore gossip.Config.KeepInfos gossip.Config.DialOnly gossip.Config.DrainUntilReady gossip.Config.Logger`,
	"it only calls Run and WaitRestored":                       `gossip.Gossip.Start`,
	"it needs certificates, which simulated links do not have": `gossip.Config.Admission gossip.Admission.Names gossip.Admission.NodeID`,
	"a pure function": `gossip.CheckName gossip.DelayBound gossip.MakeNodeIDKey gossip.MakePrefixPattern gossip.MakeStoreKey gossip.MakeNodeID
		gossip.Bytes gossip.Proto gossip.Key.Suffix events.IsKey events.MakeEvent events.MakeGap presence.MakeSession events.Position.IsZero
		members.Member.Descriptor members.Member.Meta members.Member.WithMeta
		gossip.Attempt.Equal gossip.DecodeError.Equal gossip.EncodeError.Equal gossip.RefusedError.Equal calls.Error.Equal
		events.Event.Equal events.Gap.Equal events.Position.Equal members.Member.Equal`,
	"it only changes what the page shows, or whom it serves": `inspect.Options.TrustedOrigins inspect.Options.Actions inspect.Options.Nodes
		inspect.Options.PageOf inspect.Options.Private inspect.Options.TLS`,
}

// TestNoFeatureIsMissing fails if the root package, or one in the directory gossip, exports a function, method or option that the
// other files of this directory do not use. Add it to an operation or to the app, so that its reproducibility is checked.
func TestNoFeatureIsMissing(t *testing.T) {
	if testing.Short() {
		t.Skip("runs the go command")
	}
	list, err := exec.Command("go", "list", "-export", "-deps", "-test", "-f", "{{.ImportPath}} {{.Export}}",
		".").Output()
	if err != nil {
		t.Fatal(err)
	}
	shipped, err := exec.Command("go", "list", "-export", "-f", "{{.ImportPath}} {{.Export}}", module, module+"/gossip/...").Output()
	if err != nil {
		t.Fatal(err)
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(list) + string(shipped)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[path] = file
	}
	fset := token.NewFileSet()
	imports := importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	used := usedObjects(t, fset, imports)

	excused := map[string]bool{}
	for _, names := range exempt {
		for name := range strings.FieldsSeq(names) {
			excused[name] = true
		}
	}
	for line := range strings.Lines(string(shipped)) {
		path, _, _ := strings.Cut(line, " ")
		if strings.Contains(path, "/gossippb") || strings.Contains(path, "/internal/") { // generated messages, or not public
			continue
		}
		pkg, err := imports.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		all := features(pkg)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if used[all[name]] == excused[name] {
				t.Errorf("%s: used = %t and exempt = %[2]t, want exactly one of them", name, excused[name])
			}
			delete(excused, name)
		}
	}
	for name := range excused {
		t.Errorf("%s is exempt, but does not exist", name)
	}
}

// usedObjects returns the functions, methods and fields that the files of this directory refer to.
func usedObjects(t *testing.T, fset *token.FileSet, imports types.Importer) map[types.Object]bool {
	names, _ := filepath.Glob("*_test.go")
	var files []*ast.File
	for _, name := range names {
		f, err := parser.ParseFile(fset, name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	if _, err := (&types.Config{Importer: imports}).Check("featuretest_test", fset, files, info); err != nil {
		t.Fatal(err)
	}
	used := map[types.Object]bool{}
	for _, o := range info.Uses {
		switch o := o.(type) {
		case *types.Func:
			used[o.Origin()] = true
		case *types.Var:
			used[o.Origin()] = true
		}
	}
	return used
}

// features returns the exported functions and methods of pkg, and the fields of its settings, by name. It omits the methods that only
// format a value.
func features(pkg *types.Package) map[string]types.Object {
	all := map[string]types.Object{}
	add := func(prefix string, o types.Object) {
		if o.Exported() && !slices.Contains([]string{"String", "Error", "Unwrap", "MarshalText", "UnmarshalText"}, o.Name()) {
			all[prefix+"."+o.Name()] = o
		}
	}
	for _, name := range pkg.Scope().Names() {
		switch o := pkg.Scope().Lookup(name).(type) {
		case *types.Func:
			add(pkg.Name(), o)
		case *types.TypeName:
			named, ok := o.Type().(*types.Named)
			if !ok || !o.Exported() {
				continue
			}
			for m := range named.Methods() {
				add(pkg.Name()+"."+name, m)
			}
			isSettings := strings.HasSuffix(name, "Options") || slices.Contains([]string{"Config", "Limits", "Timers", "Observer", "Admission"}, name)
			if fields, ok := named.Underlying().(*types.Struct); ok && isSettings {
				for f := range fields.Fields() {
					add(pkg.Name()+"."+name, f)
				}
			}
		}
	}
	return all
}
