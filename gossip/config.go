package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// MaxPeers is the default value of [Config.MaxPeers].
const MaxPeers = 10

// DefaultMaxDialOnlyPeers is the default value of [Config.MaxDialOnlyPeers].
const DefaultMaxDialOnlyPeers = 256

// Config configures a node. Only Transport is required.
type Config struct {
	// ClusterID identifies the cluster. The node refuses peers that have a different cluster ID. If ClusterID is
	// empty, the node adopts the ID of the first peer that has one. It also logs a warning, because a stale or
	// mistyped address can then merge two unrelated clusters, with all their entries.
	ClusterID string

	// Transport dials and accepts links, the connections to other nodes. [Gossip.Run] closes it before returning.
	Transport transport.Transport

	// Resolvers supply the seed addresses through which the node joins the cluster. Use resolver.Parse to build
	// them from a flag or configuration string; docs/guide/discovery.md compares the available kinds. If there are
	// no Resolvers, the node dials the peers that it saved in Store during its last run, or else waits for other
	// nodes to dial it.
	Resolvers []resolver.Resolver

	// NodeID identifies this node and must be unique within the cluster. If it is zero, the ID is derived from Name
	// with [MakeNodeID]. If Name is also empty, the node has no ID until [Gossip.SetNodeDescriptor] sets one; until
	// then it receives and forwards entries but cannot publish any.
	//
	// A node that has an ID publishes a default descriptor, containing the ID and the Transport's address, unless
	// the application sets its own.
	NodeID NodeID

	// KeepNodeID persists the node's ID in Store instead of deriving it from Name. A container whose host name
	// changes on every start then keeps its identity. On the first start, the node stores NodeID, or generates an
	// ID if NodeID is zero. [Gossip.GetNodeID] returns 0 until Run has read the Store, and writes made before then
	// are queued.
	//
	// If two nodes run from copies of the same Store, the one that started later switches to a new ID as soon as it
	// learns of the other, usually within five seconds. If it has been connected for longer by then, it stops with
	// [ErrDuplicateNodeID] instead, and uses a new ID on its next start.
	KeepNodeID bool

	// Name is an optional human-readable name for the node, such as its host name. It is published in the node's
	// descriptor and appears next to the ID in logs. It does not default to the host name. If neither NodeID nor
	// KeepNodeID is set, the ID is derived from Name, which must then be unique and stable across restarts.
	//
	// Name must be valid UTF-8 and, because every node stores it, at most [MaxName] bytes long. It must consist of
	// printable characters and must not begin or end with a space. Line breaks and escape sequences could forge log
	// lines or control a terminal, and invisible characters could make two names look the same.
	Name string

	// Zone optionally names the availability zone in which the node runs, such as "eu-west-1a". Nodes that have a
	// zone send each update into every other zone about once, because cloud providers charge for that traffic; see
	// docs/guide/zones.md. Zone must satisfy the same rules as Name, and must identify the zone across all regions.
	//
	// The zone is published as the first tier of the Locality in the node's descriptor, with the key "zone". If Zone
	// is empty, the node takes its zone from such a tier; see [Gossip.SetNodeDescriptor].
	Zone string

	// Admission restricts which peers may join the cluster. The zero value admits every peer that the Transport
	// accepts.
	Admission Admission

	// Clock is the node's source of time. If nil, [clock.System] is used.
	Clock clock.Clock

	// Store persists the node's incarnation number, the addresses of its recent peers, and the entries selected by
	// KeepInfos. If Store is nil, the node keeps no state across restarts.
	Store storage.Store

	// KeepInfos lists the key prefixes, such as "silence:", whose entries are persisted in Store. Those entries
	// survive a restart of the whole cluster, with their timestamps and remaining TTLs. Tombstones under the same
	// prefixes are persisted too, as is the member list (see [Gossip.WaitMissing]). If KeepInfos is empty, no
	// entries, tombstones or members are persisted.
	//
	// On startup, the node loads the stored entries before it connects to peers or applies writes. Once it has
	// caught up, it republishes, as its own writes, any stored entries that the cluster is missing.
	//
	// A crash can lose the last two seconds of changes, unless another node has received them. Removing a prefix
	// from KeepInfos does not remove its stored entries; they remain until they are deleted.
	KeepInfos []string

	// ProtectDeletions lists the key prefixes, such as "blocked:", whose tombstones the node evicts last when it reaches
	// [Limits.Tombstones] or another limit. Name the keys that must not come back after a node was absent, however many other
	// keys were deleted meanwhile. In a prefix, "*" stands for any text, as in "tenant:*:blocked:". A prefix must not be empty.
	//
	// Protected tombstones count toward the same limits, and are evicted only once they fill 15/16 of one, because other
	// deletions also need time to spread. The setting does not extend the retention period, persist anything, or apply to
	// ephemeral and announced entries. Set it on all nodes; it can be changed one node at a time.
	ProtectDeletions []string

	// Interval is the base interval for resolver retries (see [Timers.Resolve]) and for clients that poll with
	// [Gossip.Gossip]. A poll that finds nothing new returns after about one Interval, and the node reserves a
	// connection slot for the client for ten Intervals. Interval does not affect how quickly entries propagate. The
	// default is 200 ms, and the maximum is one day.
	Interval time.Duration

	// MaxPeers limits the number of outgoing links and, separately, the number of incoming links. If it is zero,
	// the constant [MaxPeers] is used. With a limit of 1, a cluster of more than three nodes may fail to form.
	// Up to 4*MaxPeers+16 incoming links may be open, including those not yet admitted, of which the oldest is closed first.
	// As many calls of Transport.Dial may be in progress, and further dials fail.
	MaxPeers int

	// DialOnly declares that other nodes cannot connect to this node, for example because it is behind NAT or a
	// firewall. The node keeps links to two members that do accept connections, which are called its hubs. It reads,
	// writes and answers calls like any other member, and its failure is detected, but it is never dialed, and it forwards
	// entries only if they have no other path. Its descriptor has no address unless the application sets one. At least one
	// node of the cluster must not set DialOnly, and the Resolvers must name one. The node is not ready without a link.
	DialOnly bool

	// MaxDialOnlyPeers limits the number of links from nodes that set DialOnly. These links do not count toward
	// MaxPeers. Beyond the limit, the node refuses such a peer, which then tries another hub. If MaxDialOnlyPeers
	// is zero, [DefaultMaxDialOnlyPeers] is used.
	MaxDialOnlyPeers int

	// Parents is the number of peers that push each writer's entries to this node. Each writer's entries spread
	// along a tree of links, and these peers are the node's parents in that tree. It must be 1 or 2; the default is
	// 1. Nodes in a cluster may use different values.
	//
	// With 2, the node receives most entries twice, which roughly doubles its incoming traffic but reduces tail
	// latency: an entry that is lost or delayed on one link still arrives over the other. In a cluster of 1,000
	// nodes where 5% of frames are delayed by four times the link latency, 99% of entries arrive within 6 times the
	// link latency instead of 9.
	Parents int

	// KeepSentinel makes this node publish and refresh [KeyClusterID] and [KeySentinel], which other nodes use to
	// detect partitions. It requires a ClusterID. If no node sets KeepSentinel, the node with the lowest ID
	// publishes both keys.
	KeepSentinel bool

	// DrainUntilReady makes the node appear as draining to the other members until it is ready, so that they choose
	// it for no work while it does not have the cluster's data. A member can still call it, deliberately or because the node
	// has restarted since it was chosen, so a handler should begin with [Gossip.WaitReady]. See also [Gossip.CheckReady] and
	// [Gossip.SetDraining].
	DrainUntilReady bool

	// Logger receives the node's log records. If it is nil, the node does not log. See [Observer] for how its
	// handler is called.
	Logger *slog.Logger

	// Observer, if not nil, is notified of link events and rejected entries.
	Observer *Observer

	// Seed seeds the protocol's random number generator. If it is zero, the node chooses a random seed and logs it.
	Seed uint64

	Limits Limits // size and memory limits
	Timers Timers // timeouts and intervals
}

