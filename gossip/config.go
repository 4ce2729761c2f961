package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// MaxPeers is the default of Config.MaxPeers.
const MaxPeers = 10

// Config configures a node. Only Transport is required.
type Config struct {
	// ClusterID names the cluster. The node refuses peers of another cluster. "": it adopts the ID
	// of the first peer that has one.
	ClusterID string

	// Transport opens and accepts the links. Run closes it.
	Transport transport.Transport

	// Resolvers find the first peer. resolver.Parse makes them from the text an operator writes;
	// docs/guide/discovery.md compares the kinds. Without Resolvers, the node dials the peers of
	// its last run, if Store has them, or waits until others dial it.
	Resolvers []resolver.Resolver

	// NodeID is the ID of this node, unique in the cluster. 0: MakeNodeID makes it from Name.
	// Without a Name, it is not known yet; the node then receives and relays infos, but publishes
	// none until SetNodeDescriptor sets the ID. If the ID is known and the application sets no
	// descriptor, the node publishes one with its ID and the address of its Transport.
	NodeID NodeID

	// KeepNodeID has the Store keep the ID of the node, whatever its Name: so a container that has
	// another host name at each start stays the same node. The first start makes the ID, unless
	// NodeID has one for it. GetNodeID returns 0 until Run has read the Store. Writes before that wait.
	//
	// Of two nodes with copies of one Store, that which starts later takes a new ID as soon as it
	// hears of the other, mostly within five seconds. A node that has run for longer ends with
	// ErrDuplicateNodeID instead, and has a new ID at its next start.
	KeepNodeID bool

	// Name is for people, for example the host name: it is in the descriptor of the node, and stands beside
	// the ID in logs. "": none, not even the host name. Without a NodeID or KeepNodeID, the ID is made from
	// it, so it has to be unique and the same after a restart.
	//
	// A name is UTF-8 text of at most MaxName bytes, since every node holds it. It has only
	// characters that print: a line break or an escape sequence could forge a line of a log or
	// change a terminal, and invisible characters would make two names look the same. For that
	// reason, it neither begins nor ends with a space.
	Name string

	// Admission limits who may be a node. The zero Admission leaves that to the Transport.
	Admission Admission

	// Clock tells the time. nil: clock.System().
	Clock clock.Clock

	// Store remembers how often the node has started, its last peers, and the infos of KeepInfos.
	// nil: nothing survives.
	Store storage.Store

	// KeepInfos lists prefixes of keys, such as "silence:". The node writes the infos under these
	// keys to the Store. So they survive a stop of all nodes, with their stamps and the rest of
	// their lifetimes. A node that starts has them before it has a peer or takes a write. Once it has
	// caught up, it writes those that its network lacks, as its own. Deletions are kept, too, and who was
	// a member, see [Gossip.WaitMissing]. A crash may lose the changes of the last two seconds, if no other
	// node has them. What was stored under a prefix that is no longer named stays until it is deleted. nil:
	// nothing of this is stored.
	KeepInfos []string

	// Interval is the base period for resolver retries (see Timers.Resolve) and for calls of
	// Gossip: one without news is answered after about one Interval, and its caller keeps its place
	// for ten. Infos do not wait for it. 0: 200 ms; more than a day counts as a day.
	Interval time.Duration

	// MaxPeers limits the links that this node dials, and separately those that it accepts. 0: the
	// constant MaxPeers. With 1, clusters of more than three nodes may not form.
	MaxPeers int

	// Parents is how many peers push the infos of each origin to this node: 1 or 2; 0: 1. With 2,
	// most infos arrive twice, and the node receives about twice the bytes. An info that is lost on
	// one link, or stuck behind a lost frame there, then still arrives over the other. Where 5 % of
	// the frames in a network of 1,000 nodes are late by four latencies, 99 % of the infos arrive
	// within 6 latencies instead of 9. Each node decides for itself.
	Parents int

	// KeepSentinel makes this node publish KeyClusterID and KeySentinel, and refresh them. It needs a
	// ClusterID. If no node sets KeepSentinel, the node with the lowest ID publishes both: see [KeySentinel].
	KeepSentinel bool

	Logger   *slog.Logger // nil: no logs; see Observer for how it is called
	Observer *Observer    // nil: nobody is told
	Seed     uint64       // seeds all randomness of the protocol; 0: a random seed, which is logged
	Limits   Limits       // bounds on what the node accepts and holds
	Timers   Timers       // timeouts and periods
}

