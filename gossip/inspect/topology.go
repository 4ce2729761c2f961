package inspect

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// A topology is the graph of nodes and links that the diagram shows.
type topology struct {
	dots  []dot
	at    map[gossip.NodeID]int // each node's index in dots
	links map[pair]string       // the CSS class of each link
	parts [][]int               // for each partition, the indexes of its nodes in dots
}

// A pair identifies the link between two nodes. The lower ID is always in a.
type pair struct{ a, b gossip.NodeID }

func pairOf(a, b gossip.NodeID) pair { return pair{min(a, b), max(a, b)} }

// CSS classes for the lines that represent links.
const (
	solid = "link"       // a link that both ends have admitted
	loose = "link loose" // a link that is opening or closing, or a peer that only polls
	far   = "link far"   // an indirect path of several links, through unknown nodes

	crossing = " crossing" // suffix for a link between two zones
)

const maxDots = 500

// connect builds the topology from the members and links in s. If nodes is not nil, it adds the links of all those
// nodes. Otherwise it guesses the links between other nodes from the peer that delivered each member's descriptor;
// see addTree.
func connect(s *state, nodes []*gossip.Gossip) *topology {
	n := &topology{at: map[gossip.NodeID]int{}, links: map[pair]string{}}
	n.add(s.Node.ID, s.Node.Name, alive)
	n.dots[0].Self = true
	for _, m := range s.Members.List {
		if n.add(m.ID, m.Name, m.State) && m.Self {
			n.dots[0].State = m.State
		}
	}
	for _, k := range s.Links {
		if k.ID == 0 || !n.add(k.ID, k.Name, alive) {
			continue
		}
		n.links[pairOf(s.Node.ID, k.ID)] = solid
		if !k.Admitted || k.Caller {
			n.links[pairOf(s.Node.ID, k.ID)] = loose
		}
	}
	if nodes != nil {
		n.addNodes(nodes)
	} else {
		n.addTree(s.Members.List)
	}
	for _, m := range s.Members.all {
		if i, ok := n.at[m.ID]; ok {
			n.dots[i].Zone, n.dots[i].Role = m.Zone, m.Role()
		}
	}
	slices.SortFunc(n.dots, func(a, b dot) int { // in each zone, shorter names first, so "web-2" precedes "web-10"
		return cmp.Or(cmp.Compare(a.Zone, b.Zone), cmp.Compare(len(a.Name), len(b.Name)), cmp.Compare(a.Name, b.Name),
			cmp.Compare(a.ID, b.ID))
	})
	for i, d := range n.dots {
		n.at[d.ID] = i
	}
	n.split()
	return n
}

// findPartitions returns the number of partitions that the diagram shows, and the labels of the running nodes outside this
// node's partition. It returns 0 unless nodes has all live members, because a link that the diagram does not know could
// otherwise connect its parts.
func findPartitions(s *state, nodes []*gossip.Gossip) (count int, cutOff []string) {
	isHere := map[gossip.NodeID]bool{}
	for _, g := range nodes {
		isHere[g.GetNodeID()] = true
	}
	isElsewhere := func(m member) bool { return m.State == alive && !isHere[m.ID] }
	if len(nodes) == 0 || len(nodes) > maxDots || slices.ContainsFunc(s.Members.all, isElsewhere) {
		return 0, nil
	}
	n := connect(s, nodes)
	others := slices.Concat(n.parts[1:]...)
	slices.SortFunc(others, func(a, b int) int { return cmp.Compare(n.dots[a].ID, n.dots[b].ID) })
	for _, i := range others {
		if d := n.dots[i]; d.needsLinks {
			cutOff = append(cutOff, label(d.ID, d.Name))
		}
	}
	return len(n.parts), cutOff
}

// add adds a node unless it is already present. It returns false if the node does not fit because the topology has
// maxDots nodes.
func (n *topology) add(id gossip.NodeID, name, state string) bool {
	if _, ok := n.at[id]; ok {
		return true
	}
	if len(n.dots) == maxDots {
		return false
	}
	n.at[id] = len(n.dots)
	n.dots = append(n.dots, dot{ID: id, Name: name, State: state})
	return true
}

// addTree adds a line for each live member that has no link to this node. The line leads to the peer that delivered
// the member's descriptor, because some path must connect the two.
func (n *topology) addTree(members []member) {
	for _, m := range members {
		if m.Via == 0 || m.State != alive || m.Link != nil || !n.add(m.Via, "", alive) {
			continue
		}
		n.links[pairOf(m.ID, m.Via)] = solid
		if m.Hops > 2 {
			n.links[pairOf(m.ID, m.Via)] = far
		}
	}
}

