package conformance_test

import (
	"os"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/transport"
)

func TestGuideHasEveryTransportRule(t *testing.T) {
	guide, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range conformance.TransportCases(conformance.TransportHarness{MaxFrame: 1 << 16, Silent: transport.MakeAddr("pipe", "silent")}) {
		if !strings.Contains(string(guide), "\n//   - "+c.Name+": ") {
			t.Errorf("doc.go has no item for the case %s: %s", c.Name, c.Rule)
		}
	}
}

// TestNewIsAskedForAtMost15 checks the number of servers that the documentation tells a harness to start.
func TestNewIsAskedForAtMost15(t *testing.T) {
	if got := conformance.MostTransports(); got != 15 {
		t.Errorf("a case asks for %d transports, but TransportHarness.New and docs/plugins.md say 15", got)
	}
}
