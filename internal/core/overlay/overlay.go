// Package overlay chooses the links of one node: whom it dials, whom it admits, and which links may
// end.
//
// The links of all nodes form the overlay. A node joins through one peer. Once no new member has
// come for a while, it links to its successor in a ring of all members, which keeps the network
// connected, and to some members drawn at random, chords, which keep it shallow. Where the round trips
// to some peers are much longer than to others, near peers take the place of most far ones.
//
// Each file uses only overlay.go, and the files above it in this list:
//
//   - member.go: defines Member, with its address, incarnation and suspicions
//   - ring.go: the members in the order of the ring
//   - peers.go: tracks the linked peers and their latencies
//   - ends.go: which links are too many (tooMany), or may end for another one
//   - dials.go: dials under way, and what came of earlier ones
//   - updates.go: notes members that come, change and go
//   - callers.go: who takes part without a link
//   - admission.go: whether there is room for one more link, and which one may end for it (HasRoom)
//   - round_trips.go: measures round trips to members, to replace far links; knows nothing of zones
//   - seeds.go: looks up and probes seeds, to find parts of the network that have not met
//   - join.go: the first link
//   - answers.go: what follows from the answer to a dial
//   - maintain.go: what is due; dials the links that are missing, to the successor (dialSuccessor) and for
//     chords (dialChords)
//
// The chords are the links that a node is free to choose. Today only round trips count for that: a [Member]
// has no zone. A descriptor may name a zone in its Locality. Core.memberChanged (changes.go) decodes each
// descriptor as it changes, that of the node itself too, and tells the overlay of the other nodes. Simulated
// nodes with a base begin without it, by Base.addMembers and Core.resume. These places decide which links
// there are:
//
//   - whom to dial: dialChords draws members at random, or takes near ones from round_trips.go.
//   - whom to admit: HasRoom, which may not know the descriptor of the peer yet. Alternates says where the
//     others are sent.
//   - which links may end: ends.go names candidates. Without any, a node that has no free place refuses even
//     links of the ring.
//   - which of these ends: Core.fewest, in the core's dial.go, takes the one that carries least. If a near
//     link replaces a far one, tooFar chooses. Either end may end a link, so a link that one end prefers
//     lasts only if the other one prefers it, too.
//   - which links carry updates: the trees of the core, which also go by round trips: see who calls IsFar and
//     IsApart.
//
// The owner of an Overlay adds a [Peer] for each link, and reports what happens to the link. An Overlay ends
// no link itself. Times are nanoseconds on the node's monotonic clock, [Never] for one that does not come.
package overlay

import (
	"math"
	"math/rand/v2"

	"github.com/grapevine-go/grapevine/internal/wire"
)

const Never = math.MaxInt64

// tick is the pace at which the overlay is looked over when nothing happens.
const tick = 1e9

// Config is what an overlay has to know of its node. Times are in nanoseconds.
type Config struct {
	Addr     wire.Addr // where peers dial this node
	MaxPeers int       // cap of links each way
	Ping     int64     // period of pings on an idle link
	Graft    int64     // stands in for the latency of a link, as long as none is known
	Resolve  int64     // period at which a node without links asks its resolvers
	Interval int64     // period of unary exchanges
}

// Overlay is what a node knows of its network. It has one owner at a time.
type Overlay struct {
	cfg Config
	rng *rand.Rand // the node's only one
	now int64

	// isLate says that the node has been late lately, so that its dials take long. See [Overlay.Dial].
	lagging bool

	self      uint64 // ID of this node; 0: it has none yet
	resolvers int    // how many it has
	stopped   bool   // it leaves, and dials nobody any more

	peers      []*Peer // of all links, in the order in which they came up
	callers    []*Caller
	lastCaller uint64
	changed    bool // a caller has come or gone since Changed

	dials    []*Dial // under way
	newDials []*Dial // those that the owner has not begun yet
	lastDial uint32
	history  map[wire.Addr]*history
	dialed   []wire.Addr // the keys of history, in order

	// Times at which to do something; 0: not.
	resolveAt, joinAt, maintainAt int64

	seeds     []wire.Addr // what the resolvers name, without this node's own address
	lookUps   int         // answers of the resolvers since this node was last alone
	resolving bool
	noSeeds   bool // the owner has been told
	joined    bool
	redirects int    // rounds since the last link in which all peers sent this node elsewhere
	contact   uint64 // through whom it joined; 0: nobody yet

	members       ring
	lost          int   // how many of the members are
	firstNew      int64 // time at which the first member came since the overlay was last maintained
	lastNew       int64 // time at which a member came last; 0: none has
	firstMemberAt int64 // time at which the first member came
	changedAt     int64 // time at which a member came or went last
	bootstrapping bool  // the network is still assembling, as far as this node can tell

	roundTrip    int64 // of a dial, its Hello and the answer, on average
	scale        scale
	probeAt      int64 // time before which no member is asked how far it is
	failedProbes int   // such questions since one has led to a near link
}