// addNodes adds the given in-process nodes and their links, including nodes that are not on the member list. A
// member keeps the state that the member table shows, so a node across a partition is drawn as failed even though
// it is running.
func (n *topology) addNodes(nodes []*gossip.Gossip) {
	running := map[gossip.NodeID][]gossip.LinkStatus{}
	ended := map[gossip.NodeID]bool{}
	for _, g := range nodes {
		id := g.GetNodeID()
		if hasStopped(g) {
			ended[id] = true
		} else if id != 0 && n.add(id, g.NodeName(id), suspect) {
			status := g.Status()
			running[id] = status.Links
			n.dots[n.at[id]].needsLinks = status.Incarnation != 0 && !hasLeft(g, status) &&
				g.Clock().Now().Sub(status.Started) >= joinTime
		}
	}
	for id, links := range running {
		for _, k := range links {
			peer := k.Peer.NodeID
			if _, ok := n.at[peer]; !ok || peer == 0 || !k.Admitted || k.Caller {
				continue
			}
			back, here := running[peer]
			mutual := slices.ContainsFunc(back, func(k gossip.LinkStatus) bool { return k.Peer.NodeID == id && k.Admitted })
			if mutual || !here && !ended[peer] {
				n.links[pairOf(id, peer)] = solid
			} else {
				n.links[pairOf(id, peer)] = loose
			}
		}
	}
}

// joinTime is how long a node that has just started may be without a link before it counts as a partition.
const joinTime = 2 * time.Second

// hasLeft reports whether g, whose current status is given, has left the cluster. A node that has an ID and has started
// must have left if its own descriptor is missing, because only Leave deletes the descriptor.
func hasLeft(g *gossip.Gossip, status gossip.Status) bool {
	_, err := g.GetInfo(gossip.MakeNodeIDKey(status.NodeID))
	return err != nil && status.NodeID != 0 && status.Incarnation != 0
}

// hasStopped reports whether g.Run has returned.
func hasStopped(g *gossip.Gossip) bool {
	select {
	case <-g.Done():
		return true
	default:
		return false
	}
}

// crosses reports whether p is a direct link between two nodes that are known to be in different zones.
func (n *topology) crosses(p pair) bool {
	a, b := n.dots[n.at[p.a]].Zone, n.dots[n.at[p.b]].Zone
	return n.links[p] != far && a != "" && b != "" && a != b
}

func (n *topology) sortedLinks() []pair {
	return slices.SortedFunc(maps.Keys(n.links), func(k, l pair) int {
		return cmp.Or(cmp.Compare(k.a, l.a), cmp.Compare(k.b, l.b))
	})
}

// split groups the nodes into partitions, which are the connected components of the topology. The first partition
// is this node's. A node without any link is a partition of its own if it is known to be running. Otherwise it goes in the
// first partition, so that a node does not move in the diagram when it fails.
func (n *topology) split() {
	group := make([]int, len(n.dots)) // union-find forest: each dot's parent
	for i := range group {
		group[i] = i
	}
	first := func(i int) int {
		for group[i] != i {
			i = group[i]
		}
		return i
	}
	isActive := make([]bool, len(n.dots)) // whether each node has a link or needs one
	for i, d := range n.dots {
		isActive[i] = d.needsLinks
	}
	for p, class := range n.links {
		if class != loose {
			a, b := n.at[p.a], n.at[p.b]
			isActive[a], isActive[b] = true, true
			a, b = first(a), first(b)
			group[max(a, b)] = min(a, b)
		}
	}
	home := slices.Index(isActive, true)
	if self := slices.IndexFunc(n.dots, func(d dot) bool { return d.Self }); isActive[self] || home < 0 {
		home = self
	}
	home = first(home)
	n.parts = [][]int{nil}
	part := map[int]int{home: 0}
	for i := range n.dots {
		to := first(i)
		if !isActive[i] {
			to = home
		}
		if _, ok := part[to]; !ok {
			part[to] = len(n.parts)
			n.parts = append(n.parts, nil)
		}
		n.parts[part[to]] = append(n.parts[part[to]], i)
	}
}

// Title returns the tooltip for d: the node's name, state, zone and role.
func (d dot) Title() string {
	title := fmt.Sprintf("%s: %s", label(d.ID, d.Name), stateLabel(d.State))
	if d.Self && d.State != stopped {
		title = label(d.ID, d.Name) + ": this node"
	}
	if d.Zone != "" {
		title += ", zone " + d.Zone
	}
	if d.Role != "" {
		title += ", " + d.Role
	}
	return title
}