// Limits bounds the data that a node accepts and holds. A zero field selects the default, and a negative field is
// an error. All nodes should use the same values, but Key, Value and Frame can be changed one node at a time. A
// node misses an entry that exceeds them, logs a warning, and counts the entry in [Status.Withheld]. Its readers keep
// the previous value until the limit is raised. With a peer of release 3 or earlier, such an entry closes the link
// instead.
//
// A Transport may have a lower frame size limit than Frame (see [transport.FrameLimiter]). The node then sends
// smaller frames, and a write that does not fit in one returns [ErrTooLarge] even if it is within Key and Value.
type Limits struct {
	// Key is the maximum size of a key, in bytes. The default is 1 KiB.
	Key int

	// Value is the maximum size of a value, in bytes. The default is 1 MiB.
	Value int

	// Frame is the maximum size of a frame (one message between nodes), in bytes. It must be at least Key plus
	// Value plus 8 KiB. The default is 2 MiB.
	Frame int

	// Infos is the number of entries at which the node rejects local writes of new keys. It accepts up to 25% more
	// from peers. Beyond that, it forwards new keys without storing them, and fetches them within 30 seconds once it has
	// capacity again. The node logs a warning at 80% of the limit. The default is 1,048,576.
	Infos int

	// Origins is the number of origins at which this node refuses nodes that want to join. An origin is one run of a
	// node, from start to stop, and counts for as long as one of its entries, tombstones or expired entries remains.
	// The default allows for an origin per record that the other limits permit, so past runs cannot block a join.
	//
	// The node logs a warning at 80% of the limit. At the limit, it makes room for a joining node by evicting a past run
	// that has no live entry: first those with only expired entries, then those with only tombstones of reserved keys,
	// such as a departed member's descriptor, and then the others, oldest first. If no run qualifies, the joining
	// node gets an error from [Gossip.WaitJoined], as does one whose own limit is too low for the cluster. Members keep
	// their links in either case. They admit a node that has a higher limit, so a rolling update can raise it.
	Origins int

	// Commands is the maximum number of calls, such as writes, that can be queued for the event loop, including
	// calls made before Run. The default is 65,536.
	Commands int

	// CommandBytes is the maximum total size of the queued calls, in bytes. The default is 64 MiB.
	CommandBytes int

	// Tombstones is the maximum number of tombstones that the node retains. Beyond this limit, it evicts tombstones, once they
	// have been sent to its peers. Those of ephemeral entries go first, because those entries expire anyway. Then it evicts
	// the oldest under the key prefix that seems to have the most, and those of [Config.ProtectDeletions] last. Those
	// evictions are counted in [Stats.TombstonesEvicted]. The node logs a warning at 80%; see [Status.BusyPrefix].
	//
	// The tombstones of announced entries, called withdrawals, never evict others. They may use the room that the others
	// leave, and half of this limit in any case, so the total can exceed the limit by half. The oldest are evicted first;
	// see [Status.WithdrawalRetention]. If [Timers.TombstoneTTL] is less than an hour, withdrawals are ordinary tombstones.
	//
	// If Tombstones is zero, the node retains 131,072 tombstones that are older than [Timers.TombstoneTTL] for the full
	// retention period (see [Timers]), up to as many of ephemeral entries, and 262,144 withdrawals. It also retains younger
	// tombstones, up to 1.25 times Infos in total. Up to that number also wait to be sent, so a burst of deletions reaches every peer.
	//
	// Tombstones may take 3/16 of Bytes, or more while they and the live entries together stay within 23/16. Expired
	// entries have their own budget: 1/16 of Bytes, and the lower of 65,536 and 1.25 times Infos. The tombstones of
	// ephemeral entries may always take another 1/16, and withdrawals another 3/16. After a limit has been lowered, the tombstones
	// that the last run retained are kept in addition to the budget, until new deletions have filled it.
	Tombstones int

	// Bytes limits the total size of the live entries. An entry counts its key, its value and [EntryOverhead].
	// Every node holds every entry, so the lowest Bytes of any live member applies to all writers: a write that
	// would raise the total above it is refused with a [*LimitError]. Deletions, and writes that do not enlarge an
	// entry, are never refused for their size. If the cluster already holds more when this node joins, the limit does not
	// apply to other writers until the entries fit.
	//
	// Ephemeral entries, counters and the bookkeeping of events have a reserve: they may exceed Bytes, WriterBytes and
	// Infos by an eighth. Counters may use only three quarters of the reserve.
	//
	// The node accepts up to 25% more from its peers, because they write concurrently. Tombstones and expired
	// entries have a separate budget; see Tombstones. To size a process, see docs/operations.md.
	//
	// The node logs a warning at 80% of the limit. If Bytes is zero, it warns from 512 MiB on, and the limit is
	// 4 GiB, or 1 GiB on a 32-bit platform.
	Bytes int64

	// WriterBytes is this node's quota: the maximum size of the live entries that were last written under its node
	// ID, counted as for Bytes. It keeps one writer from using up the room of all others. The node logs a warning
	// at 80% of the quota. Zero means no quota.
	WriterBytes int64

	// WriteRate is the maximum number of writes per second that this node accepts from the application, with bursts
	// of up to one second's worth. Beyond it, a write waits, or with NoWait returns a [*LimitError]. Deletions
	// do not count, and the writes that may use the reserve (see Bytes) are counted separately. Zero means no limit.
	WriteRate int
}

