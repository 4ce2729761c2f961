package doccheck_test

import (
	"io/fs"
	"regexp"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/lint/doccheck"
)

// TestTuningCitations checks that the rules, tests and scenarios that the tuning.go files cite exist.
func TestTuningCitations(t *testing.T) {
	exists := make(map[string]bool)
	each := func(suffix, pattern string, f func(file, name string)) {
		files, err := doccheck.Files(root, suffix)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasPrefix(suffix, ".ci/") || strings.HasPrefix(suffix, "docs/") {
			files = []string{suffix}
		}
		re := regexp.MustCompile(pattern)
		for _, file := range files {
			text, err := fs.ReadFile(root, file)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range re.FindAllSubmatch(text, -1) {
				f(file, string(m[1]))
			}
		}
	}
	declare := func(_, name string) { exists[name] = true }
	each("_test.go", `\nfunc ((?:Test|Benchmark)\w+)\(`, declare)
	each(".ci/figures.sh", `\n(\w+)\(\) \{`, declare)
	each("docs/protocol.md", `\*\*([A-Z]\d+)\. `, func(file, rule string) {
		if exists[rule] {
			t.Errorf("%s has two rules %s", file, rule)
		}
		exists[rule] = true
	})
	cited := 0
	each("tuning.go", `\b([A-Z]\d+|(?:Test|Benchmark)[A-Z]\w+|[a-z]+_\d+)\b`, func(file, name string) {
		cited++
		if !exists[name] {
			t.Errorf("%s cites %s, which does not exist", file, name)
		}
	})
	if cited == 0 {
		t.Error("no tuning.go file cites anything")
	}
}
