// Package rollcall finds out whether all members of a cluster have a write, however far away they are. It implements
// rules W3 and W4 of docs/internals/protocol.md.
//
// The caller floods a query over the gossip links. A node passes the query on only when it has received and persisted
// the write, and sends its answer back along the path of the query. No member is dialed, so the roll call reaches every
// node that gossip reaches. This file has the part that every node plays, and caller.go has that of the caller.
package rollcall

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

const (
	// maxCallers is the number of other nodes in whose roll calls a node takes part at one time. It ignores further callers,
	// which repeat their queries.
	maxCallers = 1024

	// maxUnsent bounds the answers that wait to be forwarded to one caller, and answersPerFrame those in one frame. A dropped
	// answer is sent again after the next attempt.
	maxUnsent, answersPerFrame = 1 << 14, 128

	// memoryPings is for how many ping intervals a node remembers a round after its latest attempt. It must exceed the delay
	// of any link, or a late query would start the round again.
	memoryPings = 60

	// A node checks on a round in progress at intervals of an eighth of the round's age, but between these fractions of a
	// ping interval.
	shortestPoll, longestPoll = 500, 10
)

// Host is the node on which a [Node] runs. Times are monotonic, and in nanoseconds.
type Host interface {
	Now() int64
	// After calls f after d nanoseconds, unless stop is called first.
	After(d int64, f func()) (stop func())

	// Self returns this node's ID, which may be 0, its incarnation and its latest write.
	Self() wire.Mark
	// Has reports whether the node's high-water mark of an origin has reached m.
	Has(m wire.Mark) bool
	// HasJoined reports whether the node has received the members of its cluster, or has no cluster to join.
	HasJoined() bool
	// IsRestored reports whether the node is done with the entries that it loaded from disk. Until then it holds a copy of each,
	// which it would republish over a repaired value.
	IsRestored() bool
	// Persist begins to persist all changes so far.
	Persist() Flush

	// Members returns the nodes that have published a live descriptor, in any order, and Member returns one of them.
	Members() iter.Seq[Member]
	Member(id uint64) (m Member, ok bool)
	// HasLeft reports whether the given incarnation of a node has deleted its own descriptor.
	HasLeft(id, incarnation uint64) bool

	// Peers returns the established links.
	Peers() []Peer
	// Send sends m on a link, and reports whether the link has accepted it.
	Send(link core.LinkID, m *wire.RollCall) bool
	// Ask asks a peer to confirm m under rule W1, unless it has been asked too recently. See [Node.Confirmed].
	Ask(link core.LinkID, m wire.Mark)
}

// A Flush is a write to the node's store.
type Flush interface {
	IsDone() bool
	// Abandon releases the resources of the wait.
	Abandon()
}

// A Member is a node with a live descriptor.
type Member struct {
	ID, Incarnation uint64
	IsSuspected     bool
	FailsAt         int64 // if IsSuspected, the time from which the member counts as failed
}

// A Peer is the other end of a link.
type Peer struct {
	Link            core.LinkID
	ID, Incarnation uint64
	Confirms        bool   // whether the peer responds to Host.Ask
	Fragmenting     uint64 // see core.Core.Fragmenting
}

// A Node takes part in roll calls, and makes its own. Only the host's event loop may use it. It has no timer while it
// remembers no round.
type Node struct {
	host   Host
	ping   int64
	rounds map[uint64]*round // the latest round of each other caller
	caller
}

// New returns the Node for host, whose ping interval is given in nanoseconds.
func New(host Host, ping int64) *Node {
	return &Node{host: host, ping: ping, suspects: map[uint64]Member{}}
}

// A round is the state of one roll call on one node.
type round struct {
	query   wire.RollCall // the latest attempt
	parent  core.LinkID   // the link on which that attempt first arrived, or 0 on the caller
	began   int64
	askedAt int64 // when that attempt arrived

	flush Flush     // nil until the node has received the write
	holds bool      // whether it has also persisted the write
	self  wire.Mark // the node's latest write at that time
	peers map[core.LinkID]*peer

	answered uint64      // the attempt after which the node last answered
	answer   wire.Answer // what it answered
	unsent   []wire.Answer

	stop  func() // stops the timer, or nil
	dueAt int64
}

