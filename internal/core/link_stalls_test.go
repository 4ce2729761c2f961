package core_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// stallingPeer plays member 7, which admits every link that node 1 dials and then sends nothing on it.
type stallingPeer struct {
	*testing.T
	w    *world
	last *peer // the latest link
}

// newStallingPeer returns the peer after it has let the given number of links time out, and has admitted another.
// pauses holds the times from each timeout to the next link, in nanoseconds.
func newStallingPeer(t *testing.T, stalls int) (s *stallingPeer, pauses []int64) {
	t.Helper()
	w := newWorld(1, nil)
	w.manualDials = true
	w.start(1)
	w.describe(1)
	s = &stallingPeer{T: t, w: w, last: w.admitted(t, 7, 1, wire.Chord)}
	o := core.Origin{Node: 7, Incarnation: s.last.inc}
	s.last.send(frame(info(o, 1, "node:7", descriptor(7), 1, hour), claim(o, 0, 1)))
	for range stalls {
		pauses = append(pauses, s.nextLink())
	}
	return s, pauses
}

// nextLink waits for the latest link to time out, and returns how long node 1 then takes to dial another.
func (s *stallingPeer) nextLink() int64 {
	for s.last.up() {
		s.w.run(100 * ms)
	}
	for begin := s.w.now; s.w.now < begin+60*second; s.w.run(100 * ms) {
		for _, d := range s.w.takeDials(1) {
			p := s.w.answer(s.T, 1, d, 7)
			f := p.recv()
			switch {
			case f == nil: // node 1 no longer needs the link
			case f.Hello.Reason == wire.Probe:
				p.hello(wire.Hello{ClusterID: "test", Reason: wire.Probe, Verdict: wire.Refused, Refusal: wire.Busy})
			default:
				p.hello(wire.Hello{ClusterID: "test", Reason: f.Hello.Reason, Verdict: wire.Admitted})
				s.last = p
			}
		}
		if s.last.up() {
			return s.w.now - begin
		}
	}
	s.Fatal("node 1 does not dial a link for a minute")
	return 0
}

// The first timeout causes no backoff. Further ones double it from 1 s to 16 s, with a jitter of 25%. The peer
// responds to liveness dials, so it must not be suspected.
func TestStalledLinksBackOff(t *testing.T) {
	s, pauses := newStallingPeer(t, 7)
	for i, want := range []int64{0, 1, 2, 4, 8, 16, 16} {
		if got := pauses[i]; got < want*second*3/4-100*ms || got > want*second*5/4+2*second {
			t.Errorf("after timeout %d, the next link takes %d ms, want about %d s", i+1, got/ms, want)
		}
	}
	if got := suspicions(s.w, 1, 7); len(got) > 0 {
		t.Errorf("suspicions %q, want none", got)
	}
}

func TestProgressResetsStallBackoff(t *testing.T) {
	s, _ := newStallingPeer(t, 6)
	s.w.idle(s.last, 7*second)
	for _, after := range []string{"a link that lasted", "one more timeout"} {
		if got := s.nextLink(); got > second {
			t.Errorf("after %s, the next link takes %d ms, want at most 1 s", after, got/ms)
		}
	}
}

// The backoff must not delay the suspicion of a peer that has failed, nor the next link once the peer is back.
func TestStallBackoffDoesNotHideFailure(t *testing.T) {
	s, _ := newStallingPeer(t, 6)
	for range 45 {
		s.w.run(100 * ms)
		for _, d := range s.w.takeDials(1) {
			s.w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
		}
	}
	if got := suspicions(s.w, 1, 7); len(got) != 1 {
		t.Errorf("suspicions %q, want one", got)
	}
	if got := s.nextLink(); got > 5*second {
		t.Errorf("once the peer is back, the next link takes %d ms, want at most 5 s", got/ms)
	}
}
