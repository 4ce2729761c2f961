package archtest_test

import (
	"bytes"
	"encoding/json"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	module = "github.com/grapevine-go/grapevine"
	root   = "../../.."
)

// These patterns match groups of packages. A package of this repository is named by its directory, such as
// "./gossip", and any other package by its import path. A pattern must match the whole name.
const (
	pure    = `\./internal/(backoff|core.*|shrink|syskeys|wire)` // the packages that must be deterministic
	plugins = `\./(transport|resolver|clock|storage)`
	drivers = `\./(transport|resolver|storage)/.*` // the implementations of the plugins
	node    = `\./gossip|\./internal/node/.*`
	kit     = `\./(gossiptest|internal/(sim|testutil|lint))(/.*)?`
	users   = `\./(examples|internal/thirdparty)/.*`               // the code that uses the library as any other program would
	sizing  = `\./examples/gossipd/internal/config`                // sizes gossipd for its memory
	waiting = `\./examples/gossipd/internal/(daemon|rooms|server)` // the packages that wait for a stage of the start
	figures = `\./examples/simulate`                               // a tool that is run from the repository, and not copied
	library = `[^./]+\.[^/]+/.*`                                   // any package outside the standard library and this repository
)

// forbidden lists the dependencies that packages must not have. Test files are exempt, except in the examples.
var forbidden = []struct {
	from, exceptFrom string
	to, exceptTo     string
	direct           bool // whether the rule ignores indirect dependencies
	why              string
}{
	{
		from: pure, to: `(context|crypto|io/fs|io/ioutil|log|net|os|path|reflect|runtime|sync|syscall|time|unique|weak)(/.*)?|math/rand`, direct: true,
		why: "the protocol has no I/O, locks, clock or global state",
	},
	{
		from: pure, to: `\./.*|` + library, exceptTo: pure + `|\./gossip/gossippb|.*/protowire`, direct: true,
		why: "the protocol builds only on deterministic packages",
	},
	{
		from: plugins + `|` + drivers + `|\./internal/(node|platform)/.*`, to: `\./gossip`,
		why: "package gossip builds on this package",
	},
	{from: plugins + `|\./(resolver|storage)/.*|\./transport/(stream|msg)transport`, to: `\./internal/(node|core).*`, why: "a plugin does not link the node"},
	{from: node, to: drivers, why: "the node knows only the interfaces of plugins"},
	{
		from: drivers, exceptFrom: `\./transport/msgtransport`, to: drivers, exceptTo: `.*/internal/.*`,
		why: "plugins are independent of each other",
	},
	{
		from: `\./transport/msgtransport`, to: drivers + `|` + library, exceptTo: `\./transport/streamtransport|golang.org/x/text/.*`,
		why: "msgtransport builds only on streamtransport, the standard library, and the text decoder of package transport",
	},
	{
		from: `.*`, exceptFrom: kit + `|` + users, to: `\./transport/msgtransport`,
		why: "only tests and programs that use a broker link msgtransport",
	},
	{
		from: `.*`, exceptFrom: kit + `|` + users, to: kit + `|testing|net/http/httptest`,
		why: "production code does not link test code",
	},
	{
		from: `\./gossiptest/(sim|fault|memnet|gossipfake|locks)|\./internal/sim/measure`, to: `testing`,
		why: "ordinary programs use this package",
	},
	{
		from: `.*`, exceptFrom: users + `|\./(gossip/gossippb/gossipgrpc|gossip/grpcresolver|transport/grpctransport)`,
		to: `google.golang.org/grpc`, why: "programs with another transport do not link gRPC",
	},
	{
		from: `.*`, exceptFrom: users + `|\./gossiptest/gossipmock`, to: `github.com/golang/mock/.*`,
		why: "only users of the mocks link gomock",
	},
	{
		from: `.*`, exceptFrom: kit + `|` + users, to: `github.com/google/go-cmp/.*`,
		why: "production code does not link test code",
	},
	{
		from: users, exceptFrom: figures + `|` + sizing + `|` + waiting, to: `\./internal/.*`, direct: true,
		why: "examples and comparisons use only the public API",
	},
	{
		from: figures, to: `\./internal/.*`, exceptTo: `\./internal/sim/measure`, direct: true,
		why: "the command simulate takes only its measurements from the library's internals",
	},
	{
		from: sizing, to: `\./internal/.*`, exceptTo: `\./internal/platform/memlimit`, direct: true,
		why: "gossipd shares only the detection of memory limits with the library",
	},
	{
		from: waiting, to: `\./internal/.*`, exceptTo: `\./internal/nodeview`, direct: true,
		why: "gossipd's server sees only the stages of a node's start beyond the public API",
	},
}

