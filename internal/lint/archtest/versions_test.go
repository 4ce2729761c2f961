package archtest_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestLowestVersions: importers get at least the versions in go.mod, so a version that rises needs a reason. The reason
// stands behind the version, and names it: a tool that raises versions leaves it as it is.
func TestLowestVersions(t *testing.T) {
	for _, dir := range []string{".", "gossip/metrics"} {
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
					"or write \"// %[3]s: REASON\" behind it", path, fields[0], fields[1])
			}
		}
		if !goVersion || direct == 0 {
			t.Errorf("%s: go 1.25.0 is %t, and there are %d direct requirements, want true and some", path, goVersion, direct)
		}
	}
}
