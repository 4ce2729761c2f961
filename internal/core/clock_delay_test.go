package core_test

import (
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A delayedPeer is a scripted peer of node 1 with network delay and a clock that runs ahead of true time by the
// value of ahead.
type delayedPeer struct {
	*peer
	there, back int64 // one-way delays to and from the peer
	waits       int64 // how long the peer's frames then wait in the node's input queue
	ahead       int64
	asked       int // number of ping requests that the peer has answered
}

// sendPing delivers a ping to the node. If id is not 0, the ping is the response to the request with that ID.
func (p *delayedPeer) sendPing(id uint64) {
	p.t.Helper()
	c, wall := p.w.nodes[1].core, epoch+p.w.now+p.ahead-p.back-p.waits
	f, err := decode(wire.AppendPing(nil, wire.Ping{Wall: wall / 1e6, ID: id, Digest: c.Digest()}))
	if err != nil {
		p.t.Fatal(err)
	}
	p.w.do(1, core.Input{Kind: core.InFrame, Link: p.link(), Frame: f, Waited: p.waits})
}

// run makes p and others, which must have the same delays, each send the given number of pings and respond to the
// node's requests.
func (p *delayedPeer) run(pings int, others ...*delayedPeer) {
	p.t.Helper()
	all := append(others, p)
	for range pings {
		for _, p := range all {
			p.sendPing(0)
		}
		p.w.run(p.there + p.back + p.waits)
		for _, p := range all {
			for _, ping := range p.recvAll().pings {
				if ping.Ask {
					p.asked++
					p.sendPing(ping.ID)
				}
			}
		}
		p.w.run(second)
	}
}

// A ping carries the peer's wall time at the moment it was sent. The node must not mistake delay for a clock
// offset, wherever the delay occurs.
func TestNetworkDelayIsNotClockOffset(t *testing.T) {
	tests := []struct {
		name  string
		peer  delayedPeer
		want  int64 // expected clock correction
		asked int   // expected requests during ten pings; the node asks twice in case the first response was unusually slow
	}{
		{name: "fast link", peer: delayedPeer{there: ms, back: ms}},
		{name: "slow link", peer: delayedPeer{there: 400 * ms, back: 400 * ms}, asked: 2},
		{name: "slow on the way there", peer: delayedPeer{there: 800 * ms, back: ms}},
		{name: "slow on the way back", peer: delayedPeer{there: ms, back: 800 * ms}, asked: 2},
		{name: "busy node", peer: delayedPeer{there: ms, back: ms, waits: 1500 * ms}, asked: 2},
		{
			name: "slow link, clock wrong by less",
			peer: delayedPeer{there: 400 * ms, back: 400 * ms, ahead: -300 * ms}, asked: 2,
		},
		{
			name: "slow link, clock wrong by more",
			peer: delayedPeer{there: 400 * ms, back: 400 * ms, ahead: -2 * second}, want: -2400 * ms, asked: 2,
		},
		{
			name: "slow on the way there, wrong clock",
			peer: delayedPeer{there: 800 * ms, back: ms, ahead: -2 * second}, want: -2001 * ms, asked: 2,
		},
		{
			name: "slow on the way back, wrong clock",
			peer: delayedPeer{there: ms, back: 800 * ms, ahead: -2 * second}, want: -2800 * ms, asked: 2,
		},
		{
			name: "busy node, wrong clock",
			peer: delayedPeer{there: ms, back: ms, waits: 1500 * ms, ahead: -hour}, want: -hour - 1501*ms, asked: 2,
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			tt.peer.peer = p
			tt.peer.run(10)
			wantClock(t, w, tt.want)
			if tt.peer.asked != tt.asked {
				t.Errorf("the node asked %d times, want %d", tt.peer.asked, tt.asked)
			}
		})
	}
}

// A clock correction made over slow links must be removed once the clocks agree again.
func TestCorrectionEndsOverSlowLinks(t *testing.T) {
	for _, wrong := range []int64{-hour, -700 * ms, 700 * ms, hour} {
		w, p := nodeWithPeer(t, nil)
		a := delayedPeer{peer: p, there: 400 * ms, back: 400 * ms, ahead: wrong}
		b := a
		b.peer = w.admitted(t, 11, 1, wire.Ring)
		a.run(5, &b)
		wantClock(t, w, wrong-400*ms)
		a.ahead, b.ahead = 0, 0 // only the peers' clocks change, so the node sees no local jump
		a.run(5, &b)
		wantClock(t, w, 0)
	}
}

