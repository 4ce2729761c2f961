package overlay_test

import (
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

const dialTimeout = 5 * time.Second

// An outage is a node that has lost its only link, and whose dials all fail.
type outage struct {
	*node
	failAfter time.Duration
	pending   []*overlay.Dial
}

// newOutage returns an outage that has lasted for 15 s. The node's seeds are 11 to 15, which have answered before, but are
// not members.
func newOutage(failAfter time.Duration, set func(*overlay.Config), members ...uint64) *outage {
	n := newNodeWith(set, members...)
	n.Resolved(addrs(span(11, 15)...))
	for _, id := range span(11, 15) {
		d := n.dial(id, wire.Probe)
		n.Answered(d, peer(id), true)
		n.End(d)
	}
	n.unlink(n.link(2, wire.Join, true))
	o := &outage{node: n, failAfter: failAfter}
	o.last(15 * time.Second)
	return o
}

// last lets the outage go on for d, and returns the dials that have begun.
func (o *outage) last(d time.Duration) (begun []*overlay.Dial) {
	for end := o.now + d; o.now < end; {
		dials := o.run(100 * ms)
		begun = append(begun, dials...)
		o.pending = slices.DeleteFunc(append(o.pending, dials...), func(d *overlay.Dial) bool {
			hasFailed := o.now-time.Duration(d.At) >= o.failAfter
			if hasFailed {
				o.fail(d)
			}
			return hasFailed
		})
	}
	return begun
}

// end gives the node a link, and reports whether that has ended a cutoff.
func (o *outage) end(id uint64) (wasSparing bool) {
	p := peer(id)
	p.Up = true
	o.Add(p)
	return o.Admitted()
}

func defaults(*overlay.Config) {}

func TestCutOffNodeHasTwoDialsPending(t *testing.T) {
	o := newOutage(dialTimeout, defaults, span(2, 9)...)
	o.last(dialTimeout) // the dials from before the cutoff end
	for range 300 {
		o.last(100 * ms)
		if joins := len(dialed(o.pending, wire.Join)); joins > 1 || len(o.pending)-joins > 1 {
			t.Fatalf("%d dials are pending, of which %d are joins; want at most one join and one other", len(o.pending), joins)
		}
	}
}

// The dials to silent seeds follow each other without a gap, so they must not be the only ones.
func TestCutOffNodeDialsSeedsAndMembers(t *testing.T) {
	o := newOutage(dialTimeout, defaults, span(2, 9)...)
	joins := dialedAddrs(o.last(200*time.Second), wire.Join)
	toSeeds := len(slices.DeleteFunc(slices.Clone(joins), func(a wire.Addr) bool { return slices.Contains(addrs(span(2, 9)...), a) }))
	if toSeeds < 10 || len(joins)-toSeeds < 10 {
		t.Errorf("%d of %d joins go to seeds, want at least 10 to seeds and 10 to members", toSeeds, len(joins))
	}
}

// Seeds are usually members too. If they are dead, they must not get a share of both halves.
func TestCutOffNodeGivesHalfOfItsJoinsToOtherMembers(t *testing.T) {
	o := newOutage(dialTimeout, defaults, slices.Concat(span(2, 4), span(11, 15))...)
	joins := dialedAddrs(o.last(50*time.Minute), wire.Join)
	toSeeds := len(slices.DeleteFunc(slices.Clone(joins), func(a wire.Addr) bool { return slices.Contains(addrs(span(2, 4)...), a) }))
	if share := 100 * toSeeds / len(joins); share < 45 || share > 62 {
		t.Errorf("%d%% of %d joins go to seeds, want about half", share, len(joins))
	}
}

func TestCutOffNodeWithoutMembersDialsSeeds(t *testing.T) {
	o := newOutage(dialTimeout, defaults)
	if got := len(dialed(o.last(100*time.Second), wire.Join)); got < 19 {
		t.Errorf("the node starts %d joins in 100 s, want one per dial timeout", got)
	}
}

// Seeds that have never answered are dialed in parallel (rule O10), and must not displace the members.
func TestCutOffNodeGetsThroughLongSeedList(t *testing.T) {
	o := newOutage(dialTimeout, defaults, span(2, 9)...)
	o.Resolved(addrs(span(100, 199)...))
	joins := dialedAddrs(o.last(100*time.Second), wire.Join)
	toSeeds := len(slices.DeleteFunc(slices.Clone(joins), func(a wire.Addr) bool { return slices.Contains(addrs(span(2, 9)...), a) }))
	if toMembers := len(joins) - toSeeds; toSeeds < 50 || toMembers < 10 || toMembers > 21 {
		t.Errorf("in 100 s, %d joins go to seeds and %d to members, want at least 50, and 10 to 21", toSeeds, toMembers)
	}
}

func TestOnlySlowDialsCutANodeOff(t *testing.T) {
	for failAfter, want := range map[time.Duration]bool{0: false, 500 * ms: false, dialTimeout: true} {
		if got := newOutage(failAfter, defaults, span(2, 9)...).end(3); got != want {
			t.Errorf("dials fail after %v: the node was cut off = %v, want %v", failAfter, got, want)
		}
	}
}

func TestNodeWithAPeerIsNotCutOff(t *testing.T) {
	o := newOutage(dialTimeout, defaults, span(2, 9)...)
	o.end(3)
	o.last(time.Minute)
	if o.end(4) {
		t.Error("timeouts have cut off a node that has a link")
	}
}

func TestLeafDoesNotEndACutoff(t *testing.T) {
	o := newOutage(dialTimeout, defaults, span(2, 9)...)
	o.linkLeaf()
	if !o.end(3) {
		t.Error("a link from a leaf node has ended the cutoff")
	}
}

func TestDialOnlyNodeIsNotCutOff(t *testing.T) {
	if newOutage(dialTimeout, func(c *overlay.Config) { c.DialOnly = true }, span(2, 9)...).end(3) {
		t.Error("a dial-only node was cut off")
	}
}

func TestLiveMembersShareTheDialsToSuspectedOnes(t *testing.T) {
	for live, want := range map[uint64]int{4: 3, 6: 2, 12: 1, 30: 1} {
		n := newNode(span(2, live+30)...)
		n.link(2, wire.Join, true)
		n.suspect(span(live+1, live+30)...)
		got := 0
		n.serve(20*time.Second, func(d *overlay.Dial) {
			if d.Reason == wire.Heal {
				got++
			} else {
				n.fail(d)
			}
		})
		if got != want {
			t.Errorf("one of %d live members has %d dials pending to suspected members, want %d", live, got, want)
		}
	}
}

func TestOneProbeAtATimeGoesToSeedsThatHaveAnswered(t *testing.T) {
	n := newNode(2)
	n.link(2, wire.Join, true)
	for _, id := range span(11, 15) {
		d := n.dial(id, wire.Probe)
		n.Answered(d, peer(2), true)
		n.End(d)
	}
	for _, id := range span(31, 35) { // led to nodes that have gone
		d := n.dial(id, wire.Probe)
		n.Answered(d, peer(id), true)
		n.End(d)
	}
	n.Resolved(addrs(slices.Concat(span(31, 35), span(11, 15), []uint64{2, 21, 22})...))
	probed := dialedAddrs(n.run(10*time.Second), wire.Probe)
	count := func(ids ...uint64) int {
		return len(slices.DeleteFunc(addrs(ids...), func(a wire.Addr) bool { return !slices.Contains(probed, a) }))
	}
	if count(span(11, 15)...) != 1 || count(span(31, 35)...) != 1 || count(21, 22) != 2 {
		t.Errorf("probes are pending to %v, want one of n11 to n15, one of n31 to n35, and n21 and n22", probed)
	}
}

// outageAfterChurn returns an outage of a node whose members 2 to 4 were alive until then, and 21 to 50 have failed long before.
func outageAfterChurn() *outage {
	n := newNode(slices.Concat(span(2, 4), span(21, 50))...)
	p := n.link(2, wire.Join, true)
	n.skip(time.Minute)
	n.suspect(span(21, 50)...)
	n.skip(time.Minute)
	n.unlink(p)
	o := &outage{node: n, failAfter: dialTimeout}
	o.last(15 * time.Second)
	return o
}

// Either the recent members or the others may be the only ones left, so neither kind may have to wait for the other.
func TestCutOffNodeDialsRecentAndEarlierMembers(t *testing.T) {
	joins := dialedAddrs(outageAfterChurn().last(200*time.Second), wire.Join)
	earlier := len(slices.DeleteFunc(slices.Clone(joins), func(a wire.Addr) bool { return slices.Contains(addrs(span(2, 4)...), a) }))
	if recent := len(joins) - earlier; recent < 20 || recent > 41 || earlier < 20 || earlier > 50 {
		t.Errorf("in 40 dial timeouts, %d joins go to recent members and %d to others, want 20 to 41, and 20 to 50", recent, earlier)
	}
}