// Limits bound what a node accepts and holds. A zero field stands for its default; a negative one
// is an error. A node checks what peers send against its own limits, so all nodes of a cluster
// should have the same.
//
// A Transport may carry smaller frames than Frame: see [transport.FrameLimiter]. Then the node makes
// none that are larger, and a write that does not fit returns ErrTooLarge, whatever Key and Value say.
type Limits struct {
	Key          int // bytes of a key; 0: 1 KiB
	Value        int // bytes of a value; 0: 1 MiB
	Frame        int // bytes of a frame, which has to hold the largest info; 0: 2 MiB
	Infos        int // infos at which the node writes no new key; peers may add a quarter; 0: 1 Mi
	Origins      int // starts of nodes that have written a live or remembered info; 0: 65,536
	Commands     int // calls like AddInfo that are queued for the node, before Run too; 0: 65,536
	CommandBytes int // bytes of these calls; 0: 64 MiB

	// Tombstones is how many deletions the node retains. Beyond it, the oldest are evicted, which
	// Stats.TombstonesEvicted counts. 0: 131,072 for the whole retention period (see [Timers]), and more while
	// they are younger than Timers.TombstoneTTL, but never more than 1.25 times Infos.
	Tombstones int
}

// Timers are the timeouts and periods of a node. A zero field stands for its default; a negative
// one is an error. Any other works, and counts as the nearest one in its range:
//
//	Ping                  1 ms to a day
//	Resolve               1 µs to a day
//	Advert, Graft, Pace   1 µs to a minute, and Pace no longer than Ping
//	Sentinel, ClusterID   1 ms to ten years
//	all others            1 µs to ten years
//
// A busy link sends a burst of two frames, then one every Pace, and two every Pace once the network has
// settled. A node asks its resolvers for as long as it runs.
//
// Nodes retain a deletion for 30 times TombstoneTTL, the retention period, within Limits.Tombstones and
// Limits.Origins. A node that is absent or partitioned for longer can bring deleted keys back. For the first
// TombstoneTTL, a deletion also keeps out older versions that are written with [Gossip.AddInfoAt]. An expired
// info keeps out older ones for TombstoneTTL. Give all nodes the same TombstoneTTL; to raise it, restart them
// one by one.
type Timers struct {
	Ping         time.Duration // between pings of an idle link; three without an answer end it; 0: 1 s
	Advert       time.Duration // how long a small announcement waits for infos to go with; 0: 20 ms
	Graft        time.Duration // how long to wait for an announced info before asking for it; 0: 10 ms
	Pace         time.Duration // between frames of a busy link; 0: 10 ms
	Resolve      time.Duration // shortest time between two rounds of asking resolvers; 0: 5 Intervals
	TombstoneTTL time.Duration // a 30th of the retention period of deletions; 0: DefaultTombstoneTTL
	MaxSkew      time.Duration // stamps further ahead do not advance this node's stamps; 0: 500 ms
	Sentinel     time.Duration // lifetime of KeySentinel, refreshed at half of it; 0: 10 s
	ClusterID    time.Duration // lifetime of KeyClusterID, refreshed at half of it; 0: 2 min
	Dial         time.Duration // timeout of a Dial, and of a call of a Resolver; 0: 5 s, and 15 s for a Resolver
	Shutdown     time.Duration // how long Run waits for callbacks, plug-ins and peers to end; 0: 5 s

	// MaxTTL is the former name of TombstoneTTL. New returns an error if both are set and differ.
	//
	// Deprecated: Use TombstoneTTL.
	MaxTTL time.Duration
}

// DefaultTombstoneTTL is the default of Timers.TombstoneTTL: a day, so that deletions are retained for 30 days.
const DefaultTombstoneTTL time.Duration = core.DefaultTombstoneTTL

const (
	frameOverhead = core.FrameOverhead
	minFrame      = 64 << 10    // bytes of a frame that every Transport carries
	frameItems    = 1 << 16     // maximum entries in each repeated field of a frame
	maxFiniteTTL  = 100 * years // a longer TTL means for ever
	defaultDial   = 5 * time.Second
	day           = 24 * time.Hour
	years         = 365 * day
)