// peer is the state of a round on one link.
type peer struct {
	takesPart bool
	confirmed bool   // whether the peer has the write, or cannot say
	isSeen    bool   // whether the field overtakes has been set
	overtakes uint64 // the frame that the query must not overtake, or 0
	sent      uint64 // the latest attempt that was sent
}

func (r *round) peer(link core.LinkID) *peer {
	if r.peers[link] == nil {
		if r.peers == nil {
			r.peers = map[core.LinkID]*peer{}
		}
		r.peers[link] = new(peer)
	}
	return r.peers[link]
}

// end releases the resources of r.
func (r *round) end() {
	if r.stop != nil {
		r.stop()
	}
	if r.flush != nil {
		r.flush.Abandon()
	}
}

func compareRounds(a, b *wire.RollCall) int {
	return cmp.Or(cmp.Compare(a.Incarnation, b.Incarnation), cmp.Compare(a.Round, b.Round))
}

// Receive handles a message that has arrived on a link.
func (n *Node) Receive(link core.LinkID, m *wire.RollCall) {
	if m.Caller == 0 || !slices.ContainsFunc(n.host.Peers(), func(p Peer) bool { return p.Link == link }) {
		return
	}
	r, isQuery := n.rounds[m.Caller], len(m.Answers) == 0
	if m.Caller == n.host.Self().NodeID {
		r = n.own
	} else if isQuery && (r == nil && len(n.rounds) < maxCallers || r != nil && compareRounds(m, &r.query) > 0) {
		r = n.enter(m)
	}
	switch {
	case r == nil || compareRounds(m, &r.query) != 0:
		return
	case isQuery:
		p := r.peer(link)
		p.takesPart, p.confirmed = true, true
		if r != n.own && m.Attempt > r.query.Attempt {
			// Attempts only rise, and the parent had this one first, so the parents cannot form a cycle.
			r.query.Attempt, r.parent, r.askedAt = m.Attempt, link, n.host.Now()
		}
	case r == n.own:
		n.collect(m.Answers)
	case len(r.unsent) < maxUnsent:
		r.unsent = append(r.unsent, m.Answers...)
	}
	n.soon(r)
}

// enter replaces the round of the caller of the query m.
func (n *Node) enter(m *wire.RollCall) *round {
	if old := n.rounds[m.Caller]; old != nil {
		old.end()
	} else if n.rounds == nil {
		n.rounds = map[uint64]*round{}
	}
	r := &round{query: *m, began: n.host.Now()}
	r.query.Attempt, r.askedAt = 0, r.began
	n.rounds[m.Caller] = r
	return r
}

// Confirmed handles the response of a peer to a request under rule W1, which any part of the node may have made.
func (n *Node) Confirmed(link core.LinkID, response *wire.Ping) {
	note := func(r *round) {
		p, want, has := r.peers[link], r.query.Holds, response.Holds
		// A full peer confirms nothing, however long the node waits.
		if p != nil && !p.takesPart && !p.confirmed && has.NodeID == want.NodeID && has.Incarnation == want.Incarnation &&
			(has.Seq >= want.Seq || response.Full) {
			p.confirmed = true
			n.soon(r)
		}
	}
	if n.own != nil {
		note(n.own)
	}
	if len(n.rounds) > 0 {
		for _, id := range slices.Sorted(maps.Keys(n.rounds)) {
			note(n.rounds[id])
		}
	}
}

// Advance advances all rounds without waiting for their timers. A host whose clock may stand still calls it after every input.
func (n *Node) Advance() {
	for led := (*round)(nil); n.own != nil && n.own != led; { // the end of a round begins the next
		led = n.own
		n.lead()
	}
	if len(n.rounds) > 0 {
		for _, id := range slices.Sorted(maps.Keys(n.rounds)) {
			n.follow(n.rounds[id])
		}
	}
}

