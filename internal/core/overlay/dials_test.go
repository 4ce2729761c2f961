package overlay_test

import (
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// backoff advances the time until the node would dial node 2, its only other member, and returns how long that took.
func (n *node) backoff() time.Duration {
	for began := n.now; n.now < began+2*time.Minute; n.skip(10 * ms) {
		n.DialAnother(false, nil)
		if dials := n.started(); dials != nil {
			n.End(dials[0])
			return n.now - began
		}
	}
	return overlay.Never
}

// These functions return what can go wrong between a node and node 2.

func failure(why wire.Reason) func(*node) { return func(n *node) { n.fail(n.dial(2, why)) } }

func refusal(why wire.Reason, refusal wire.Refusal) func(*node) {
	return func(n *node) { n.refuse(n.dial(2, why), peer(2), refusal) }
}

// closure is a link that lasts for the given time, and whose end is reported to the given method.
func closure(isDialed bool, age time.Duration, report func(*overlay.Overlay, *overlay.Peer)) func(*node) {
	return func(n *node) {
		p := n.link(2, wire.Chord, isDialed)
		n.skip(age)
		n.unlink(p)
		report(n.Overlay, p)
	}
}

// Rules O8 and O9.
func TestBackoff(t *testing.T) {
	cut, stalled := (*overlay.Overlay).Cut, (*overlay.Overlay).Stalled
	for _, tt := range []struct {
		name  string
		event func(*node)
		want  []float64 // the seconds after each repetition
	}{
		{name: "failed dial", event: failure(wire.Chord), want: []float64{1, 2, 4, 8, 8}},
		{name: "failed dial to heal a partition", event: failure(wire.Heal), want: []float64{1, 1, 1}},
		{name: "leaving peer", event: refusal(wire.Chord, wire.Leaving), want: []float64{0.5, 1, 2, 4, 8, 8}},
		{name: "dial to the node itself", event: refusal(wire.Join, wire.Self), want: []float64{0.5, 1, 2, 4, 8, 8}},
		{name: "probe of the node itself", event: refusal(wire.Probe, wire.Self), want: []float64{0, 0}},
		{name: "busy seed", event: refusal(wire.Join, wire.Busy), want: []float64{0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 8, 8}},
		{name: "rejection", event: refusal(wire.Join, wire.OtherCluster), want: []float64{8, 8}},
		{name: "duplicate ID", event: refusal(wire.Join, wire.DuplicateNode), want: []float64{0, 0}},
		{name: "violation at another address", event: func(n *node) { n.Block(addr(50), 2) }, want: []float64{8, 8}},
		{name: "short link", event: closure(true, time.Second-1, cut), want: []float64{1, 2, 4, 8, 8}},
		{name: "short incoming link", event: closure(false, 0, cut), want: []float64{0, 0}},
		{name: "link of one ping interval", event: closure(true, time.Second, cut), want: []float64{0, 0}},
		{name: "stalled link", event: closure(true, 0, stalled), want: []float64{0, 1, 2, 4, 8, 16, 16}},
		{name: "stalled incoming link", event: closure(false, 0, stalled), want: []float64{0, 1, 2}},
		{name: "seed at its limit on origins", want: []float64{0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 12.8, 25.6, 51.2, 60}, event: func(n *node) {
			d := n.dial(2, wire.Join)
			d.LacksOrigins = true
			n.refuse(d, peer(2), wire.Busy)
		}},
	} {
		n := newNode(2)
		for i, seconds := range tt.want {
			tt.event(n)
			if got, want := n.backoff(), time.Duration(seconds*float64(time.Second)); !isAbout(got, want) {
				t.Errorf("%s: backoff %d is %v, want about %v", tt.name, i+1, got, want)
			}
		}
	}
}

// Rules O8 and O9. The event happens three times, and once more after the news.
func TestEndOfBackoff(t *testing.T) {
	cut, stalled := (*overlay.Overlay).Cut, (*overlay.Overlay).Stalled
	restart := func(n *node) { n.SetMember(overlay.Member{Node: 2, Addr: addr(2), Incarnation: 2}) }
	refutation := func(n *node) {
		n.suspect(2)
		n.SetSuspected(2, true, false)
	}
	admission := func(n *node) { n.unlink(n.admit(n.dial(2, wire.Chord), 2)) }
	for _, tt := range []struct {
		name           string
		event, news    func(*node)
		want, wantNext time.Duration
	}{
		{name: "response after failures", event: failure(wire.Ring), news: refusal(wire.Chord, wire.Busy), wantNext: time.Second},
		{name: "restart after failures", event: failure(wire.Ring), news: restart, wantNext: time.Second},
		{name: "refutation after failures", event: failure(wire.Ring), news: refutation, wantNext: 8 * time.Second},
		{name: "link after refusals", event: refusal(wire.Join, wire.Busy), news: admission, wantNext: 100 * ms},
		{name: "refutation after short links", event: closure(true, 0, cut), news: refutation, want: 4 * time.Second, wantNext: 8 * time.Second},
		{name: "long link after short ones", event: closure(true, 0, cut), news: closure(true, time.Minute, cut), wantNext: time.Second},
		{name: "progress after stalls", event: closure(true, 0, stalled), news: closure(false, 0, (*overlay.Overlay).Progressed)},
		{name: "restart after stalls", event: closure(true, 0, stalled), news: restart},
		{name: "response after stalls", event: closure(true, 0, stalled), news: admission, want: 2 * time.Second, wantNext: 4 * time.Second},
	} {
		n := newNode(2)
		for range 3 {
			tt.event(n)
		}
		tt.news(n)
		got := n.backoff()
		tt.event(n)
		if next := n.backoff(); !isAbout(got, tt.want) || !isAbout(next, tt.wantNext) {
			t.Errorf("%s: the backoff is %v, and the next one %v; want about %v and %v", tt.name, got, next, tt.want, tt.wantNext)
		}
	}
}

// Rule O8. The failure of a dial says nothing about a member that has refuted a suspicion since the dial began.
func TestOutdatedFailureCausesNoBackoff(t *testing.T) {
	n := newNode(2)
	n.fail(n.dial(2, wire.Ring))
	n.suspect(2)
	d := n.dial(2, wire.Heal)
	n.skip(time.Second)
	n.SetSuspected(2, true, false)
	n.fail(d)
	if got := n.backoff(); got != 0 {
		t.Errorf("the backoff is %v, want none", got)
	}
}

// The core asks for these two kinds of backoff, because they also apply to its liveness dials.
func TestBackoffIsReportedByCause(t *testing.T) {
	for _, tt := range []struct {
		name                   string
		event                  func(*node)
		wantShort, wantStalled bool
	}{
		{name: "failures", event: failure(wire.Ring)},
		{name: "short links", event: closure(true, 0, (*overlay.Overlay).Cut), wantShort: true},
		{name: "stalls", event: closure(true, 0, (*overlay.Overlay).Stalled), wantStalled: true},
	} {
		n := newNode(2)
		tt.event(n)
		tt.event(n)
		if short, stalled := n.BackoffUntil(addr(2)) > int64(n.now), n.IsStalled(addr(2)); short != tt.wantShort || stalled != tt.wantStalled {
			t.Errorf("%s: BackoffUntil is ahead: %t, IsStalled = %t; want %t, %t", tt.name, short, stalled, tt.wantShort, tt.wantStalled)
		}
		n.skip(time.Minute)
		if n.IsStalled(addr(2)) || n.IsStalled(addr(3)) || n.BackoffUntil(addr(3)) != 0 {
			t.Errorf("%s: a backoff outlasts a minute, or applies to another address", tt.name)
		}
	}
}

// The memory for addresses is bounded in time and in number. Two dials to the address of node 50 have failed.
func TestAddressesAreForgotten(t *testing.T) {
	for _, tt := range []struct {
		name             string
		idle             time.Duration
		others           uint64 // the number of addresses that are dialed later
		isSeed, isMember bool
		want             bool // whether the failures are remembered
	}{
		{name: "used within the hour", idle: time.Hour - 1, want: true},
		{name: "unused for an hour", idle: time.Hour},
		{name: "seed", idle: time.Hour, isSeed: true, want: true},
		{name: "member", idle: time.Hour, isMember: true, want: true},
		{name: "oldest of 4096", others: 4095, want: true},
		{name: "oldest of 4097", others: 4096},
	} {
		n := newNode()
		if tt.isSeed {
			n.Resolved(addrs(50))
		}
		if tt.isMember {
			n.add(50)
		}
		n.refuse(n.dial(50, wire.Chord), peer(50), wire.Busy)
		for range 2 {
			n.skip(time.Minute)
			n.fail(n.dial(50, wire.Chord))
		}
		for i := range tt.others {
			n.PeerLeft(addr(100 + i))
		}
		n.skip(tt.idle)
		n.ForgetAddresses()
		n.Resolved(addrs(50))
		if got := n.AreSeedsUnreachable(); got != tt.want {
			t.Errorf("%s: the failures are remembered: %t, want %t", tt.name, got, tt.want)
		}
	}
}

// Of two dials that cross, the one from the lower ID wins. This node has the ID 5.
func TestCrossingDials(t *testing.T) {
	for _, tt := range []struct {
		name          string
		to, from, inc uint64
		why           wire.Reason
		age           time.Duration
		want          bool
	}{
		{name: "higher ID", to: 6, from: 6, inc: 1, why: wire.Ring, age: time.Second - 1, want: true},
		{name: "lower ID", to: 4, from: 4, inc: 1, why: wire.Ring},
		{name: "another node", to: 6, from: 7, inc: 1, why: wire.Ring},
		{name: "leaf node", why: wire.Join},
		{name: "probe", to: 6, from: 6, inc: 1, why: wire.Probe},
		{name: "later incarnation", to: 6, from: 6, inc: 2, why: wire.Ring},
		{name: "unanswered for a ping interval", to: 6, from: 6, inc: 1, why: wire.Ring, age: time.Second},
	} {
		n := newNode()
		n.SetSelf(5)
		n.dial(tt.to, tt.why)
		n.skip(tt.age)
		if got := n.IsCrossing(tt.from, tt.inc); got != tt.want {
			t.Errorf("%s: IsCrossing = %t, want %t", tt.name, got, tt.want)
		}
	}
}

// Rule O6.
func TestLeafDialsOnlyToJoinOrProbe(t *testing.T) {
	n := newNode(span(2, 6)...)
	n.SetSelf(0)
	n.Joined(n.link(2, wire.Join, true))
	if got := n.run(10 * time.Second); got != nil {
		t.Errorf("a leaf node that has joined starts %d dials, want none", len(got))
	}
	for why, want := range map[wire.Reason]wire.Reason{wire.Heal: wire.Join, wire.Probe: wire.Probe} {
		n.Dial(overlay.Dial{Addr: addr(50), Reason: why})
		if got := n.started()[0].Reason; got != want {
			t.Errorf("Dial for the reason %v has the reason %v, want %v", why, got, want)
		}
	}
}

// Rule O15. The driver decides what follows a dial on demand.
func TestDialOnDemand(t *testing.T) {
	n := newNodeWith(maxPeers(4))
	n.Block(addr(50), 0)
	n.DialNow(addr(50), wire.Probe)
	n.DialNow(addr(50), wire.Join)
	dials := n.started()
	if len(dials) != 2 || !dials[0].IsAnonymous() || dials[1].IsAnonymous() || n.dial(2, wire.Probe).IsAnonymous() {
		t.Fatalf("%d dials, want two in spite of the backoff, and only the probe on demand to be anonymous", len(dials))
	}
	n.refuse(dials[0], peer(50), wire.Busy)
	n.End(dials[1])
	n.Redirected(dials[1], []wire.Member{{NodeID: 51, Addr: addr(51)}})
	n.Stop()
	n.DialNow(addr(50), wire.Probe)
	if got := n.started(); got != nil {
		t.Errorf("the responses, and DialNow after Stop, start %d dials, want none", len(got))
	}
}

func TestPendingDials(t *testing.T) {
	n := newNode()
	first := n.dial(2, wire.Join)
	n.skip(time.Second)
	second := n.dial(3, wire.Join)
	if pending, recent := n.CountDials(first.At); pending != 2 || recent != 1 || n.Find(first.ID) != first || n.Find(second.ID) != second {
		t.Errorf("CountDials = %d, %d, want 2, 1, and Find to return both dials", pending, recent)
	}
	n.End(first)
	n.End(first)
	if n.Find(first.ID) != nil || n.Find(second.ID) != second {
		t.Error("End has not removed exactly its dial")
	}
}

func TestChoiceOfAnotherMember(t *testing.T) {
	for _, tt := range []struct {
		youngest  bool
		preferred map[uint64]bool
		want      uint64
	}{
		{youngest: true, preferred: map[uint64]bool{3: true}, want: 5},
		{preferred: map[uint64]bool{3: true, 6: true, 7: true, 8: true, 9: true}, want: 3},
	} {
		n := newNode()
		for _, id := range span(2, 9) {
			n.SetMember(overlay.Member{Node: id, Addr: addr(id), Incarnation: id})
		}
		n.suspect(6)
		n.link(7, wire.Chord, false)
		n.dial(8, wire.Chord)
		n.Block(addr(9), 9)
		for range 20 {
			n.DialAnother(tt.youngest, tt.preferred)
			dials := n.started()
			if got := dialed(dials, wire.Heal); !slices.Equal(got, []uint64{tt.want}) {
				t.Fatalf("DialAnother(%t, %v) dials %v, want %d", tt.youngest, tt.preferred, got, tt.want)
			}
			n.End(dials[0])
		}
	}
}

// L is half of the average time of a dial, but at least Graft. A member has one ping interval or four round trips to respond
// (rule F2).
func TestLatency(t *testing.T) {
	for _, tt := range []struct {
		dials              []time.Duration
		want, wantPatience time.Duration
	}{
		{want: 10 * ms, wantPatience: time.Second},
		{dials: []time.Duration{2 * ms}, want: 10 * ms, wantPatience: time.Second},
		{dials: []time.Duration{400 * ms}, want: 200 * ms, wantPatience: 1600 * ms},
		{dials: []time.Duration{100 * ms, 500 * ms}, want: 100 * ms, wantPatience: time.Second},
		{dials: []time.Duration{time.Minute}, want: time.Second, wantPatience: 8 * time.Second}, // the peer may have delayed its response
	} {
		n := newNode()
		for _, took := range tt.dials {
			d := n.dial(2, wire.Chord)
			n.skip(took)
			n.refuse(d, peer(2), wire.Busy)
		}
		if got, patience := time.Duration(n.Latency()), time.Duration(n.Patience()); got != tt.want || patience != tt.wantPatience {
			t.Errorf("after dials of %v, Latency = %v and Patience = %v, want %v and %v", tt.dials, got, patience, tt.want, tt.wantPatience)
		}
	}
}