// New returns the overlay of a node that knows nobody. It draws from rng, which the owner may
// share.
func New(cfg Config, self uint64, resolvers int, rng *rand.Rand) *Overlay {
	return &Overlay{cfg: cfg, self: self, resolvers: resolvers, rng: rng, history: map[wire.Addr]*history{}, bootstrapping: true}
}

// Dial is one under way: from [Overlay.Dial] to the answer to this node's Hello.
type Dial struct {
	ID          uint32
	Addr        wire.Addr
	Node        uint64 // expected there, 0 if unknown
	Incarnation uint64 // likewise
	Reason      wire.Reason
	At          int64
	IsSame      bool // the node that has answered holds the same infos

	via []wire.Addr // peers that have redirected this node, one after another
}

type history struct {
	node    uint64 // that answered there last, 0: none has
	latency int64  // one way, then; 0: unknown

	fails      int // dials in a row without an answer
	busy       int // dials in a row that found no room
	shortLinks int // links in a row that did not last

	// Times before which the address is not dialled.
	backoffUntil int64 // at all
	fullUntil    int64 // but to join: it had no room
	noChordUntil int64 // for a chord: it had no room for one

	// As a seed.
	isSeed   bool  // the resolvers name it, or did
	probedAt int64 // time of the last probe; 0: there was none
	probes   int   // in a row that have found nobody new
}

// Peer is the node at the other end of a link. Its owner, the link, keeps it up to date.
type Peer struct {
	Up       bool // the link carries infos
	IsDialed bool // this node has dialled the link
	IsLeaf   bool // the peer has no other link, and dials none
	Joined   bool // one end has joined through the other
	Reason   wire.Reason
	Node     uint64 // 0: it has no ID
	Instance uint64 // of its process
	Addr     wire.Addr
	To       wire.Addr // address that was dialled
	UpAt     int64     // time at which the link came up
	NodeAt   int64     // the same, or time at which a leaf got its ID
	Distance

	redirectCount int // how often it was named as an alternate
}

// Distance is how far a peer is, by round trips over the link.
type Distance struct {
	Latency int64 // one way: half of the shortest round trip; 0: unknown
	Longest int64 // half of the longest round trip of a ping
	Trips   int   // round trips of pings
	SaysFar bool  // the peer has said that this node is far
}

// scale is how far the peers of a node are, all together.
type scale struct {
	minLatency     int64 // the shortest latency of a link; 0: none is known
	near           int64 // the shortest one that pings bear out; 0: there is none
	maybeMultiZone bool  // some peers may be far, by the shortest latencies of links
	multiZone      bool  // some peers are far, and some are not
	peerMeasures   bool  // some peer measures, or has measured
}

// Caller is somebody who takes part by unary exchanges instead of a link. It holds a place among
// the peers that have dialled this node, until it has not called for a while.
type Caller struct {
	ID          uint64 // from 1 on; another life of the same node is another caller
	Node        uint64
	Incarnation uint64
	Addr        wire.Addr
	seen        int64 // time of its last request
}

// SetTime says what time it is, and whether the node has been late lately. It is to be called before
// everything else that happens at that time.
func (o *Overlay) SetTime(now int64, isLate bool) { o.now, o.lagging = now, isLate }

// Size returns how many nodes are live, as far as is known, this one included.
func (o *Overlay) Size() int { return o.members.n - o.lost + 1 }

// Latency returns the one-way latency that the overlay reckons with.
func (o *Overlay) Latency() int64 { return max(o.cfg.Graft, o.roundTrip/2) }

// quiet is for how long no member may have come before ring and chords are dialled. Until then the
// network is the tree of links that nodes joined through, and a tree carries no copy twice.
func (o *Overlay) quietPeriod() int64 {
	return min(max(3*o.cfg.Graft, o.roundTrip*3/2), 100*o.cfg.Graft)
}

func (o *Overlay) maintainIn(d int64) {
	if at := max(o.now+d, 1); o.maintainAt == 0 || at < o.maintainAt {
		o.maintainAt = at
	}
}

// settledAfter is for how many latencies no member may have come in a settled network.
const settledAfter = 50

// IsSettled reports whether the last new member came long ago.
func (o *Overlay) IsSettled() bool {
	return o.lastNew != 0 && o.now-o.lastNew >= settledAfter*o.Latency()
}

// IsYoung reports whether the network is still assembling, as far as this node can tell.
func (o *Overlay) IsYoung() bool { return o.bootstrapping }

// Sponsor returns the node through which this one joined, 0 if there is none.
func (o *Overlay) Sponsor() uint64 { return o.contact }
