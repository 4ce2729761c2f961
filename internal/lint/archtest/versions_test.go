package archtest_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestLowestVersions checks that each direct requirement in go.mod has a comment that justifies its version,
// because raising a version forces an upgrade on every importer. The comment must repeat the version, so the test
// fails when a tool upgrades a requirement and leaves the comment unchanged.
func TestLowestVersions(t *testing.T) {
	for _, dir := range []string{".", "gossip/metrics", "gossip/memberlist"} {
		path := filepath.Join("..", "..", "..", dir, "go.mod")
		mod, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		goVersion, direct := false, 0
		for line := range strings.Lines(string(mod)) {
			goVersion = goVersion || line == "go 1.25.0\n"
			requirement, comment, _ := strings.Cut(line, "//")
			fields := strings.Fields(strings.TrimPrefix(requirement, "require "))
			if len(fields) != 2 || !strings.HasPrefix(fields[1], "v") || strings.HasPrefix(comment, " indirect") ||
				fields[0] == "github.com/grapevine-go/grapevine" {
				continue
			}
			direct++
			if !slices.Contains(strings.Fields(comment), fields[1]+":") {
				t.Errorf("%s requires %s %s without a reason: go back to the lowest version that passes the tests, "+
					"or write \"// %[3]s: REASON\" after it", path, fields[0], fields[1])
			}
		}
		if !goVersion || direct == 0 {
			t.Errorf("%s: declares go 1.25.0: %t, direct requirements: %d; want true and at least 1", path, goVersion, direct)
		}
	}
}