// A route describes how one version of an entry propagated through the cluster.
type route struct {
	Have    int           // number of nodes in Options.Nodes that have this version
	Of      int           // number of running nodes in Options.Nodes, or 0 if Nodes is not set
	Hops    int           // greatest number of links traversed to reach a node
	Last    time.Duration // time from the write until the last node received it, or 0 if unknown
	version uint64        // differs for each write, so that the browser restarts the animation
	steps   []step
	without map[gossip.NodeID]bool // nodes that do not have this version
}

// Summary says which nodes have the entry, and how long it took to reach them.
func (w *route) Summary() string {
	var text string
	switch {
	case w.Of == 0 && w.Hops > 0:
		return "it arrived in " + plural(w.Hops, "hop", "hops")
	case w.Of == 0:
		return "it was written on this node"
	case w.Have == 0:
		return "no running node has it"
	case w.Of == 1:
		text = "the only running node has it"
	case w.Have == 1:
		text = fmt.Sprintf("1 of %s nodes has it", count(w.Of))
	case w.Of == 2:
		text = "both nodes have it"
	case w.Have == w.Of:
		text = fmt.Sprintf("all %s nodes have it", count(w.Of))
	default:
		text = fmt.Sprintf("%s of %s nodes have it", count(w.Have), count(w.Of))
	}
	if w.Hops == 0 {
		return text
	}
	if w.Last > 0 {
		text += ", within " + span(w.Last)
	}
	return text + ", in at most " + plural(w.Hops, "hop", "hops")
}

// A step is one link of a route. If indirect is true, the step stands for several links through unknown nodes.
type step struct {
	from, to gossip.NodeID // from is 0 if it is unknown
	hops     int           // number of links between the entry's writer and the node at the end of this step
	indirect bool
}

// lastStep returns the step by which the entry e reached the node with the given ID. A node forgets which peer has
// delivered an entry once their link closes, but that of a first hop can only be the writer, unless a node has restored the entry.
func lastStep(e gossip.Explanation, id gossip.NodeID) step {
	if e.Info.Hops == 1 && e.Seq != 0 {
		return step{e.Info.NodeID, id, 1, false}
	}
	return step{e.Peer.NodeID, id, e.Info.Hops, false}
}

// route traces the links over which the entry under key reached each of the given nodes. It considers only the
// version of the entry that this node has. If nodes is nil, it returns only the part of the route that this node
// knows. It returns nil if there is no such entry, or if the entry is a local write that is still queued.
func (h *handler) route(key string, self gossip.NodeID, nodes []*gossip.Gossip) *route {
	e, err := h.g.Explain(key)
	if key == "" || err != nil || e.Pending {
		return nil
	}
	w := &route{version: e.Seq ^ e.Incarnation<<32 ^ uint64(e.Info.NodeID)<<20, Hops: e.Info.Hops}
	if nodes == nil {
		if w.Hops > 1 && e.Peer.NodeID != 0 && e.Seq != 0 { // a restored entry's route does not begin at its writer
			w.steps = append(w.steps, step{e.Info.NodeID, e.Peer.NodeID, w.Hops - 1, w.Hops > 2})
		}
		if w.Hops > 0 {
			w.steps = append(w.steps, lastStep(e, self))
		}
		return w
	}
	w.without = map[gossip.NodeID]bool{}
	written, last := e.Info.Stamp, time.Time{}
	for _, g := range nodes {
		if hasStopped(g) {
			continue
		}
		id := g.GetNodeID()
		w.Of++
		x, err := g.Explain(key)
		if err != nil || x.Info.NodeID != e.Info.NodeID || x.Incarnation != e.Incarnation || x.Seq != e.Seq || !x.Info.Stamp.Equal(e.Info.Stamp) {
			w.without[id] = true
			continue
		}
		w.Have++
		w.Hops = max(w.Hops, x.Info.Hops)
		if x.Info.Hops == 0 {
			// This node wrote the entry. Use the time at which it applied the write, because with a version the
			// entry's timestamp can be much older.
			written = x.Taken
		}
		// Find the latest arrival time. Skip nodes that received the entry while joining the cluster, because their
		// delay does not measure propagation. On those nodes, Info.Known equals Info.Age.
		if (x.Delay == 0 || x.Info.Known != x.Info.Age) && x.Taken.After(last) {
			last = x.Taken
		}
		if x.Info.Hops > 0 {
			w.steps = append(w.steps, lastStep(x, id))
		}
	}
	w.Last = max(0, last.Sub(written))
	return w
}
