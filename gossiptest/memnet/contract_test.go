package memnet_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
)

// harness creates the endpoints of each case on a new network.
func harness(latency time.Duration) conformance.TransportHarness {
	const silent = "silent"
	return conformance.TransportHarness{
		New: func(t *testing.T, nodes int) []transport.Transport {
			n := memnet.New(nil, &memnet.Options{Latency: latency})
			transports := make([]transport.Transport, nodes+1)
			for i := range transports {
				name := ""
				if i == nodes {
					name = silent
				}
				tr := n.Listen(name)
				t.Cleanup(func() { tr.Close() })
				transports[i] = tr
			}
			n.Silence(transports[nodes].Addr())
			return transports[:nodes]
		},
		MaxFrame: 4 << 20,
		Links:    scaled(1000, 50),
		Silent:   transport.MakeAddr("mem", silent),
	}
}

func TestNetworkContract(t *testing.T) {
	shortrun.Skip(t, "TestNetworkContractWithLatency runs the same cases")
	h := harness(0)
	h.Soak = -1 // TestNetworkContractWithLatency covers the long cases in virtual time
	conformance.TestTransport(t, h)
}

// TestNetworkContractWithLatency runs each case in a bubble, where latency takes no real time and hangs are
// detected immediately.
func TestNetworkContractWithLatency(t *testing.T) {
	h := harness(time.Second)
	h.Timeout = 24 * time.Hour
	h.Flaky = func(t *testing.T, nodes int) (transports []transport.Transport, setFailing func(bool)) {
		n := memnet.New(nil, &memnet.Options{Latency: time.Second})
		var groups [][]transport.Addr
		for range nodes {
			tr := n.Listen("")
			t.Cleanup(func() { tr.Close() })
			transports = append(transports, tr)
			groups = append(groups, []transport.Addr{tr.Addr()})
		}
		return transports, func(isFailing bool) {
			if isFailing {
				n.Partition(groups...)
			} else {
				n.Heal()
			}
		}
	}
	for _, c := range conformance.TransportCases(h) {
		t.Run(c.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if err := c.Run(t, h); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
