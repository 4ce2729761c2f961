package conformance_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
)

// memnetHarness creates the endpoints of each case on a new network.
func memnetHarness() conformance.TransportHarness {
	const silent = "silent"
	return conformance.TransportHarness{
		New: func(t *testing.T, nodes int) []transport.Transport {
			n := memnet.New(nil, nil)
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

// wrapAll returns h with all transports wrapped.
func wrapAll(h conformance.TransportHarness, prepare func(*gossiptest.Weather)) conformance.TransportHarness {
	make := h.New
	h.New = func(t *testing.T, n int) []transport.Transport {
		w := gossiptest.NewWeather(nil)
		ts := make(t, n)
		for i := range ts {
			ts[i] = gossiptest.Wrap(ts[i], w)
			t.Cleanup(func() { ts[i].Close() })
		}
		prepare(w)
		return ts
	}
	return h
}

func passAll(*gossiptest.Packet) gossiptest.Verdict { return gossiptest.Verdict{} }

func TestWrapKeepsTheContract(t *testing.T) {
	shortrun.Skip(t, "runs the whole suite five times")
	delayed := memnetHarness()
	delayed.MaxFrame = 0 // Wrap detects an oversized delayed frame only after Send has returned
	for _, c := range []struct {
		name    string
		harness conformance.TransportHarness
		prepare func(w *gossiptest.Weather)
	}{
		{name: "calm", harness: memnetHarness(), prepare: func(*gossiptest.Weather) {}},
		{name: "another transport", harness: baseHarness(nil), prepare: func(*gossiptest.Weather) {}},
		{name: "a rule", harness: delayed, prepare: func(w *gossiptest.Weather) { w.Rule(passAll) }},
		{name: "latency", harness: delayed, prepare: func(w *gossiptest.Weather) { w.Network(gossiptest.NetworkModel{}) }},
		{name: "loss", harness: delayed, prepare: func(w *gossiptest.Weather) {
			w.Network(gossiptest.NetworkModel{Loss: 0.3, Jitter: 0.9})
			w.Begin(fault.Fault{Kind: fault.Bandwidth, Nodes: []int{0}, Amount: 1 << 30})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := wrapAll(c.harness, c.prepare)
			h.Timeout = 24 * time.Hour
			if c.name != "loss" {
				h.Soak = -1 // the long cases run under the harshest conditions only
			}
			for _, tc := range conformance.TransportCases(h) {
				t.Run(tc.Name, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						if err := tc.Run(t, h); err != nil {
							t.Error(err)
						}
					})
				})
			}
		})
	}
	t.Run("real time", func(t *testing.T) {
		h := wrapAll(memnetHarness(), func(*gossiptest.Weather) {})
		h.Soak = -1 // covered above
		conformance.TestTransport(t, h)
	})
}
