package core_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A slow peer keeps asking while the link to it is blocked, and a slow node finds many requests waiting. Neither is a
// violation of the protocol. The queue must stay bounded, and the latest request must get its response.
func TestRequestsThatPileUpDoNotCloseLink(t *testing.T) {
	const requests = 100
	for name, request := range map[string]func(n uint64) wire.Ping{
		"digests": func(n uint64) wire.Ping { return wire.Ping{Ask: true, ID: n} },
		"acknowledgments": func(n uint64) wire.Ping {
			return wire.Ping{Ask: true, Holds: wire.Mark{NodeID: 10, Incarnation: n, Seq: 1}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			w.slowSends = true
			for n := range uint64(requests) {
				p.send(wire.AppendPing(nil, request(n+1)))
				w.run(100 * ms)
				if !p.admitted() {
					t.Fatalf("the link is closed after %d requests: %+v", n+1, w.nodes[1].closes)
				}
			}
			if _, n := w.nodes[1].core.Queued(p.link()); n > 16 {
				t.Errorf("%d pings are queued, want at most 16", n)
			}
			var last uint64
			for range 20 {
				for _, ping := range p.recvAll().pings {
					last = max(last, ping.ID, ping.Holds.Incarnation)
				}
				w.run(10 * ms)
			}
			if last != requests {
				t.Errorf("the last response is to request %d, want %d", last, requests)
			}
		})
	}
}

// A peer drops responses once 16 of them wait, so a node that catches up must not keep asking while the
// response is queued behind data.
func TestCatchingUpDoesNotRepeatPendingRequests(t *testing.T) {
	for name, isCaughtUp := range map[string]bool{"catching up": false, "waiting to be ready": true} {
		t.Run(name, func(t *testing.T) {
			w, p := joiningNode(t, 10, func(cfg *core.Config) { cfg.Resolvers = 1 })
			p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
			w.command(1, core.Command{Op: core.OpCatchUp})
			if isCaughtUp {
				p.send(wire.AppendPing(nil, wire.Ping{Digest: w.nodes[1].core.Digest(), HopsToReady: 1}))
			}
			requests := 0
			for range 200 {
				p.send(nil) // keeps the link up, but is no response
				w.run(100 * ms)
				for _, ping := range p.recvAll().pings {
					if ping.Ask {
						requests++
					}
				}
			}
			if c := w.nodes[1].core; c.CaughtUp() != isCaughtUp || c.Ready() || requests < 2 || requests >= 16 {
				t.Errorf("%d requests in 20 s, want 2 to 15; caught up: %t, ready: %t", requests, c.CaughtUp(), c.Ready())
			}
		})
	}
}

// The measurement of a far link becomes outdated between two heartbeats. That sets no timer, so the link's cached deadline is
// then later than the one that it would compute, and the next heartbeat must renew the measurement.
func TestFarLinkIsMeasuredAgainWithoutTimer(t *testing.T) {
	w, near := nodeWithPeer(t, nil)
	far := w.admitted(t, 11, 1, wire.Chord)
	near.send(wire.AppendPing(nil, wire.Ping{Ask: true, ID: 1, Measure: true}))

	// respond answers the node's requests to p, and returns the number of measurements among them.
	respond := func(p *peer) (measurements int) {
		response := wire.Ping{Digest: w.nodes[1].core.Digest(), Same: true}
		for _, ping := range p.recvAll().pings {
			response.ID = ping.ID
			p.send(wire.AppendPing(nil, response))
			if ping.Measure {
				measurements++
			}
		}
		p.send(nil) // keeps the link up, and makes the node step
		return measurements
	}
	w.run(ms) // the responses of the near peer take a millisecond, and those of the far one 250
	measurements := 0
	for tick := range 20_000 { // 100 s
		w.run(5 * ms)
		respond(near)
		if tick == 2100 {
			w.add(1, "k", "v", 0) // shifts the heartbeats against the last measurement
		}
		if tick%100 == 50 && respond(far) > 0 && tick > 2000 {
			measurements++
		}
	}
	if measurements != 3 {
		t.Errorf("%d measurements after the first 10 s, want one every 30 s", measurements)
	}
	w.wantValid(t)
}

// A new request would void the pending one. A peer whose responses take longer than a ping interval would then never be measured,
// and the requests would add to the queue that delays them.
func TestMeasurementWaitsForItsResponse(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	p.send(wire.AppendPing(nil, wire.Ping{Ask: true, ID: 1, Measure: true}))
	requests := 0
	for i := range 20 {
		w.run(second)
		p.send(wire.AppendPing(nil, wire.Ping{Digest: w.nodes[1].core.Digest()})) // keeps the link up
		for _, ping := range p.recvAll().pings {
			if ping.Measure {
				requests++
			}
		}
		if i == 10 && requests != 1 {
			t.Errorf("%d requests within 11 s without a response, want 1", requests)
		}
	}
	if requests != 2 {
		t.Errorf("%d requests within 20 s, want 2, because a request counts as lost after 12 s", requests)
	}
}
