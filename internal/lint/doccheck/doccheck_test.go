package doccheck_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/grapevine-go/grapevine/internal/lint/doccheck"
)

// root is the root directory of the repository.
var root = os.DirFS("../../..")

func pages(t *testing.T, fsys fs.FS) []string {
	t.Helper()
	files, err := doccheck.Files(fsys, ".md")
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func TestLinks(t *testing.T) {
	for _, err := range doccheck.Links(root, pages(t, root)) {
		t.Error(err)
	}
}

// TestCitedPages checks the paths of the manual that comments and messages cite.
func TestCitedPages(t *testing.T) {
	cited := map[string]string{}
	sources, err := doccheck.Files(root, ".go")
	if err != nil {
		t.Fatal(err)
	}
	citation := regexp.MustCompile(`\bdocs/[\w/-]+\.md`)
	for _, source := range sources {
		text, err := fs.ReadFile(root, source)
		if err != nil {
			t.Fatal(err)
		}
		if path.Dir(source) != "internal/lint/doccheck" { // its tests cite pages that must not exist
			for _, page := range citation.FindAllString(string(text), -1) {
				cited[page] = source
			}
		}
	}
	for page, source := range cited {
		_, err := fs.Stat(root, page)
		if err != nil && strings.HasPrefix(source, "examples/gossipd/") {
			_, err = fs.Stat(root, "examples/gossipd/"+page)
		}
		if err != nil {
			t.Errorf("%s cites %s, which does not exist", source, page)
		}
	}
}

func TestNamedTests(t *testing.T) {
	for _, err := range doccheck.Tests(root, pages(t, root)) {
		t.Error(err)
	}
}

func TestReadme(t *testing.T) {
	for _, err := range doccheck.Shown(root, "README.md", "examples/hello/main.go") {
		t.Error(err)
	}
}

// TestTestingPages checks that the snippets in docs/testing.md and docs/simulator.md match compiled test code.
func TestTestingPages(t *testing.T) {
	sources := []string{
		"gossiptest/docs_test.go", "gossiptest/docs_rollout_test.go", "gossiptest/docs_unit_test.go", "gossiptest/gossipmock/shop_test.go",
		"gossiptest/broker_example_test.go", "gossiptest/database_example_test.go", "gossiptest/deployment_example_test.go",
	}
	for _, page := range []string{"docs/testing.md", "docs/simulator.md"} {
		for _, err := range doccheck.Shown(root, page, sources...) {
			t.Error(err)
		}
	}
}

// TestSharedStorePage checks that the snippets in docs/shared-store.md match its program and the test of its procedures.
func TestSharedStorePage(t *testing.T) {
	sources := []string{"examples/plugins/deployment/main.go", "examples/plugins/deployment_guide_test.go"}
	for _, err := range doccheck.Shown(root, "docs/shared-store.md", sources...) {
		t.Error(err)
	}
}

// TestGuide checks that the snippets in the pages on the topics match runnable examples.
func TestGuide(t *testing.T) {
	sources, err := doccheck.Files(root, "_test.go")
	if err != nil {
		t.Fatal(err)
	}
	sources = slices.DeleteFunc(sources, func(name string) bool { return !strings.HasPrefix(path.Base(name), "example_") })
	sources = append(sources, "examples/service/main.go", "examples/service/presence.go", "examples/service/blocklist.go",
		"examples/service/limits.go", "examples/service/flags.go", "examples/service/fresh.go", "examples/service/sessions.go")
	topics := []string{"docs/entries.md", "docs/durability.md", "docs/limits.md", "docs/lifecycle.md", "docs/failures.md", "docs/patterns.md",
		"docs/cluster.md", "docs/brokers.md", "docs/calls.md", "docs/events.md", "docs/presence.md", "docs/ratelimit.md",
		"docs/from-memberlist.md", "docs/from-others.md", "docs/operations.md", "docs/logs.md", "docs/recovery.md"}
	for _, page := range topics {
		for _, err := range doccheck.Shown(root, page, sources...) {
			t.Error(err)
		}
	}
}

// TestFindings verifies that each check reports the problems that it should, and no others.
func TestFindings(t *testing.T) {
	links := func(fsys fs.FS) []error { return doccheck.Links(fsys, pages(t, fsys)) }
	tests := func(fsys fs.FS) []error { return doccheck.Tests(fsys, pages(t, fsys)) }
	shown := func(fsys fs.FS) []error { return doccheck.Shown(fsys, "README.md", "main.go") }
	tree := func(page string) fs.FS {
		return fstest.MapFS{
			"README.md":        {Data: []byte(page)},
			"main.go":          {Data: []byte("package main\n\nfunc main() {\n\trun()\n}\n\nfunc f() {\n\tgo func() {\n\t\tnested()\n\t}()\n}\n")},
			"docs/page.md":     {Data: []byte("# What `it` is: a page\n\n```\n# no heading\n```\n")},
			"kit/kit.go":       {Data: []byte("package kit\n\nfunc TestThing(t *testing.T, x thing) {\n}\n")},
			"b/a/a_test.go":    {Data: []byte("package a\n\nfunc TestA(t *testing.T) {}\nfunc FuzzA(f *testing.F) {}\n")},
			"testdata/bad.md":  {Data: []byte("[gone](gone.md)")},
			".hidden/page.md":  {Data: []byte("[gone](gone.md)")},
			"a/testdata/x.md":  {Data: []byte("[gone](gone.md)")},
			"docs/sub/deep.md": {Data: []byte("[up](../page.md)")},
		}
	}
	cases := []struct {
		name  string
		check func(fs.FS) []error
		page  string
		want  []string // One substring for each expected error.
	}{
		{name: "good links", check: links, page: "[a](docs/page.md) [b](docs) [c](https://go.dev/x) [d](docs/page.md#what-it-is-a-page)"},
		{name: "dead link", check: links, page: "first\n[a](docs/gone.md)", want: []string{"README.md:2: link to docs/gone.md"}},
		{name: "two dead links", check: links, page: "[a](x.md) [b](y.md)", want: []string{"x.md", "y.md"}},
		{name: "dead fragment", check: links, page: "[a](docs/page.md#no-heading)", want: []string{"no such heading"}},
		{name: "own fragment", check: links, page: "# Here\n[a](#here) [b](#there)", want: []string{"#there"}},
		{name: "link out of the tree", check: links, page: "[a](../../etc/passwd)", want: []string{"../../etc/passwd"}},
		{name: "link in code", check: links, page: "```\nm[x](y)\n```"},
		{name: "tests", check: tests, page: "`a.TestA`, `b/a.FuzzA` and `kit.TestThing`; `TestInterval` and `a.Test(x)` name none"},
		{name: "no such test", check: tests, page: "\n\n`a.TestB` `c.TestA`", want: []string{"README.md:3: no test a.TestB", "no test c.TestA"}},
		{name: "code", check: shown, page: "```go\nfunc main() {\n\trun()\n}\n```\n```\nrun(1)\n```\n"},
		{name: "other code", check: shown, page: "```go\nfunc main() {\n\trun(1)\n}\n```\n", want: []string{"README.md:1: this code is not in main.go"}},
		{name: "half a line", check: shown, page: "```go\nun()\n```\n", want: []string{"README.md:1"}},
		{name: "body of a function", check: shown, page: "```go\nrun()\n```\n"},
		{name: "body of a closure", check: shown, page: "```go\nnested()\n```\n"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			got := c.check(tree(c.page))
			if len(got) != len(c.want) {
				t.Fatalf("%q has the problems %v, want %d", c.page, got, len(c.want))
			}
			for i, err := range got {
				if !strings.Contains(err.Error(), c.want[i]) {
					t.Errorf("%q: problem %d is %q, want one with %q", c.page, i, err, c.want[i])
				}
			}
		})
	}
}
