package conformance_test

import (
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/transport"
)

// TestStallIsDetectedBeforeTimeout runs a case that hangs outside a bubble, with the default time limit.
func TestStallIsDetectedBeforeTimeout(t *testing.T) {
	if testing.Short() {
		t.Skip("waits 3 s in real time")
	}
	t.Parallel()
	h := baseHarness(func(n *baseNet, b *baseTransport) transport.Transport {
		return brokenTransport{baseTransport: b, accept: func() (transport.Link, error) {
			<-n.over
			return nil, transport.ErrClosed
		}}
	})
	err := conformance.TransportCases(h)[0].Run(t, h)
	if err == nil || !strings.Contains(err.Error(), "frames: hangs: no goroutine is making progress") {
		t.Errorf("the case returns %v, want a report that no goroutine is making progress", err)
	}
}
