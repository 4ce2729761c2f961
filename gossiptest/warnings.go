package gossiptest

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"testing"

	"github.com/grapevine-go/grapevine/internal/sim/nethook"
)

// strictHint ends a warning that GOSSIPTEST_STRICT would have turned into a failure.
const strictHint = ". GOSSIPTEST_STRICT=1 makes this a failure"

// reportWarning prints a warning about a test outside a simulation. Under GOSSIPTEST_STRICT, it fails the test instead,
// unless the warning is advisory.
func reportWarning(t testing.TB, w nethook.Warning) {
	t.Helper()
	text := os.Getenv("GOSSIPTEST_STRICT")
	strict, err := strconv.ParseUint(cmp.Or(text, "0"), 10, 64)
	switch {
	case w.IsAdvisory:
		printWarning(t, w.Text)
	case err != nil: // Run rejects such a value too
		t.Errorf("gossiptest: %s. GOSSIPTEST_STRICT: %q, want a number", w.Text, text)
	case strict != 0:
		t.Errorf("gossiptest: %s", w.Text)
	default:
		printWarning(t, w.Text+strictHint)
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