// Timers holds a node's timeouts and intervals. A zero field selects the default, and a negative field is an error.
// Other values are clamped to these ranges:
//
//	Ping                  1 ms to a day
//	Resolve               1 µs to a day
//	Advert, Graft, Pace   1 µs to a minute, and Pace no longer than Ping
//	Quiet                 at most 25 times Ping, and at most 25 s
//	Sentinel, ClusterID   1 ms to ten years
//	all others            1 µs to ten years
//
// Nodes retain a tombstone for 30 times TombstoneTTL, which is called the retention period, unless
// [Limits.Tombstones] or [Limits.Origins] forces them to evict it sooner. A node that is offline or partitioned for
// longer than the retention period can bring deleted keys back.
//
// During its first TombstoneTTL, a tombstone also blocks writes of an older [WriteOptions.Version]. An
// expired entry blocks older versions for TombstoneTTL as well. All nodes should use the same TombstoneTTL; to
// raise it, do a rolling restart.
type Timers struct {
	// Ping is the interval between heartbeats on an idle link, unless Quiet applies. The link is closed if a heartbeat
	// is two intervals late. Two nodes with different values send at the shorter one, so Ping can be changed one node at
	// a time, unless a peer runs release 3 or earlier. The default is 1 s.
	Ping time.Duration

	// Advert is how long a small advert of new entries may be delayed, so that it can share a frame with
	// other data. The default is 20 ms.
	Advert time.Duration

	// Graft is how long the node waits for an entry that a peer has advertised, but not sent, before it requests the
	// entry from that peer. The default is 10 ms.
	Graft time.Duration

	// Pace limits the send rate of a busy link. After a burst of two frames, the link sends one frame per Pace, or
	// two per Pace once the cluster is stable. The default is 10 ms.
	//
	// If Config.Clock is a [clock.Manual] and Advert, Graft and Pace are all zero, the node sends, advertises and
	// requests entries without any delay.
	Pace time.Duration

	// Resolve is the minimum interval between two rounds of resolver queries. The node keeps querying its resolvers
	// for as long as it runs. The default is 5 times [Config.Interval].
	Resolve time.Duration

	// TombstoneTTL determines how long tombstones are retained: the retention period is 30 times this value. The
	// default is [DefaultTombstoneTTL].
	TombstoneTTL time.Duration

	// MaxSkew is the tolerated clock skew. A received timestamp that is further in the future than MaxSkew does not
	// advance this node's hybrid logical clock. The default is 500 ms.
	MaxSkew time.Duration

	// Sentinel is the TTL of [KeySentinel], which is refreshed every half TTL. The default is 10 s. With that value,
	// and without KeepSentinel, a cluster whose links are quiet refreshes it about once per Quiet, and lengthens its TTL.
	Sentinel time.Duration

	// ClusterID is the TTL of [KeyClusterID], which is refreshed every half TTL. The default is 2 min.
	ClusterID time.Duration

	// Dial is the timeout for dialing a peer and for querying a Resolver. The default is 5 s for a dial and 15 s
	// for a Resolver.
	Dial time.Duration

	// Shutdown is how long a stopping node waits for callbacks and plugins to return, and for peers to confirm its
	// last writes. The default is 5 s.
	Shutdown time.Duration

	// Quiet is the longest time for which a link carries no frame. Once the membership has not changed for ten ping
	// intervals, only a node's two neighbors on the ring exchange frequent heartbeats with it, and detect its failure as
	// quickly as all of its peers would. Lower Quiet if a proxy or firewall closes idle connections sooner. A value below
	// four times Ping keeps one heartbeat per Ping on every link of this node. The default and maximum is 25 times Ping,
	// but at most 25 s.
	Quiet time.Duration

	// MaxTTL is the former name of TombstoneTTL. New returns an error if both are set and differ.
	//
	// Deprecated: Use TombstoneTTL.
	MaxTTL time.Duration
}