// complete returns c with its defaults filled in, and an error that reports all problems of c.
func (c Config) complete() (Config, error) {
	var bad problems
	if bad.addIf(c.Transport == nil, "no Transport"); c.Transport != nil {
		a := c.Transport.Addr()
		bad.addIf(a.String() == "" || len(a.Network()) > wire.MaxText || len(a.String()) > wire.MaxText,
			"Transport address %q is empty or longer than %d bytes", a, wire.MaxText)
		bad.addIf(!utf8.ValidString(a.Network()) || !utf8.ValidString(a.String()),
			"Transport address %q or its network %q is not UTF-8", a, a.Network())
	}
	c.Resolvers = slices.Clone(c.Resolvers)
	for i, r := range c.Resolvers {
		bad.addIf(r == nil, "Resolvers[%d] is nil", i)
	}
	if c.Clock == nil {
		c.Clock = clock.System()
	}
	c.Admission.Names = slices.Clone(c.Admission.Names)
	for _, p := range c.Admission.Names {
		_, err := path.Match(p, "")
		bad.addIf(err != nil, "Admission.Names: %s: %w", quoted(p), err)
	}
	c.KeepInfos = slices.Clone(c.KeepInfos)
	bad.addIf(len(c.KeepInfos) > 0 && c.Store == nil, "KeepInfos without a Store")
	bad.addIf(c.KeepNodeID && c.Store == nil, "KeepNodeID without a Store")
	bad.addIf(c.KeepNodeID && c.Admission.NodeID != nil,
		"KeepNodeID cannot be combined with Admission.NodeID, because a generated ID cannot be derived from a name")
	if c.Observer != nil {
		observer := *c.Observer
		c.Observer = &observer
	}
	if c.Seed == 0 {
		c.Seed = rand.Uint64()
	}
	bad.fillDuration("Interval", &c.Interval, 200*time.Millisecond, time.Microsecond, day)
	bad.fill("MaxPeers", &c.MaxPeers, MaxPeers)
	bad.fill("Parents", &c.Parents, 1)
	bad.addIf(c.Parents > 2, "Parents is %d, want 1 or 2", c.Parents)

	l := &c.Limits
	bad.fill("Limits.Key", &l.Key, 1<<10)
	bad.fill("Limits.Value", &l.Value, 1<<20)
	bad.fill("Limits.Frame", &l.Frame, 2<<20)
	bad.fill("Limits.Infos", &l.Infos, 1<<20)
	bad.fill("Limits.Origins", &l.Origins, 1<<16)
	bad.fill("Limits.Tombstones", &l.Tombstones, 0)
	bad.fill("Limits.Commands", &l.Commands, 1<<16)
	bad.fill("Limits.CommandBytes", &l.CommandBytes, 64<<20)
	info := l.Key + l.Value
	bad.addIf(l.Frame < info+frameOverhead, "Limits.Frame (%d bytes) is too small for the largest entry: "+
		"Key %d and Value %d require %d", l.Frame, l.Key, l.Value, info+frameOverhead)
	bad.addIf(l.CommandBytes < info, "Limits.CommandBytes (%d bytes) is too small for the largest entry: "+
		"Key %d and Value %d require %d", l.CommandBytes, l.Key, l.Value, info)

	t := &c.Timers
	bad.fillDuration("Timers.Ping", &t.Ping, time.Second, time.Millisecond, day)
	bad.fillDuration("Timers.Advert", &t.Advert, 20*time.Millisecond, time.Microsecond, time.Minute)
	bad.fillDuration("Timers.Graft", &t.Graft, 10*time.Millisecond, time.Microsecond, time.Minute)
	bad.fillDuration("Timers.Pace", &t.Pace, 10*time.Millisecond, time.Microsecond, time.Minute)
	bad.fillDuration("Timers.Resolve", &t.Resolve, min(5*c.Interval, day), time.Microsecond, day)
	bad.addIf(t.MaxTTL != 0 && t.TombstoneTTL != 0 && t.MaxTTL != t.TombstoneTTL,
		"Timers.TombstoneTTL (%v) differs from its deprecated alias Timers.MaxTTL (%v)", t.TombstoneTTL, t.MaxTTL)
	bad.addIf(t.MaxTTL < 0, "negative Timers.MaxTTL (deprecated alias of TombstoneTTL): %v", t.MaxTTL)
	bad.fillDuration("Timers.TombstoneTTL", &t.TombstoneTTL, cmp.Or(t.MaxTTL, DefaultTombstoneTTL),
		time.Microsecond, 10*years)
	t.MaxTTL = t.TombstoneTTL
	bad.fillDuration("Timers.MaxSkew", &t.MaxSkew, 500*time.Millisecond, time.Microsecond, 10*years)
	bad.fillDuration("Timers.Sentinel", &t.Sentinel, 10*time.Second, time.Millisecond, 10*years)
	bad.fillDuration("Timers.ClusterID", &t.ClusterID, 2*time.Minute, time.Millisecond, 10*years)
	bad.fillDuration("Timers.Dial", &t.Dial, defaultDial, time.Microsecond, 10*years)
	bad.fillDuration("Timers.Shutdown", &t.Shutdown, 5*time.Second, time.Microsecond, 10*years)

	bad.addIf(c.KeepSentinel && c.ClusterID == "", "KeepSentinel without a ClusterID")
	bad.addIf(c.KeepSentinel && c.ClusterID == core.DefaultSentinel,
		"KeepSentinel cannot be used with ClusterID %q, which is reserved for the default sentinel", c.ClusterID)
	bad.addIf(!utf8.ValidString(c.ClusterID), "ClusterID %q is not UTF-8", c.ClusterID)
	if c.Name != "" {
		problem := nameProblem(c.Name)
		bad.addIf(problem != "", "Name %s %s", quoted(c.Name), problem)
		if c.NodeID == 0 && !c.KeepNodeID {
			c.NodeID = MakeNodeID(c.Name)
		}
	}
	limit := min(wire.MaxText, l.Value)
	bad.addIf(len(c.ClusterID) > limit, "ClusterID has %d bytes, but the limit is %d", len(c.ClusterID), limit)
	if len(bad) > 0 {
		return c, fmt.Errorf("%w: %w", ErrConfig, errors.Join(bad...))
	}
	return c, nil
}

