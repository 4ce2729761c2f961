package archtest_test

import (
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// TestDependencies checks the transitive imports of every package in the module, so that users do not link heavy or
// test-only libraries that they do not need.
func TestDependencies(t *testing.T) {
	tests := []struct {
		library string   // import path of the library, including its subpackages
		users   []string // the only packages, apart from the examples, that may depend on the library
	}{
		{library: "google.golang.org/grpc", users: []string{"gossip/gossippb/gossipgrpc", "gossip/grpcresolver", "transport/grpctransport"}},
		{library: "testing", users: []string{"gossiptest", "internal/testutil/dnstest", "internal/sim/simhost", "internal/sim/tracetest", "internal/testutil/testca", "gossiptest/conformance"}},
		{library: "github.com/google/go-cmp", users: []string{"gossiptest"}},
		{library: "github.com/golang/mock", users: []string{"gossiptest/gossipmock"}},
	}
	imports := load(t)
	for _, test := range tests {
		t.Run(test.library, func(t *testing.T) {
			to := route{imports: imports, library: test.library, known: make(map[string][]string)}
			for _, path := range slices.Sorted(maps.Keys(imports)) {
				dir, ours := strings.CutPrefix(path, "github.com/grapevine-go/grapevine/")
				if !ours || strings.HasPrefix(dir, "examples/") || slices.Contains(test.users, dir) {
					continue
				}
				if chain := to.from(path); chain != nil {
					t.Errorf("%s depends on %s", dir, strings.Join(chain[1:], " -> "))
				}
			}
		})
	}
}

// A route searches the import graph for a chain of imports that leads to a library.
type route struct {
	imports map[string][]string // direct imports of each package
	library string
	known   map[string][]string // cached results of from
}

// from returns a chain of imports from the package at path to the library, including both ends, or nil if there is
// none.
func (r route) from(path string) []string {
	if path == r.library || strings.HasPrefix(path, r.library+"/") {
		return []string{path}
	}
	if chain, ok := r.known[path]; ok {
		return chain
	}
	r.known[path] = nil
	for _, imported := range r.imports[path] {
		if chain := r.from(imported); chain != nil {
			r.known[path] = append([]string{path}, chain...)
			break
		}
	}
	return r.known[path]
}

// load returns the direct imports of every package in the module and of all their dependencies. It ignores test
// files.
func load(t *testing.T) map[string][]string {
	t.Helper()
	cmd := exec.Command("go", "list", "-deps", "-json=ImportPath,Imports", "./...")
	cmd.Dir = "../../.."
	var problems strings.Builder
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, problems.String())
	}
	imports := make(map[string][]string)
	list := json.NewDecoder(strings.NewReader(string(out)))
	for {
		var p struct {
			ImportPath string
			Imports    []string
		}
		err := list.Decode(&p)
		if errors.Is(err, io.EOF) {
			return imports
		}
		if err != nil {
			t.Fatal(err)
		}
		imports[p.ImportPath] = p.Imports
	}
}
