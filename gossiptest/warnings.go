package gossiptest

import (
	"fmt"
	"os"
	"testing"

	"github.com/grapevine-go/grapevine/internal/sim/nethook"
)

// reportWarning prints a warning about a test outside a simulation that has ended. A skipped test gets none, because its
// remaining steps have not run.
func reportWarning(t testing.TB, w nethook.Warning) {
	t.Helper()
	if !t.Skipped() && (t.Failed() || !w.OnlyOnFailure) {
		printWarning(t, w.Text)
	}
}

// printWarning prints text immediately. Without -v, it bypasses the log of a *testing.T, which is discarded if the test
// passes or hangs.
func printWarning(t testing.TB, text string) {
	t.Helper()
	if test, ok := t.(*testing.T); ok && !testing.Verbose() {
		fmt.Fprintf(os.Stderr, "%s: gossiptest: warning: %s\n", test.Name(), text)
		return
	}
	t.Logf("gossiptest: warning: %s", text)
}