// problems are those of a Config.
type problems []error

func (p *problems) addIf(failed bool, format string, args ...any) {
	if failed {
		*p = append(*p, fmt.Errorf(format, args...))
	}
}

// fillDuration sets a zero field to its default. It raises any other to lower, so that a node does not spend all
// its time on it, or lowers it to upper, so that multiples and sums do not overflow.
func (p *problems) fillDuration(name string, field *time.Duration, value, lower, upper time.Duration) {
	p.addIf(*field < 0, "negative %s: %v", name, *field)
	if *field == 0 {
		*field = value
	}
	*field = min(max(*field, lower), upper)
}

// maxNumber bounds every other number of a Config, so that small multiples and sums do not overflow.
const maxNumber = 1 << 60

// fill sets a zero field to its default.
func (p *problems) fill(name string, field *int, value int) {
	p.addIf(*field < 0, "negative %s: %v", name, *field)
	p.addIf(int64(*field) > maxNumber, "%s is too large: %v", name, *field)
	if *field == 0 {
		*field = value
	}
}

// frameLimits bound the frames of a node and of its peers.
type frameLimits struct {
	peers wire.Limits // for frames from peers
	frame int         // bytes of the largest frame that the node makes
	info  int         // bytes that the key and the value of an info may have together
}

// newFrameLimits returns the limits of a node. Its frames are as large as Limits.Frame says, or as the
// Transport carries if that is less.
//
// Limits.Key and Limits.Value may then allow infos that do not fit. That is no error: programs with such
// limits work as long as nobody writes such an info, and New has always accepted them. The info itself would
// end every link of its writer, again and again, so checkInfo refuses it.
func newFrameLimits(cfg *Config) frameLimits {
	own := cfg.Limits
	l := frameLimits{frame: own.Frame,
		peers: wire.Limits{Frame: own.Frame, Key: own.Key, Value: own.Value, Items: frameItems}}
	if maxFrame := transport.MaxFrame(cfg.Transport); maxFrame > 0 {
		l.frame = min(own.Frame, max(maxFrame, minFrame))
	}
	l.info = min(own.Key+own.Value, l.frame-frameOverhead)
	return l
}

// decode decodes a frame from a peer. A caller that has no link may write no larger infos than this node.
func (l *frameLimits) decode(f *wire.Frame, raw []byte) error {
	if err := f.Decode(raw, l.peers); err != nil || f.Exchange == nil {
		return err
	}
	for i := range f.Infos {
		info := &f.Infos[i]
		if size := len(info.Key()) + len(info.Value()); size > l.info {
			return fmt.Errorf("%w: entry has %d bytes, but the limit is %d", wire.ErrTooLarge, size, l.info)
		}
	}
	return nil
}

// maxOpenLinks limits the open links that peers have dialled, and the Dials that have not returned. It is
// higher than what the core admits, so that the core can redirect the surplus, and low enough to be cheap.
func (c *Config) maxOpenLinks() int { return 4*c.MaxPeers + 16 }
