package core

import (
	"cmp"
	"slices"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// dialOnlyMembers lists the members that accept no links, and detects their failure.
//
// A dial-only member cannot be probed. Instead it names its hubs in its descriptor, and rewrites the descriptor when
// they change (see hubList). A hub that is named there but has no link to the member suspects it. If none of the
// named hubs is alive, the member may have failed together with them, and the first possible hub after it on the ring
// suspects it. In both cases the member first gets time to reconnect or to name other hubs.
type dialOnlyMembers struct {
	*env
	suspicions *suspicions
	all        []dialOnlyMember // sorted by node ID; never includes this node
	lost       int              // number of elements of all that are suspected
	startedAt  int64            // monotonic time at which this node started
	at         int64            // monotonic time of the next check, or 0
}

type dialOnlyMember struct {
	node      uint64
	hubs      []hub // as named in the current descriptor
	isLost    bool  // the current descriptor is suspected
	suspectAt int64 // monotonic time at which this node will suspect the member, or 0 if it has no reason to
}

// hub is one incarnation of a node to which a dial-only node has a link.
type hub struct{ node, inc uint64 }

// MaxHubsSize is the maximum number of bytes that a dial-only node adds to its descriptor to name its hubs.
const MaxHubsSize = maxNamedHubs * 25

// maxNamedHubs is the maximum number of hubs in a descriptor. A node has an extra link while it moves to another hub.
const maxNamedHubs = overlay.Hubs + 1

// dialOnlyMemberOf returns the member with the descriptor d.
func dialOnlyMemberOf(d *gossippb.NodeDescriptor, isLost bool) dialOnlyMember {
	m := dialOnlyMember{node: d.NodeId, isLost: isLost}
	for _, h := range d.Hubs[:min(len(d.Hubs), maxNamedHubs)] {
		m.hubs = append(m.hubs, hub{h.GetNodeId(), h.GetIncarnation()})
	}
	return m
}

func (s *dialOnlyMembers) find(node uint64) (int, bool) {
	byNode := func(m dialOnlyMember, node uint64) int { return cmp.Compare(m.node, node) }
	return slices.BinarySearchFunc(s.all, node, byNode)
}

// set adds m, or replaces the member with the same ID.
func (s *dialOnlyMembers) set(m dialOnlyMember) {
	i, ok := s.find(m.node)
	if !ok {
		s.all = slices.Insert(s.all, i, dialOnlyMember{})
	}
	s.setLost(&s.all[i], m.isLost)
	s.all[i] = m
}

// remove removes the member with the given ID, if there is one.
func (s *dialOnlyMembers) remove(node uint64) {
	if i, ok := s.find(node); ok {
		s.setLost(&s.all[i], false)
		s.all = slices.Delete(s.all, i, i+1)
	}
}

func (s *dialOnlyMembers) setLost(m *dialOnlyMember, isLost bool) {
	switch {
	case isLost && !m.isLost:
		s.lost++
	case !isLost && m.isLost:
		s.lost--
	}
	m.isLost = isLost
}

// clusterSize returns the number of members that are not suspected, including dial-only members and this node.
func (e *env) clusterSize() int { return e.overlay.Size() + len(e.dialOnly.all) - e.dialOnly.lost }

// changed takes note of rec if it adds or removes a suspicion.
func (s *dialOnlyMembers) changed(rec *Record) {
	if len(s.all) == 0 {
		return
	}
	node, _, ok := syskeys.ParseSuspicion(rec.Key())
	if !ok {
		return
	}
	if i, ok := s.find(node); ok {
		about := s.suspicions.descriptorRecord(node)
		s.setLost(&s.all[i], about != nil && s.suspicions.suspected(about))
	}
	s.checkSoon()
}

// checkSoon must be called when a member has changed or a link has closed. A check visits every dial-only member, so
// a short delay lets one check cover many changes.
func (s *dialOnlyMembers) checkSoon() {
	if len(s.all) > 0 && !s.cfg.DialOnly {
		s.at = min(s.next(), s.now.Mono+s.cfg.Timers.Ping/8+1)
	}
}

// isMissing reports whether this node is responsible for m, and has no evidence that m is alive.
func (s *dialOnlyMembers) isMissing(m *dialOnlyMember) bool {
	if m.isLost || s.overlay.Linked(m.node) != nil {
		return false
	}
	if slices.Contains(m.hubs, hub{s.node, s.inc}) {
		return true
	}
	isAlive := func(h hub) bool {
		x, ok := s.overlay.Member(h.node)
		return ok && !x.IsLost && x.Incarnation <= h.inc // a hub that has restarted knows nothing of its former peers
	}
	return !slices.ContainsFunc(m.hubs, isAlive) && s.overlay.IsFirstHubAfter(m.node)
}

// due yields the suspicions to publish.
func (s *dialOnlyMembers) due(yield func(OwnInfo) bool) {
	if s.now.Mono < s.next() {
		return
	}
	s.at = 0
	for i := 0; i < len(s.all) && s.suspicions.trees.self != nil && !s.state.hasLeft(); i++ {
		m := &s.all[i]
		if !s.isMissing(m) {
			m.suspectAt = 0
			continue
		}
		if m.suspectAt == 0 {
			m.suspectAt = s.suspicions.probeTime() + s.overlay.Patience()
			if !slices.Contains(m.hubs, hub{s.node, s.inc}) {
				// If all hubs were down until this node started, the member may still be backing off from them.
				m.suspectAt = max(m.suspectAt, s.startedAt+overlay.MaxRejoinTime+s.cfg.Timers.Resolve)
			}
		}
		if at := s.overdueAt(m.suspectAt); s.now.Mono < at {
			s.at = min(s.next(), at)
			continue
		}
		// Check again later, in case the suspicion cannot be written.
		m.suspectAt, s.at = 0, min(s.next(), s.now.Mono+s.cfg.Timers.Ping)
		if rec := s.suspicions.descriptorRecord(m.node); rec != nil {
			if k := s.suspicions.suspect(rec); k.Key != "" && !yield(k) {
				return
			}
		}
	}
}

// next returns the monotonic time at which dialOnlyMembers.due must run next.
func (s *dialOnlyMembers) next() int64 { return cmp.Or(s.at, never) }

// DialOnlySlots returns how many links from dial-only nodes the driver should be prepared to accept, in addition to
// all other links. It is 0 in a cluster without such nodes.
func (c *Core) DialOnlySlots() int {
	return max(min(len(c.dialOnly.all), c.cfg.MaxDialOnlyPeers), c.overlay.DialOnlyPeers())
}

// hubList is the list of hubs that a dial-only node has named in its descriptor. It belongs to ownInfos.
type hubList []hub

// linkedHubs returns the hubs to which this dial-only node has links, oldest first.
func (e *env) linkedHubs() (hubs hubList) {
	for _, l := range e.links.all {
		if l.Up && l.Node != 0 {
			hubs = append(hubs, hub{l.Node, l.hs.inc})
		}
	}
	return hubs
}

// checkHubs schedules a rewrite of the descriptor if it names a hub that has been lost, or too few hubs. The delay
// lets one write cover the loss of a link and its replacement. It is shorter than the time after which the former hub
// would suspect this node.
func (w *ownInfos) checkHubs() {
	linked := w.linkedHubs()
	isLost := func(h hub) bool { return !slices.Contains(linked, h) }
	if len(linked) > 0 && (len(w.hubs) < min(len(linked), overlay.Hubs) || slices.ContainsFunc(w.hubs, isLost)) {
		w.descriptor.at = min(w.descriptor.at, w.now.Mono+min(w.cfg.Timers.Ping, 1e9)/4)
	}
}

// withHubs returns the descriptor k with the node's current hubs added, if the node is dial-only. Any other node uses
// the same field for the seeds that it names.
func (w *ownInfos) withHubs(k OwnInfo) OwnInfo {
	if w.cfg.DialOnly {
		w.hubs = w.linkedHubs()
		w.hubs = w.hubs[:min(len(w.hubs), maxNamedHubs)]
	}
	var d gossippb.NodeDescriptor
	for _, id := range w.seeds {
		d.Hubs = append(d.Hubs, &gossippb.Hub{NodeId: id})
	}
	for _, h := range w.hubs {
		d.Hubs = append(d.Hubs, &gossippb.Hub{NodeId: h.node, Incarnation: h.inc})
	}
	b, _ := d.MarshalVT() // cannot fail, because the message has only integers
	k.Value += string(b)  // concatenating two protobuf messages merges them
	return k
}
