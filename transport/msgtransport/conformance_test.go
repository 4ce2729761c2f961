package msgtransport_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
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
		Links:    shortrun.Size(1000, 100),
	})
}

func BenchmarkTransport(b *testing.B) {
	bus := newBus(1, faults{})
	conformance.BenchmarkTransport(b, bus.listen(b, "from"), bus.listen(b, "to"))
}

// An adapter that waits for a distant broker fails the suite by being too slow. The failure must say why.
func TestSuiteNamesSlowPublish(t *testing.T) {
	if testing.Short() {
		t.Skip("the case takes ten seconds to time out")
	}
	t.Parallel()
	h := conformance.TransportHarness{Timeout: 10 * time.Second, New: func(t *testing.T, n int) (ts []transport.Transport) {
		broker := newBus(1, faults{}).with(hooks{publish: func(conn msgtransport.Conn, inbox string, message []byte) error {
			time.Sleep(200 * time.Millisecond)
			return conn.Publish(inbox, message)
		}})
		for i := range n {
			ts = append(ts, listen(t, fmt.Sprint("node-", i), broker, nil))
		}
		return ts
	}}
	cases := conformance.TransportCases(h)
	i := slices.IndexFunc(cases, func(c conformance.TransportCase) bool { return c.Name == "many-links" })
	wantText(t, "the failure", cases[i].Run(t, h), "reported: publishing to the broker is too slow")
}
