package gossiptest

import (
	"fmt"
	"os"
	"testing"

	"github.com/grapevine-go/grapevine/internal/sim/nethook"
)

// reportWarning reports a warning about a test outside a simulation that has ended. A skipped test gets none, because its
// remaining steps have not run. For the same reason, the warning is no further failure of a test that has already failed.
func reportWarning(t testing.TB, w nethook.Warning) {
	t.Helper()
	switch {
	case t.Skipped():
	case w.Fails && !t.Failed():
		t.Errorf("gossiptest: %s", w.Text)
	case t.Failed() || !w.OnlyOnFailure:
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