// DefaultTombstoneTTL is the default value of [Timers.TombstoneTTL]. It is one day, so tombstones are retained for
// 30 days.
const DefaultTombstoneTTL time.Duration = core.DefaultTombstoneTTL

const (
	frameOverhead = core.FrameOverhead
	minFrame      = 64 << 10    // frame size, in bytes, that every Transport must support
	frameItems    = 1 << 16     // maximum number of items in each repeated field of a frame
	maxFiniteTTL  = 100 * years // an entry with a longer TTL never expires
	defaultDial   = 5 * time.Second
	day           = 24 * time.Hour
	years         = 365 * day

	defaultBytes     int64 = min(core.DefaultBytes, math.MaxInt/2+1) // 4 GiB, or 1 GiB on a 32-bit platform
	defaultWarnBytes int64 = 512 << 20
)

// complete returns a copy of c with defaults filled in. If c is invalid, the error lists every problem.
func (c Config) complete() (Config, error) {
	var bad problems
	bad.addIf(c.Transport == nil, "no Transport")
	if c.Transport != nil {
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
	c.ProtectDeletions = slices.Clone(c.ProtectDeletions)
	bad.addIf(slices.Contains(c.ProtectDeletions, ""), "ProtectDeletions contains an empty prefix")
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
	bad.fill("MaxDialOnlyPeers", &c.MaxDialOnlyPeers, DefaultMaxDialOnlyPeers)
	bad.fill("Parents", &c.Parents, 1)
	bad.addIf(c.Parents > 2, "Parents is %d, want 1 or 2", c.Parents)

	l := &c.Limits
	bad.fill("Limits.Key", &l.Key, 1<<10)
	bad.fill("Limits.Value", &l.Value, 1<<20)
	bad.fill("Limits.Frame", &l.Frame, 2<<20)
	bad.fill("Limits.Infos", &l.Infos, 1<<20)
	bad.fill("Limits.Origins", &l.Origins, 0)
	bad.fill("Limits.Tombstones", &l.Tombstones, 0)
	bad.fill("Limits.Commands", &l.Commands, 1<<16)
	bad.fill("Limits.CommandBytes", &l.CommandBytes, 64<<20)
	bad.fill("Limits.WriteRate", &l.WriteRate, 0)
	bad.fillBytes("Limits.Bytes", &l.Bytes, defaultBytes)
	bad.fillBytes("Limits.WriterBytes", &l.WriterBytes, 0)
	for _, count := range []*int{
		&c.MaxPeers, &c.MaxDialOnlyPeers, &l.Infos, &l.Origins, &l.Tombstones, &l.Commands, &l.WriteRate,
	} {
		*count = min(*count, maxCount)
	}
	l.Origins = cmp.Or(l.Origins, l.defaultOrigins())
	info := int64(l.Key) + int64(l.Value) // may not fit in a 32-bit int
	bad.addIf(int64(l.Frame) < info+frameOverhead, "Limits.Frame (%d bytes) is too small for the largest entry: "+
		"Key %d and Value %d require %d", l.Frame, l.Key, l.Value, info+frameOverhead)
	bad.addIf(int64(l.CommandBytes) < info, "Limits.CommandBytes (%d bytes) is too small for the largest entry: "+
		"Key %d and Value %d require %d", l.CommandBytes, l.Key, l.Value, info)

	t := &c.Timers
	bad.fillDuration("Timers.Ping", &t.Ping, time.Second, time.Millisecond, day)
	maxQuiet := time.Duration(core.MaxQuiet(int64(t.Ping)))
	bad.fillDuration("Timers.Quiet", &t.Quiet, maxQuiet, 1, maxQuiet)
	_, isManual := plugin.As[clock.Manual](c.Clock)
	isImmediate := isManual && t.Advert == 0 && t.Graft == 0 && t.Pace == 0
	bad.fillDuration("Timers.Advert", &t.Advert, 20*time.Millisecond, time.Microsecond, time.Minute)
	bad.fillDuration("Timers.Graft", &t.Graft, 10*time.Millisecond, time.Microsecond, time.Minute)
	if !isImmediate {
		bad.fillDuration("Timers.Pace", &t.Pace, 10*time.Millisecond, time.Microsecond, time.Minute)
	}
	bad.fillDuration("Timers.Resolve", &t.Resolve, min(5*c.Interval, day), time.Microsecond, day)
	bad.addIf(t.MaxTTL != 0 && t.TombstoneTTL != 0 && t.MaxTTL != t.TombstoneTTL,
		"Timers.TombstoneTTL (%v) differs from its deprecated alias Timers.MaxTTL (%v)", t.TombstoneTTL, t.MaxTTL)
	bad.addIf(t.MaxTTL < 0, "negative Timers.MaxTTL (deprecated alias of TombstoneTTL): %v", t.MaxTTL)
	bad.fillDuration("Timers.TombstoneTTL", &t.TombstoneTTL, cmp.Or(t.MaxTTL, DefaultTombstoneTTL),
		time.Microsecond, 10*years)
	t.MaxTTL = t.TombstoneTTL
	bad.fillDuration("Timers.MaxSkew", &t.MaxSkew, 500*time.Millisecond, time.Microsecond, 10*years)
	bad.fillDuration("Timers.Sentinel", &t.Sentinel, core.DefaultSentinelTTL, time.Millisecond, 10*years)
	bad.fillDuration("Timers.ClusterID", &t.ClusterID, 2*time.Minute, time.Millisecond, 10*years)
	bad.fillDuration("Timers.Dial", &t.Dial, defaultDial, time.Microsecond, 10*years)
	bad.fillDuration("Timers.Shutdown", &t.Shutdown, 5*time.Second, time.Microsecond, 10*years)

	bad.addIf(c.KeepSentinel && c.ClusterID == "", "KeepSentinel without a ClusterID")
	bad.addIf(c.KeepSentinel && c.ClusterID == core.DefaultSentinel,
		"KeepSentinel cannot be used with ClusterID %q, which is reserved for the default sentinel", c.ClusterID)
	bad.addIf(!utf8.ValidString(c.ClusterID), "ClusterID %q is not UTF-8", c.ClusterID)
	if c.Name != "" {
		problem := remote.NameProblem(c.Name)
		bad.addIf(problem != "", "Name %s %s", quoted(c.Name), problem)
		if c.NodeID == 0 && !c.KeepNodeID {
			c.NodeID = MakeNodeID(c.Name)
		}
	}
	if c.Zone != "" {
		problem := remote.NameProblem(c.Zone)
		bad.addIf(problem != "", "Zone %s %s", quoted(c.Zone), problem)
	}
	limit := min(wire.MaxText, l.Value)
	bad.addIf(len(c.ClusterID) > limit, "ClusterID has %d bytes, but the limit is %d", len(c.ClusterID), limit)
	if len(bad) > 0 {
		return c, fmt.Errorf("%w: %w", ErrConfig, errors.Join(bad...))
	}
	return c, nil
}

// defaultOrigins returns the default of l.Origins, which depends on the other limits.
func (l *Limits) defaultOrigins() int {
	others := core.Limits{Infos: l.Infos, Spare: l.Infos / 4, Tombstones: l.Tombstones, Bytes: l.Bytes}
	return others.DefaultOrigins()
}

// spareOrigins returns the number of origins above l.Origins that the node accepts from its peers. A low limit does
// not lower the total, so that a member is not cut off when other members admit nodes.
func (l *Limits) spareOrigins() int { return max(l.defaultOrigins()-l.Origins, l.Origins/4) }

// problems collects the errors found while validating a Config.
type problems []error

func (p *problems) addIf(failed bool, format string, args ...any) {
	if failed {
		*p = append(*p, fmt.Errorf(format, args...))
	}
}

// fillDuration sets *field to value if it is zero, and then clamps it to the range [lower, upper]. The lower bound
// keeps a timer from consuming the CPU, and the upper bound keeps sums and multiples from overflowing. A negative
// field is recorded as a problem.
func (p *problems) fillDuration(name string, field *time.Duration, value, lower, upper time.Duration) {
	p.addIf(*field < 0, "negative %s: %v", name, *field)
	if *field == 0 {
		*field = value
	}
	*field = min(max(*field, lower), upper)
}

// maxNumber is the upper bound for the integer fields of a Config, chosen so that sums and small multiples do not
// overflow.
const maxNumber = 1 << 60

// maxCount does the same for counts on a 32-bit platform, where it is 268,435,456. Larger counts are lowered instead
// of rejected, because they are valid on other platforms, and no 32-bit process can hold that many items.
const maxCount = math.MaxInt/8 + 1

// fill sets *field to value if it is zero. A negative or excessive field is recorded as a problem.
func (p *problems) fill(name string, field *int, value int) {
	p.addIf(*field < 0, "negative %s: %v", name, *field)
	p.addIf(int64(*field) > maxNumber, "%s is too large: %v", name, *field)
	if *field == 0 {
		*field = value
	}
}

// fillBytes is like fill, for a number of bytes that may not fit in an int.
func (p *problems) fillBytes(name string, field *int64, value int64) {
	p.addIf(*field < 0, "negative %s: %v", name, *field)
	*field = min(cmp.Or(*field, value), maxNumber) // math.MaxInt64 is a common way to ask for no limit
}

// frameLimits holds the size limits for incoming and outgoing frames.
type frameLimits struct {
	peers wire.Limits // limits for frames received from peers
	frame int         // maximum size of a frame that this node sends, in bytes
	info  int         // maximum combined size of an entry's key and value, in bytes
}

// newFrameLimits derives a node's frame limits from cfg. Outgoing frames are limited by Limits.Frame or by the
// Transport's maximum frame size, whichever is smaller.
//
// With a small Transport limit, Limits.Key and Limits.Value may allow entries that do not fit in a frame. The
// function New accepts that configuration for backward compatibility, and because it works as long as no such entry
// is written. Sending such an entry would close each of the writer's links, and would do so again after every
// reconnect, so checkInfo rejects the write instead.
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

// decode decodes raw, a frame received from a peer, into f. A client that writes with a unary call is held to the
// same entry size limit as a local write, because this node has to forward the entry.
func (l *frameLimits) decode(a *wire.Assembler, f *wire.Frame, raw []byte) error {
	if err := a.Decode(f, raw, l.peers); err != nil || f.Exchange == nil {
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

// maxOpenLinks returns the maximum number of open incoming links (but see Gossip.maxAccepted), which is also the
// maximum number of dials in progress. The limit is higher than MaxPeers, so that a surplus peer can connect and be
// redirected to another node, but low enough that such connections use few resources.
func (c *Config) maxOpenLinks() int { return 4*c.MaxPeers + 16 }
