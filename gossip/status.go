package gossip

import (
	"fmt"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
)

// Status is the state of a node.
type Status struct {
	// Ready says that the node runs, has its start on record in the Store, is not Partitioned, and
	// has not left.
	Ready bool

	// Partitioned says that KeySentinel was seen and has expired, or that the node has no link
	// though its Resolvers name others or have not answered.
	Partitioned bool

	// CaughtUp says that the node holds what its network held when it joined: see WaitCaughtUp. It
	// stays true until Run ends.
	CaughtUp bool

	NodeID    NodeID // 0: it has none yet
	ClusterID string // "": not known yet

	// Incarnation is the number of this start of the node, higher than that of any earlier start.
	// 0: not on record yet.
	Incarnation uint64

	// Started is when this start of the node began, by its clock. Zero: not yet.
	Started time.Time

	// ClockOffset is what this node adds to its clock for the stamps of infos. It is 0 unless most
	// peers show another time.
	ClockOffset time.Duration

	Infos      int // infos that the node holds; one that has just expired may still count
	InfosLimit int // Limits.Infos
	Deletions  int // deleted and expired infos whose keys the node remembers

	Tombstones      int // of the Deletions, those that count against Limits.Tombstones
	TombstonesLimit int // how many tombstones the node retains for the whole retention period

	// StoreError says why the last write to the Store failed. It is nil once a write has succeeded.
	StoreError error

	Links []LinkStatus // in the order in which they were opened; callers last

	// Attempts says why a node has no link, though others should have answered, with the most telling
	// reasons first. It is empty while there is a link.
	Attempts []Attempt

	// Unreachable has the live members that this node could not dial at the address that
	// they advertise, twice. Their port is blocked, or the address wrong. They have the links that they
	// dial themselves.
	Unreachable []Attempt
}

// LinkStatus describes a link.
type LinkStatus struct {
	Peer        Peer   // the other end
	Incarnation uint64 // of the peer; 0: not known yet
	Admitted    bool   // both ends have accepted the link, so infos flow

	// Caller says that there is no link: the peer calls now and then, by Gossip or the RPC of that
	// name, and has a place until it stops.
	Caller bool

	// RoundTrip is the shortest time in which the peer has answered. Nodes measure it when they dial
	// a peer, and later only if some peers are much farther than others. 0: this node has not.
	RoundTrip time.Duration

	BytesSent, BytesReceived uint64 // in frames, without the overhead of the transport
}

// Status returns the state of the node. Status, [Gossip.Incoming] and [Gossip.Outgoing] never block.
func (g *Gossip) Status() Status {
	s, limits := g.snapshot.Load(), g.coreLimits()
	status := Status{
		NodeID: g.GetNodeID(), ClusterID: s.cluster, Incarnation: s.incarnation, Started: s.started,
		ClockOffset: s.clockOffset, Attempts: slices.Clone(s.attempts), Unreachable: g.unreachableMembers(),
		Infos: g.records.Len(), InfosLimit: g.cfg.Limits.Infos, Deletions: int(g.deletions.Load()),
		Tombstones: int(g.tombstones.Load()), TombstonesLimit: limits.Retained(), StoreError: s.storeError,
	}
	for i, k := range s.links {
		link := LinkStatus{
			Peer:        g.peer(&k),
			Incarnation: k.Incarnation,
			Admitted:    k.Admitted,
			Caller:      k.Caller,
			RoundTrip:   time.Duration(k.RoundTrip),
		}
		if t := s.traffic[i]; t != nil {
			link.BytesSent, link.BytesReceived = t.sent.Load(), t.received.Load()
		}
		status.Links = append(status.Links, link)
	}
	if s.running {
		status.CaughtUp = s.caughtUp
		expired := s.sentinel && !readindex.IsLive(g.records.Get(KeySentinel), g.now().Mono)
		status.Partitioned = expired || !s.hasLink() && s.hasOthers
		status.Ready = s.incarnation != 0 && !status.Partitioned && !g.commands.left.Load()
	}
	return status
}

// Incoming returns the sorted IDs of the nodes that have dialled this node and were admitted. It
// includes nodes that call this one by Gossip, or the RPC of that name, until ten Intervals after
// the last call. The slice belongs to the caller.
func (g *Gossip) Incoming() []NodeID { return g.linked(false) }

// Outgoing returns the sorted IDs of the nodes that this node has dialled and that have admitted
// it. The slice belongs to the caller.
func (g *Gossip) Outgoing() []NodeID { return g.linked(true) }

func (g *Gossip) linked(dialed bool) []NodeID {
	ids := []NodeID{}
	for _, k := range g.snapshot.Load().links {
		if k.Admitted && k.Dialed == dialed && k.Node != 0 {
			ids = append(ids, NodeID(k.Node))
		}
	}
	slices.Sort(ids)
	return ids
}

// Connected returns a channel that is closed for good when an info under KeyClusterID is first seen.
func (g *Gossip) Connected() <-chan struct{} { return g.connected }

// Explanation says where an info comes from, and how it reached this node.
type Explanation struct {
	Key  string // the key that was asked for
	Info Info   // as [Gossip.Infos] has it, with origin, stamp and end of life
	Name string // of the origin, the node Info.NodeID: see [Gossip.NodeName]

	// Pending says that this node is still processing its own write of the info. The fields below
	// are zero then.
	Pending bool

	Incarnation uint64        // start of the origin that wrote the info
	Seq         uint64        // number of the write, counted from that start
	Logical     int32         // orders writes with the same Info.Stamp
	Peer        Peer          // that sent it; zero for an own info, or if its link has ended
	Taken       time.Time     // when this node received it, by this node's clock
	Delay       time.Duration // time that the info has spent in nodes on the way, not on links
}

// Explain says where the live info under key comes from. The error wraps ErrNotFound as that of
// GetInfo does, also for an info that was deleted or has expired: a [Gossip.Watch] yields who
// deleted it, and when. Like GetInfo, Explain never blocks.
func (g *Gossip) Explain(key string) (Explanation, error) {
	now := g.now()
	h, ok := g.lookup(key, now)
	if !ok {
		return Explanation{}, fmt.Errorf("explain %s: %w", quoted(key), ErrNotFound)
	}
	rec := h.rec
	if rec == nil {
		return Explanation{Key: key, Info: h.write.info(), Name: g.NodeName(h.write.node), Pending: true}, nil
	}
	return Explanation{
		Key:         key,
		Info:        g.makeInfo(rec, now),
		Name:        g.NodeName(g.writerOf(rec)),
		Incarnation: rec.Incarnation,
		Seq:         rec.Seq,
		Logical:     rec.Stamp.Logical,
		Peer:        g.linkPeer(rec.From),
		Taken:       time.Unix(0, now.Wall).Add(time.Duration(rec.Taken - now.Mono)),
		Delay:       time.Duration(rec.Taken - rec.Born - ageAtWrite(rec)),
	}, nil
}

// linkPeer returns the peer of an open link, or zero if id is 0 or the link has ended.
func (g *Gossip) linkPeer(id core.LinkID) Peer {
	for _, k := range g.snapshot.Load().links {
		if k.Link == id && !k.Caller { // a caller has no link
			return g.peer(&k)
		}
	}
	return Peer{}
}

func (g *Gossip) peer(k *core.LinkInfo) Peer {
	id := NodeID(k.Node)
	return Peer{NodeID: id, Name: g.NodeName(id), Addr: fromWire(k.Addr), Dialed: k.Dialed}
}

// Stats returns the counters. It is cheap and never blocks.
func (g *Gossip) Stats() Stats { return g.stats.load() }
