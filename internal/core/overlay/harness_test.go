package overlay_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// The tests cite the rules of docs/internals/protocol.md, and use its default durations: L is 10 ms, and a ping interval is 1 s.

const ms = time.Millisecond

// node drives an overlay in place of the core. The test advances the time and decides the outcome of each dial.
type node struct {
	*overlay.Overlay
	now     time.Duration
	late    bool            // whether the node is running late
	spare   []*overlay.Peer // the eviction candidates from the last call to Due that had any
	queries int             // how often Due has asked for a query to the resolvers
}

func addr(of uint64) wire.Addr { return wire.Addr{Network: "tcp", Address: fmt.Sprint("n", of)} }

func addrs(of ...uint64) (all []wire.Addr) {
	for _, id := range of {
		all = append(all, addr(id))
	}
	return all
}

// span returns the IDs from first to last, inclusive.
func span(first, last uint64) (ids []uint64) {
	for id := first; id <= last; id++ {
		ids = append(ids, id)
	}
	return ids
}

// member returns a live member of the current release.
func member(id uint64) overlay.Member {
	return overlay.Member{Node: id, Addr: addr(id), Incarnation: 1}
}

// peer returns the peer of a link that is not established yet.
func peer(id uint64) *overlay.Peer { return &overlay.Peer{Node: id, Instance: id, Addr: addr(id)} }

// newNode returns node 1 of a stable cluster, with all other members already known.
func newNode(others ...uint64) *node { return newNodeWith(func(*overlay.Config) {}, others...) }

// newNodeWith is like newNode, but lets set change the configuration.
func newNodeWith(set func(*overlay.Config), others ...uint64) *node {
	cfg := overlay.Config{
		Addr: addr(1), MaxPeers: 8,
		Ping: int64(time.Second), Graft: int64(10 * ms), Resolve: int64(time.Second), Interval: int64(time.Second),
	}
	set(&cfg)
	n := &node{Overlay: overlay.New(cfg, 1, 1, rand.New(rand.NewPCG(1, 1)))}
	n.at(time.Second)
	n.add(others...)
	n.at(time.Minute)
	return n
}

func maxPeers(n int) func(*overlay.Config) { return func(c *overlay.Config) { c.MaxPeers = n } }

func (n *node) at(now time.Duration) {
	n.now = now
	n.SetTime(int64(now), n.late)
}

// skip advances the time without running any timer.
func (n *node) skip(d time.Duration) { n.at(n.now + d) }

// add adds live members.
func (n *node) add(ids ...uint64) { n.label("", ids...) }

// label adds or updates live members in the given zone.
func (n *node) label(zone string, ids ...uint64) {
	for _, id := range ids {
		m := member(id)
		m.Zone = zone
		n.SetMember(m)
	}
}

func (n *node) suspect(ids ...uint64) {
	for _, id := range ids {
		n.SetSuspected(id, true, true)
	}
}

// link adds an established link.
func (n *node) link(id uint64, why wire.Reason, isDialed bool) *overlay.Peer {
	p := peer(id)
	p.Up, p.IsDialed, p.Reason = true, isDialed, why
	p.UpAt, p.NodeAt = int64(n.now), int64(n.now)
	if isDialed {
		p.To = p.Addr
	}
	n.Add(p)
	n.Admitted()
	return p
}

// linkLeaf adds an established link from a leaf node.
func (n *node) linkLeaf() *overlay.Peer {
	p := &overlay.Peer{Up: true, IsLeaf: true, Reason: wire.Join, UpAt: int64(n.now), NodeAt: int64(n.now)}
	n.Add(p)
	n.Admitted()
	return p
}

// unlink reports that the link to p has failed.
func (n *node) unlink(p *overlay.Peer) {
	p.Up = false
	n.Drop(p)
	n.Lost(p, false)
}

// measure gives p the one-way latency, confirmed by three pings.
func (n *node) measure(p *overlay.Peer, latency time.Duration) *overlay.Peer {
	p.Measured(int64(2 * latency))
	p.Trips, p.Longest = 3, p.Latency
	n.Rescale()
	return p
}

