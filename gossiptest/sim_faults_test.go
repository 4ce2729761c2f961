package gossiptest

import (
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// The faults in these tests begin after two seconds, and last two seconds.
const (
	faultAt  = 2 * time.Second
	faultFor = 2 * time.Second
	faultEnd = faultAt + faultFor
)

// networkFaults lists the faults that affect links. Each is applied to n0.
var networkFaults = []struct {
	fault.Fault
	seen func(out, in, other flow) bool // checks the flows during the fault: n0 to n1, n1 to n0, and n1 to n2
}{
	{
		Kind: fault.Partition, Nodes: []int{0},
		seen: func(out, in, other flow) bool { return out.sent > 0 && out.got == 0 && in.got == 0 && other.clean() },
	},
	{
		Kind: fault.OneWay, Nodes: []int{0}, To: []int{1},
		seen: func(out, in, other flow) bool { return out.sent > 0 && out.got == 0 && in.clean() && other.clean() },
	},
	{
		Kind: fault.Flap, Nodes: []int{0}, Every: 500 * time.Millisecond,
		seen: func(out, in, other flow) bool { // a round trip takes twice half a second
			return out.got > 50 && out.got < 100 && in.got > 50 && in.got < 100 && out.down >= 2 && other.clean()
		},
	},
	{
		Kind: fault.Slow, Nodes: []int{0}, Amount: 5,
		seen: func(out, in, other flow) bool {
			five := 5 * streamLatency
			return slices.Min(out.delays) == five && slices.Max(out.delays) == five && slices.Min(in.delays) == five && other.clean()
		},
	},
	{
		Kind: fault.Loss, Amount: 0.5,
		seen: func(out, in, other flow) bool {
			return out.resent() && in.resent() && other.resent() && out.none < 4
		},
	},
	{
		Kind: fault.Burst, Amount: 0.2,
		seen: func(out, in, other flow) bool {
			return out.resent() && in.resent() && other.resent() && out.whole >= 4 && out.none >= 4 && out.whole == in.whole
		},
	},
	{
		Kind: fault.Bandwidth, Nodes: []int{0}, Amount: 5000,
		seen: func(out, in, other flow) bool { // a frame of 100 bytes takes 20 ms to leave, and delays frames to other hosts
			return out.took == 40*time.Millisecond && out.sent > 45 && out.sent < 55 && in.clean() && other.clean()
		},
	},
	{
		Kind: fault.HostRate, Nodes: []int{0}, Amount: 40_000,
		seen: func(out, in, other flow) bool { // two links share the line, so a frame of 100 bytes takes 5 ms
			return out.delayedBy(5*time.Millisecond) && in.delayedBy(5*time.Millisecond) && other.clean()
		},
	},
	{
		Kind: fault.LinkRate, Nodes: []int{0}, To: []int{1}, Amount: 40_000,
		seen: func(out, in, other flow) bool {
			return out.delayedBy(2500*time.Microsecond) && in.delayedBy(2500*time.Microsecond) && other.clean()
		},
	},
	{
		Kind: fault.MTU, Nodes: []int{0}, Amount: 99,
		seen: func(out, in, other flow) bool { // nothing is lost, but nothing arrives until the fault ends
			stalled := func(t flow) bool { return t.got == t.sent && t.first > faultEnd && t.behind+t.twice+t.down == 0 }
			return stalled(out) && stalled(in) && other.clean()
		},
	},
	{
		Kind: fault.Firewall, Nodes: []int{0},
		seen: func(out, in, other flow) bool { // open links stay up; TestFirewallBlocksDials covers new ones
			return out.clean() && in.clean() && other.clean()
		},
	},
	{
		Kind: fault.Pause, Nodes: []int{0},
		seen: func(out, in, other flow) bool { // timers and incoming frames wait until the pause ends
			return out.took >= faultFor-2*streamTick && in.got == in.sent && in.first == faultEnd && in.last < faultEnd+streamLatency && other.clean()
		},
	},
	{
		Kind: fault.Overload, Nodes: []int{0}, Amount: 0.002,
		seen: func(out, in, other flow) bool { // nothing is lost, but everything is slower
			late := func(t flow) bool { return t.got == t.sent && t.late == t.sent && t.behind+t.twice+t.down == 0 }
			return late(out) && late(in) && out.took >= 2*time.Millisecond && other.clean()
		},
	},
	{
		Kind: fault.Datagrams, Amount: 0.5,
		seen: func(out, in, other flow) bool {
			half := func(t flow) bool { return t.got > t.sent/4 && t.got < t.sent*3/4 && t.behind+t.late+t.down == 0 }
			return half(out) && half(in) && half(other)
		},
	},
	{
		Kind: fault.Duplicate, Amount: 0.5,
		seen: func(out, in, other flow) bool {
			half := func(t flow) bool {
				return t.twice > t.sent/4 && t.twice < t.sent*3/4 && t.got == t.sent && t.down == 0
			}
			return half(out) && half(in) && half(other)
		},
	},
	{
		Kind: fault.Reorder, Amount: 0.5,
		seen: func(out, in, other flow) bool {
			some := func(t flow) bool { return t.behind > 10 && t.got == t.sent && t.twice+t.down == 0 }
			return some(out) && some(in) && some(other)
		},
	},
}

// delayedBy reports whether all frames arrived in order, and the slowest took d longer than the latency.
func (t flow) delayedBy(d time.Duration) bool {
	return t.got == t.sent && t.behind+t.twice+t.down == 0 && (slices.Max(t.delays)-streamLatency).Round(time.Microsecond) == d
}

// resent reports whether all frames arrived in order, but some late, as on a stream with losses.
func (t flow) resent() bool {
	return t.got == t.sent && t.late > t.sent/4 && t.behind+t.twice+t.down == 0 && slices.Max(t.delays) >= 5*streamLatency
}

// TestFaultsOfTheNetwork checks that applications see the effects of network faults while they
// last, and no longer.
func TestFaultsOfTheNetwork(t *testing.T) {
	if testing.Short() {
		t.Skip("streams frames through every kind of network fault")
	}
	for _, tt := range networkFaults {
		t.Run(tt.Kind.String(), func(t *testing.T) {
			attempts(t, 3, func(s *Sim) {
				s.Network(NetworkModel{Latency: streamLatency, Jitter: -1})
				log := newStreams()
				NewCluster(s, 3, func(h *Host) *streamer { return &streamer{h: h, size: 100, log: log} })
				f := tt.Fault
				f.At, f.For = faultAt, faultFor
				s.Faults(f)
				s.RunFor(8 * time.Second)
				ways := []way{{0, 1}, {1, 0}, {1, 2}}
				var while []flow
				for _, w := range ways {
					if before := log.over(w, time.Second, faultAt-2*streamLatency); !before.clean() {
						s.Errorf("%v, before: %v", w, before)
					}
					if after := log.over(w, faultEnd+time.Second, 7*time.Second); !after.clean() {
						s.Errorf("%v, after: %v", w, after)
					}
					while = append(while, log.over(w, faultAt+1, faultEnd-2*streamLatency))
				}
				if !tt.seen(while[0], while[1], while[2]) {
					s.Errorf("while it lasts: out %v\nin %v\nother %v", while[0], while[1], while[2])
				}
			})
		})
	}
}

// TestNodesOnBusyHosts checks that overloaded gossip nodes still propagate entries, that they do not suspect each
// other for being slow, and that such runs are reproducible.
func TestNodesOnBusyHosts(t *testing.T) {
	RunSeeds(t, scaled(defaultRuns, 2), func(s *Sim) {
		c := NewCluster(s, 5, func(h *Host) *gossip.Gossip {
			g, err := gossip.New(h.Config())
			if err != nil {
				s.Fatal(err)
			}
			return g
		})
		s.Faults(fault.Fault{
			Kind: fault.Overload, At: time.Second, For: 10 * time.Second, Nodes: []int{0, 1, 2, 3, 4}, Amount: 0.02,
		})
		s.At(5*time.Second, func() {
			if err := c.App(0).AddInfo("while", []byte("busy"), 0); err != nil {
				s.Error(err)
			}
		})
		s.RunFor(10 * time.Second)
		for i := range 5 {
			if _, err := c.App(i).GetInfo("while"); err != nil {
				s.Errorf("n%d: %v", i, err)
			}
		}
		s.RunFor(5 * time.Second)
		for key := range c.App(0).Infos("suspect") {
			s.Errorf("%s", key)
		}
	})
}

// TestFirewallBlocksDials checks that nodes behind firewalls cannot reach each other until the fault ends.
func TestFirewallBlocksDials(t *testing.T) {
	attempts(t, 1, func(s *Sim) {
		c := NewCluster(s, 3, newMember)
		s.Faults(fault.Fault{Kind: fault.Firewall, For: 5 * time.Second, Nodes: []int{0, 1, 2}})
		s.RunFor(4 * time.Second)
		if err := c.App(0).AddInfo("k", []byte("v"), 0); err != nil {
			s.Fatal(err)
		}
		s.RunFor(time.Second)
		if _, err := c.App(1).GetInfo("k"); err == nil {
			s.Error("n1 has an entry of n0 although no host accepts connections")
		}
		s.RunFor(20 * time.Second)
		if _, err := c.App(1).GetInfo("k"); err != nil {
			s.Errorf("20s after the fault: %v", err)
		}
	})
}