// soon advances r after a short delay, in which further messages can arrive.
func (n *Node) soon(r *round) { n.schedule(r, n.ping/shortestPoll) }

// schedule advances r after d nanoseconds, or earlier.
func (n *Node) schedule(r *round, d int64) {
	at := n.host.Now() + d
	if r.stop != nil {
		if r.dueAt <= at {
			return
		}
		r.stop()
	}
	r.dueAt, r.stop = at, n.host.After(max(d, 1), func() {
		r.stop = nil
		if r == n.own {
			n.lead()
		} else {
			n.follow(r)
		}
	})
}

// poll schedules the next check of a round that is waiting for something.
func (n *Node) poll(r *round) {
	n.schedule(r, min(max((n.host.Now()-r.began)/8, n.ping/shortestPoll), n.ping/longestPoll))
}

// follow advances the round of another caller.
func (n *Node) follow(r *round) {
	left := r.askedAt + memoryPings*n.ping - n.host.Now()
	if left <= 0 {
		r.end()
		delete(n.rounds, r.query.Caller)
		if len(n.rounds) == 0 {
			n.rounds = nil
		}
		return
	}
	isSettled := n.takePart(r)
	for len(r.unsent) > 0 {
		batch := r.unsent[:min(len(r.unsent), answersPerFrame)]
		q := &r.query
		if !n.host.Send(r.parent, &wire.RollCall{Caller: q.Caller, Incarnation: q.Incarnation, Round: q.Round, Answers: batch}) {
			break
		}
		r.unsent = r.unsent[len(batch):]
	}
	if !isSettled || len(r.unsent) > 0 {
		n.poll(r)
		return
	}
	r.unsent = nil
	n.schedule(r, left)
}

// isMember reports whether k is known as a member. Any other peer, such as a client or a node without an ID, may not take
// part in roll calls, and is asked to confirm the write instead.
func (n *Node) isMember(k Peer) bool {
	m, ok := n.host.Member(k.ID)
	return ok && m.Incarnation == k.Incarnation
}

// takePart passes the query on and adds this node's answer to r.unsent, as far as that is due. It reports whether the node
// has nothing left to wait for.
//
// The answer says whether all peers have confirmed. That covers the peers that the caller does not know or that cannot answer.
// It also shows that no older record is still on its way to this node, because a peer's query follows such a record on the link.
func (n *Node) takePart(r *round) (isSettled bool) {
	if !r.holds {
		if r.flush == nil && n.host.IsRestored() && n.host.Has(r.query.Holds) {
			r.flush = n.host.Persist()
		}
		if r.flush == nil || !r.flush.IsDone() {
			return false
		}
		r.holds, r.self = true, n.host.Self()
	}
	answer, isSettled := wire.Answer{Mark: r.self}, true
	for _, k := range n.host.Peers() {
		p := r.peer(k.Link)
		if !p.isSeen {
			p.isSeen, p.overtakes = true, k.Fragmenting
		}
		switch p.takesPart = p.takesPart || n.isMember(k); {
		case !p.takesPart:
			if p.confirmed = p.confirmed || !k.Confirms; !p.confirmed {
				n.host.Ask(k.Link, r.query.Holds)
			}
		case p.sent == r.query.Attempt:
		case (p.overtakes == 0 || p.overtakes != k.Fragmenting) && n.host.Send(k.Link, &r.query):
			p.sent = r.query.Attempt
		default:
			isSettled = false
		}
		if !p.confirmed && !answer.Waits {
			answer.Waits, answer.Peer, isSettled = true, k.ID, false
		}
	}
	if self := n.host.Self(); self.NodeID != answer.NodeID || self.Incarnation != answer.Incarnation {
		r.self, answer.Mark = self, self
	}
	if answer.NodeID != 0 && len(r.unsent) < maxUnsent && (r.answered != r.query.Attempt || answer != r.answer) {
		r.answered, r.answer, r.unsent = r.query.Attempt, answer, append(r.unsent, answer)
	}
	return isSettled
}