// started returns the dials that the overlay has started since the last call. They remain pending.
func (n *node) started() []*overlay.Dial { return slices.Collect(n.NewDials) }

// dial starts a dial to the given node, whatever the overlay would do.
func (n *node) dial(id uint64, why wire.Reason) *overlay.Dial {
	n.DialRegardless(overlay.Dial{Addr: addr(id), Node: id, Incarnation: 1, Reason: why})
	dials := n.started()
	return dials[len(dials)-1]
}

// fail ends d without a response.
func (n *node) fail(d *overlay.Dial) {
	n.End(d)
	if !d.IsSweep {
		n.Failed(d)
	}
}

// refuse ends d with a refusal by p.
func (n *node) refuse(d *overlay.Dial, p *overlay.Peer, why wire.Refusal) {
	n.Answered(d, p, true)
	n.End(d)
	n.Heard(p.Node)
	n.Refused(d, p, why)
}

// admit ends d with a link to the given node.
func (n *node) admit(d *overlay.Dial, id uint64) *overlay.Peer {
	n.Answered(d, peer(id), false)
	n.End(d)
	n.Heard(id)
	p := n.link(id, d.Reason, true)
	p.To = d.Addr
	if d.Reason == wire.Join {
		n.Joined(p)
	}
	return p
}

// step advances the time to the next deadline, but not beyond end, and returns the dials that the overlay started.
func (n *node) step(end time.Duration) []*overlay.Dial {
	n.at(min(end, max(n.now+1, time.Duration(n.Next()))))
	resolve, spare := n.Due()
	if resolve {
		n.queries++
	}
	if len(spare) > 0 {
		n.spare = spare
	}
	return n.started()
}

// run advances the time, and returns the dials that the overlay started. They remain pending.
func (n *node) run(d time.Duration) []*overlay.Dial { return n.serve(d, func(*overlay.Dial) {}) }

// serve is like run, but passes each dial to respond as soon as it has started.
func (n *node) serve(d time.Duration, respond func(*overlay.Dial)) (dials []*overlay.Dial) {
	for end := n.now + d; n.now < end; {
		for _, d := range n.step(end) {
			dials = append(dials, d)
			respond(d)
		}
	}
	return dials
}

// nextDials is like run, but returns after the first step that starts any dials.
func (n *node) nextDials(limit time.Duration) (dials []*overlay.Dial) {
	for end := n.now + limit; n.now < end && dials == nil; {
		dials = n.step(end)
	}
	return dials
}

// dialed returns the IDs of the nodes that were dialed for the given reason.
func dialed(dials []*overlay.Dial, why wire.Reason) (ids []uint64) {
	for _, d := range dials {
		if d.Reason == why {
			ids = append(ids, d.Node)
		}
	}
	return ids
}

// dialedAddrs is like dialed, but returns the addresses.
func dialedAddrs(dials []*overlay.Dial, why wire.Reason) (all []wire.Addr) {
	for _, d := range dials {
		if d.Reason == why {
			all = append(all, d.Addr)
		}
	}
	return all
}

func idsOf(peers []*overlay.Peer) (ids []uint64) {
	for _, p := range peers {
		ids = append(ids, p.Node)
	}
	return ids
}

func sorted(ids []uint64) []uint64 { return slices.Sorted(slices.Values(ids)) }

// after returns the given nodes in the order in which they follow the node "from" on the ring. It leaves that node out.
func after(from uint64, nodes ...uint64) []uint64 {
	ring := slices.DeleteFunc(slices.Clone(nodes), func(id uint64) bool { return id == from })
	slices.SortFunc(ring, func(a, b uint64) int { return cmp.Compare(wire.Hash(a)-wire.Hash(from), wire.Hash(b)-wire.Hash(from)) })
	return ring
}

// successors returns the members that follow node 1 on the ring, in order.
func successors(members ...uint64) []uint64 { return after(1, members...) }

// isAbout reports whether got is within the jitter of a backoff, a quarter of want either way, plus the step of a poll.
func isAbout(got, want time.Duration) bool { return want*3/4 <= got && got <= want*5/4+30*ms }
