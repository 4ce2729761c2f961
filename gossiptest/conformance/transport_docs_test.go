package conformance_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
)

// TestNewIsAskedForAtMost15 checks the number of servers that the documentation tells a harness to start.
func TestNewIsAskedForAtMost15(t *testing.T) {
	if got := conformance.MostTransports(); got != 15 {
		t.Errorf("a case asks for %d transports, but TransportHarness.New says 15", got)
	}
}
