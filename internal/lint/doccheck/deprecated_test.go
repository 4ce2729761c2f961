package doccheck_test

import (
	"io/fs"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/lint/doccheck"
)

// deprecated matches a use of a deprecated name. Some methods of gossip.Key have common names, such as Set, so they
// are recognized by their receiver or by the node among their arguments.
var deprecated = regexp.MustCompile(`\b(SetWithTTL|SetAt|WatchFamily|AddInfoAt|DeleteInfo|DeleteInfoAt|RegisterInfoCallback|` +
	`Tally|MaxTTL|KeyNetworkUptime|InfosOutdated|sim\.Sim)\b|` +
	`\bgossiptest\.((Test|Benchmark)(Transport|Store|Resolver|Clock)|(Transport|Store|Resolver|Clock)(Harness|Cases?))\b|` +
	`(\bKey|\.For\([^()]*\))\.(Set|Delete|Value|All|Watch)\b|` +
	`\.((Set|Delete|Value|All)\(|Watch\(ctx, )(g|node|\w+\.Gossip)[,)]`)

// TestNoDeprecatedNames checks the places that staticcheck does not: the README, the tutorial, the guide, and example
// functions, which staticcheck allows to use the deprecated names of their own package.
func TestNoDeprecatedNames(t *testing.T) {
	files, err := doccheck.Files(root, "")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		isPage := file == "README.md" || file == "docs/tutorial.md" || path.Dir(file) == "docs/guide" ||
			strings.HasPrefix(file, "examples/") && path.Ext(file) == ".md"
		if isExample, _ := path.Match("example_*.go", path.Base(file)); !isPage && !isExample {
			continue
		}
		text, err := fs.ReadFile(root, file)
		if err != nil {
			t.Fatal(err)
		}
		for i, line := range strings.Split(string(text), "\n") {
			if use := deprecated.FindString(line); use != "" {
				t.Errorf("%s:%d: %q uses a deprecated name", file, i+1, use)
			}
		}
	}
}
