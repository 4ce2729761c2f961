package core_test

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// pingAt sends a ping whose wall time is ahead of true time by the given amount. If id is not 0, the ping is the
// response to the request with that ID. It carries the node's own digest, so that it does not trigger anti-entropy.
func (p *peer) pingAt(ahead int64, id uint64) {
	p.t.Helper()
	digest := p.w.nodes[p.to].core.Digest()
	p.send(wire.AppendPing(nil, wire.Ping{Wall: (epoch + p.w.now + ahead) / 1e6, ID: id, Digest: digest}))
}

// answerClock responds to the node's pending ping requests, with a clock that is ahead of true time by the given
// amount.
func (p *peer) answerClock(ahead int64) {
	p.t.Helper()
	for _, question := range p.recvAll().pings {
		if question.Ask {
			p.pingAt(ahead, question.ID)
		}
	}
}

// showClock sends a ping and responds to the node's requests, with a clock that is ahead of true time by the given
// amount.
func (p *peer) showClock(ahead int64) {
	p.t.Helper()
	p.pingAt(ahead, 0)
	p.answerClock(ahead)
}

// corrections lists the offsets by which node i has corrected its clock.
func corrections(w *world, i int) (all []int64) {
	for _, e := range w.nodes[i].events {
		if e.Kind == core.ClockCorrected {
			all = append(all, e.Offset)
		}
	}
	return all
}

// wantClock fails the test unless node 1's timestamps are ahead of true time by the given amount, within 5 ms.
func wantClock(t *testing.T, w *world, ahead int64) {
	t.Helper()
	key := fmt.Sprint("clock", w.now) // use a new key, because the timestamps of one key never decrease
	w.add(1, key, "v", 0)
	got := w.nodes[1].core.Record(key).Stamp().Wall - epoch - w.now
	if diff := got - ahead; diff < -5*ms || diff > 5*ms {
		t.Errorf("timestamps are %v ms ahead of true time, want %v", got/ms, ahead/ms)
	}
}

// If a node's clock is far from the lower median of its own and its peers' clocks, it must use the median for
// timestamps.
func TestClockIsCorrectedToMedian(t *testing.T) {
	tests := []struct {
		name  string
		own   int64   // offset of the node's clock from true time
		peers []int64 // offsets of the peers' clocks
		want  int64
	}{
		{name: "an hour ahead of the only peer", own: hour, peers: []int64{0}, want: 0},
		{name: "an hour behind the only peer: the peer corrects its clock", own: 0, peers: []int64{hour}, want: 0},
		{name: "an hour ahead", own: hour, peers: []int64{0, 10 * ms, -10 * ms}, want: 0},
		{name: "an hour behind", own: -hour, peers: []int64{0, 10 * ms, 0}, want: 0},
		{name: "in 1970", own: -epoch, peers: []int64{0, 10 * ms, 0}, want: 0},
		{name: "a peer is in 1970", own: 0, peers: []int64{0, -epoch, 0}, want: 0},
		{name: "a peer is wrong", own: 0, peers: []int64{0, hour, 0}, want: 0},
		{name: "most peers are wrong", own: 0, peers: []int64{hour, hour, hour}, want: hour},
		{name: "a small offset is ignored", own: 250 * ms, peers: []int64{0, 0, 0}, want: 250 * ms},
		{name: "a small offset is ignored, if one is far off", own: 0, peers: []int64{100 * ms, 100 * ms, hour}, want: 0},
		{name: "nothing is known of others", own: 0, peers: []int64{-2 * epoch, -3 * epoch}, want: 0},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(1, nil)
			w.start(1)
			w.nodes[1].skew = tt.own
			w.add(1, "early", "v", 0)
			var peers []*peer
			for i := range tt.peers {
				peers = append(peers, w.admitted(t, 10+uint64(i), 1, wire.Ring))
			}
			for range 3 {
				for i, p := range peers {
					p.showClock(tt.peers[i])
				}
				w.run(second)
			}
			wantClock(t, w, tt.want)
			o := core.Origin{Node: 20, Incarnation: 100}
			peers[0].send(frame(stampedInfo(o, 1, "ahead", wire.Stamp{Wall: epoch + w.now + tt.want + second})))
			if w.countEvents(1, core.ClockAhead) != 1 {
				t.Error("no ClockAhead event for an entry timestamped a second ahead of the corrected clock")
			}
			var events []int64
			if tt.want != tt.own {
				events = append(events, tt.want-tt.own)
			}
			if got := corrections(w, 1); len(got) != len(events) || len(got) > 0 && max(got[0]-events[0], events[0]-got[0]) > 20*ms {
				t.Errorf("events report corrections by %v, want %v", got, events)
			}
		})
	}
}

func TestFirstPeerAloneDoesNotCorrectClock(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	first := w.admitted(t, 10, 1, wire.Join)
	first.showClock(-hour)
	w.run(500 * ms)
	for id := range uint64(2) {
		w.admitted(t, 11+id, 1, wire.Ring).showClock(0)
	}
	w.run(second)
	wantClock(t, w, 0)
	if got := corrections(w, 1); len(got) != 0 {
		t.Errorf("the clock was corrected by %v meanwhile", got)
	}
}