// TestImports checks every package of the repository, including those of nested modules, against forbidden.
func TestImports(t *testing.T) {
	imports := importGraph(t)
	for _, rule := range forbidden {
		from, to := matcher(rule.from, rule.exceptFrom), matcher(rule.to, rule.exceptTo)
		checked := 0
		for _, name := range slices.Sorted(maps.Keys(imports)) {
			if !strings.HasPrefix(name, "./") || !from(name) {
				continue
			}
			checked++
			// Search breadth first, so that a failure shows the shortest chain of imports.
			chains := map[string]string{name: name}
			for queue := []string{name}; len(queue) > 0; queue = queue[1:] {
				for _, dep := range imports[queue[0]] {
					if chains[dep] != "" {
						continue
					}
					chains[dep] = chains[queue[0]] + " -> " + dep
					if to(dep) {
						t.Errorf("%s is forbidden: %s", chains[dep], rule.why)
					} else if !rule.direct {
						queue = append(queue, dep)
					}
				}
			}
		}
		if checked == 0 {
			t.Errorf("no package matches %s", rule.from)
		}
	}
}

// matcher returns a function that reports whether a name matches pattern and does not match except.
func matcher(pattern, except string) func(name string) bool {
	yes, no := regexp.MustCompile("^("+pattern+")$"), regexp.MustCompile("^("+except+")$")
	return func(name string) bool { return yes.MatchString(name) && !no.MatchString(name) }
}

// nameOf returns the name under which the patterns match an import path. The root package is "./".
func nameOf(importPath string) string {
	if dir, ours := strings.CutPrefix(importPath+"/", module+"/"); ours {
		return "./" + strings.TrimSuffix(dir, "/")
	}
	return importPath
}

// importGraph returns the direct imports of the packages of this repository and of the root module's dependencies.
//
// It parses the repository's files itself, because go list omits nested modules and the files of other platforms,
// and because the test cache notices a change only in the files and directories that the test process opens.
func importGraph(t *testing.T) map[string][]string {
	t.Helper()
	imports := make(map[string][]string)
	for _, p := range goList(t, "-json=ImportPath,Imports", "./...") {
		if nameOf(p.ImportPath) == p.ImportPath {
			imports[p.ImportPath] = p.Imports
		}
	}
	err := fs.WalkDir(os.DirFS(root), ".", func(file string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && file != "." && (d.Name() == "testdata" || d.Name()[0] == '.'):
			return fs.SkipDir
		case path.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go") && !strings.HasPrefix(file, "examples/"):
			return nil
		}
		f, err := parser.ParseFile(token.NewFileSet(), path.Join(root, file), nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		name := nameOf(path.Join(module, path.Dir(file)))
		for _, spec := range f.Imports {
			imports[name] = append(imports[name], nameOf(strings.Trim(spec.Path.Value, `"`)))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return imports
}

// A listed value holds the fields of a package that go list reports.
type listed struct {
	ImportPath, Dir, Export string
	GoFiles, Imports        []string
}

// goList runs "go list -deps" in the root module. The arguments must include a -json flag.
func goList(t *testing.T, args ...string) []listed {
	t.Helper()
	if _, err := os.ReadFile(path.Join(root, "go.mod")); err != nil { // makes the test cache depend on go.mod
		t.Fatal(err)
	}
	cmd := exec.Command("go", append([]string{"list", "-deps"}, args...)...)
	cmd.Dir, cmd.Stderr = root, t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v", cmd, err)
	}
	var all []listed
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p listed
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
	return all
}
