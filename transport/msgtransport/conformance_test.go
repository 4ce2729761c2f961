package msgtransport_test

import (
	"fmt"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

func TestConformance(t *testing.T) {
	listenAll := func(t *testing.T, b *bus, n int) (ts []transport.Transport) {
		for i := range n {
			ts = append(ts, b.listen(t, fmt.Sprint("node-", i)))
		}
		return ts
	}
	conformance.TestTransport(t, conformance.TransportHarness{
		New: func(t *testing.T, n int) []transport.Transport { return listenAll(t, newBus(1, faults{}), n) },
		Flaky: func(t *testing.T, n int) ([]transport.Transport, func(bool)) {
			b := newBus(1, faults{})
			return listenAll(t, b, n), b.setDown
		},
		MaxFrame: streamtransport.DefaultMaxFrame,
		Silent:   addr("silent"),
	})
}

func BenchmarkTransport(b *testing.B) {
	bus := newBus(1, faults{})
	conformance.BenchmarkTransport(b, bus.listen(b, "from"), bus.listen(b, "to"))
}