// The response to a Hello arrives over a slow link. The node knows the round-trip time from its dial, so it must
// find the offset without a further request.
func TestHelloResponseMeasuresClockOffset(t *testing.T) {
	for _, tt := range []struct{ ahead, want int64 }{{0, 0}, {-hour, -hour - 400*ms}} {
		w, p := joiningNode(t, 10, nil)
		w.run(800 * ms)
		p.drop()
		wall := (epoch + w.now + tt.ahead - 400*ms) / 1e6
		p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted, Wall: wall})
		w.run(second)
		wantClock(t, w, tt.want)
	}
}

// An occasional late ping must trigger neither a request for the time nor a correction.
func TestLatePingDoesNotCorrectClock(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	for i := range 30 {
		p.pingAt([]int64{0, -5 * ms, -300 * ms, -10 * ms, -400 * ms}[i%5], 0)
		for _, ping := range p.recvAll().pings {
			if ping.Ask {
				t.Errorf("after ping %d the node asks for the time", i)
			}
		}
		w.run(second)
	}
	wantClock(t, w, 0)
	if got := corrections(w, 1); len(got) != 0 {
		t.Errorf("corrected by %v", got)
	}
}

// The peer's first response is so slow that it does not show whether the node's clock is ahead. The node must ask
// again.
func TestSlowClockResponseIsRetried(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	far := delayedPeer{peer: p, there: 2 * second, ahead: -1500 * ms}
	far.run(1)
	wantClock(t, w, 0)
	far.there = 0
	far.run(8)
	wantClock(t, w, -1500*ms)
}

// A peer's clock is set back soon after the node has measured it. The node must notice within three pings.
func TestPeerClockSetBackIsDetected(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	far := delayedPeer{peer: p, back: 300 * ms}
	far.run(20)
	far.ahead = -hour
	far.run(3)
	wantClock(t, w, -hour-300*ms)
}

// A new peer whose clock has not been measured yet must not cancel an existing correction.
func TestNewPeerDoesNotEndCorrection(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	p.showClock(-hour)
	w.run(second)
	wantClock(t, w, -hour)
	w.admitted(t, 11, 1, wire.Ring).pingAt(-hour+100*ms, 0)
	w.run(second)
	wantClock(t, w, -hour)
}

// A wrong clock must be corrected one ping interval after the first evidence, provided that the peer has responded
// by then.
func TestClockIsCorrectedAfterPingInterval(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	p.pingAt(-hour, 0)
	w.run(900 * ms)
	p.answerClock(-hour)
	w.run(99 * ms)
	wantClock(t, w, 0)
	w.run(ms)
	wantClock(t, w, -hour)
}

// If the response to a request for the time is lost, the node must ask again after a delay.
func TestLostClockResponseIsRetried(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	var asked []int64
	for range 6 {
		p.pingAt(-hour, 0)
		for _, ping := range p.recvAll().pings {
			if ping.Ask {
				asked = append(asked, w.now/second)
			}
		}
		w.run(second)
	}
	if want := []int64{1, 4}; !slices.Equal(asked, want) {
		t.Errorf("the node asks after %d seconds, want %d", asked, want)
	}
}

// While the link is busy, the node must queue only one request for the time, however many suspicious pings arrive.
func TestClockRequestIsQueuedOnce(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	w.slowSends = true
	w.run(second) // the node's heartbeat keeps the link busy
	for range 5 {
		p.pingAt(-hour, 0)
	}
	asked := 0
	for range 10 {
		for _, ping := range p.recvAll().pings {
			if ping.Ask {
				asked++
			}
		}
		w.run(10 * ms) // wait for the link's rate limit
	}
	if asked != 1 {
		t.Errorf("the node asks %d times, want once", asked)
	}
}

// The process is suspended for an hour while it waits for a response. The stale response must not be used to
// estimate the peer's clock.
func TestResponseFromBeforeSuspensionIsIgnored(t *testing.T) {
	t.Run("ping", func(t *testing.T) {
		w, p := nodeWithPeer(t, nil)
		p.pingAt(-400*ms, 0)
		questions := p.recvAll().pings
		if len(questions) != 1 || !questions[0].Ask {
			t.Fatalf("to a late ping the node says %v, want a question", questions)
		}
		w.run(ms)
		w.nodes[1].skew = hour // the monotonic clock stood still during the suspension
		p.pingAt(0, questions[0].ID)
		w.run(2 * second)
		wantClock(t, w, hour)
	})
	t.Run("Hello", func(t *testing.T) {
		w, p := joiningNode(t, 10, nil)
		w.run(ms)
		w.nodes[1].skew = hour
		wall := (epoch + w.now) / 1e6
		p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted, Wall: wall})
		w.run(2 * second)
		wantClock(t, w, hour)
	})
}