// A wall time from a peer that overflows int64 nanoseconds must be ignored.
func TestUnrepresentableTimeIsIgnored(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	p.send(wire.AppendPing(nil, wire.Ping{Wall: math.MaxInt64}))
	w.run(2 * second)
	wantClock(t, w, 0)
}

// A node must keep its clock correction after losing all peers, and drop it once its wall clock is fixed.
func TestCorrectionOutlivesPeers(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	p, q := w.admitted(t, 10, 1, wire.Ring), w.admitted(t, 11, 1, wire.Ring)
	p.showClock(0)
	q.showClock(0)
	w.run(second)
	w.nodes[1].skew = hour
	w.run(second)
	q.showClock(0)
	w.run(second)
	wantClock(t, w, 0)
	q.showClock(0)
	w.run(ms)
	p.close()
	q.close()
	w.run(2 * second)
	wantClock(t, w, 0)
	w.nodes[1].skew = 0
	p = w.admitted(t, 10, 1, wire.Ring)
	p.showClock(-100 * ms)
	w.run(2 * second)
	wantClock(t, w, 0)
	if got := len(corrections(w, 1)); got != 2 {
		t.Errorf("%d corrections, want 2: when the clock is set wrong, and when it is right again", got)
	}
}

// The wall clock jumps, because it was set or the process was suspended. The node must discard the measured offsets
// and ask its peers again. Until a peer responds, it trusts its own clock.
func TestClockJumpDiscardsOffsets(t *testing.T) {
	for _, tt := range []struct {
		name       string
		passed     int64 // true time that passes while the process is suspended
		wrong, set int64 // error of the node's clock before and after the jump
		answered   bool
		want       int64 // expected error of its timestamps
	}{
		{name: "suspended, nobody answers", passed: hour},
		{name: "suspended, answered", passed: hour, answered: true},
		{name: "suspended and wrong, nobody answers", passed: hour, wrong: 2 * hour, set: 2 * hour, want: 2 * hour},
		{name: "suspended and wrong, answered", passed: hour, wrong: 2 * hour, set: 2 * hour, answered: true},
		{name: "set wrong, nobody answers", set: hour, want: hour},
		{name: "set wrong, answered", set: hour, answered: true},
		{name: "set right, nobody answers", wrong: hour},
		{name: "set right, answered", wrong: hour, answered: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(1, nil)
			w.nodes[1].skew = tt.wrong
			w.start(1)
			p := w.admitted(t, 10, 1, wire.Ring)
			for range 3 {
				p.showClock(0)
				w.run(second)
			}
			wantClock(t, w, 0)
			p.drop()
			w.nodes[1].skew = tt.passed + tt.set
			w.add(1, "afterwards", "v", 0)
			s := p.recvAll()
			if len(s.pings) != 1 || !s.pings[0].Ask {
				t.Fatalf("after the jump the peer gets %v, want a ping request", s)
			}
			if tt.answered {
				p.pingAt(tt.passed, s.pings[0].ID)
			}
			w.run(second)
			wantClock(t, w, tt.passed+tt.want)
			p.close()
			w.run(5 * second)
			wantClock(t, w, tt.passed+tt.want)
		})
	}
}

// A clock that was an hour behind, and was being corrected, is fixed. Timestamps must never run ahead as a result.
func TestFixingSlowClockDoesNotOvershoot(t *testing.T) {
	w := newWorld(1, nil)
	w.nodes[1].skew = -hour
	w.start(1)
	p, q := w.admitted(t, 10, 1, wire.Ring), w.admitted(t, 11, 1, wire.Ring)
	p.showClock(0)
	q.showClock(0)
	w.run(2 * second)
	wantClock(t, w, 0)
	w.nodes[1].skew = 0
	for range 4 {
		wantClock(t, w, 0)
		p.showClock(0)
		q.showClock(0)
		w.run(500 * ms)
	}
	if got, want := corrections(w, 1), []int64{hour, 0}; !slices.Equal(got, want) {
		t.Errorf("corrections by %v, want %v", got, want)
	}
}

// The correction must not flap when the offset is close to the threshold.
func TestClockCorrectionHasHysteresis(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	for _, tt := range []struct {
		shown, clock int64
		corrections  int
	}{
		{-240 * ms, 0, 0},
		{-260 * ms, -260 * ms, 1},
		{-240 * ms, -260 * ms, 1},
		{-130 * ms, -260 * ms, 1},
		{-260 * ms, -260 * ms, 1},
		{-120 * ms, 0, 2},
		{-240 * ms, 0, 2},
		{-hour, -hour, 3},
		{-240 * ms, -240 * ms, 4},
	} {
		for range 5 {
			p.showClock(tt.shown)
			w.run(second)
		}
		wantClock(t, w, tt.clock)
		if got := len(corrections(w, 1)); got != tt.corrections {
			t.Errorf("with a peer behind by %d ms, corrected %d times, want %d", -tt.shown/ms, got, tt.corrections)
		}
	}
}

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
func TestNewPeerDoesNotCancelCorrection(t *testing.T) {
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
			t.Fatalf("after a late ping, the node sends %v, want a ping request", questions)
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
