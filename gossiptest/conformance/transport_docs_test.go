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
