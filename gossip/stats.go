package gossip

import (
	"time"
)

// Stats holds counters of a node's activity since [New], as returned by [Gossip.Stats]. The counters never
// decrease. For the node's current state, see [Status].
type Stats struct {
	FramesSent, FramesReceived uint64 // frames on links and in calls to Gossip.Gossip
	BytesSent, BytesReceived   uint64 // total size of those frames, excluding transport overhead

	// These counters break down BytesSent by the zone of the receiver (see [Config.Zone]). Bytes count toward
	// BytesSentUnknownZone if either node has no zone, if the peer's descriptor has not arrived yet, or if the
	// receiver is a polling client.
	BytesSentSameZone, BytesSentOtherZone, BytesSentUnknownZone uint64

	InfosSent     uint64 // entries sent to peers, counted once per peer
	InfosReceived uint64 // entries received from peers, including duplicates
	InfosTaken    uint64 // received entries that were new to this node, excluding deletions
	InfosRefused  uint64 // local or remote entries that this node rejected
	InfosExpired  uint64 // entries that reached the end of their TTL on this node

	// WritesLimited counts the local writes that failed because the node had reached one of its [Limits] on bytes,
	// entries, rate or queued calls. It includes writes whose context expired while they waited for a limit, and
	// each refused attempt to publish a counter or refresh an entry. It does not include invalid input, such as a
	// value that exceeds [Limits.Value] or [KeyOptions.MaxSize].
	WritesLimited uint64

	// TombstonesEvicted counts the exposed tombstones, those that an absent node may need, that this node evicted because
	// of [Limits.Tombstones], [Limits.Bytes] or [Limits.Origins]. A node that missed one of those deletions can bring the key
	// back. Evicting other tombstones is normal, and is not counted.
	TombstonesEvicted uint64

	// WithdrawalsEvicted counts the withdrawals, or tombstones of announced entries, that this node evicted early.
	// Such evictions are routine if many users log out, and are harmless unless a node is cut off for longer than
	// [Status.WithdrawalRetention]. The count includes the records of announced entries that ended because their
	// writer restarted.
	WithdrawalsEvicted uint64

	// RetentionExceeded counts signs that some node was out of contact for longer than tombstones are retained, in
	// which case deleted keys may reappear. The node counts these signs:
	//
	//   - It receives an unknown entry that is older than a tombstone that it has evicted, and that may have been deleted.
	//     This sign is counted at most 24 times per [Timers.TombstoneTTL].
	//   - It finds that it has missed withdrawals of announced entries, because its peers have evicted them or
	//     because they expired while its machine was suspended.
	RetentionExceeded uint64

	// VersionsBlocked counts the local writes with a [WriteOptions.Version] that had no effect because the key has a
	// timestamp more than [Timers.MaxSkew] in the future. The log names the keys; see [WriteOptions.Repair].
	VersionsBlocked uint64

	// Delays is a histogram of propagation delay, the time from a write on another node to its arrival at this
	// node. Delays[i] counts the entries whose delay was greater than DelayBound(i-1) and at most DelayBound(i);
	// the last bucket has no upper bound.
	//
	// The delays include any clock skew between the nodes. Entries written before this node joined are not counted.
	// With a [WriteOptions.Version], the delay is measured from the call, not from the version.
	Delays [DelayBuckets]uint64

	DelaySum time.Duration // sum of the delays in Delays, each capped at one hour

	// Grafts counts the times that this node had to request entries from a peer that had advertised them, because no
	// other peer had sent the entries within [Timers.Graft].
	Grafts uint64

	Dials          uint64   // attempts to open a link
	DialsFailed    uint64   // dials that failed or timed out
	Accepts        uint64   // incoming links, including refused ones
	AcceptsDropped uint64   // incoming links closed before admission because too many were open
	Redirected     uint64   // peers redirected to other nodes because this node was at capacity
	RedirectedUs   uint64   // times that a peer redirected this node
	Refused        Refusals // links that this node refused or closed
	RefusedUs      Refusals // links that a peer refused or closed

	Callbacks          uint64 // calls to application callbacks
	CallbacksCoalesced uint64 // updates superseded by a newer write before a callback saw them
	CallbackPanics     uint64 // callback calls that panicked or called runtime.Goexit
	WatchDropped       uint64 // events dropped because a watch's WatchOptions.Buffer was full

	BadSystemConfigs uint64 // values of KeySystemConfig that could not be decoded

	CommandsDropped uint64 // writes and other calls that were still queued when the node stopped
	EventsDropped   uint64 // events dropped because the Logger or Observer was slow or panicked
	ClocksAhead     uint64 // entries with a timestamp more than Timers.MaxSkew in the future
	LimitHits       uint64 // times that a peer's data was rejected because of Limits.Infos, Bytes or Origins
	ResolverErrors  uint64 // Resolver lookups and watches that failed, timed out or panicked
	StoreErrors     uint64 // failed writes to the Store; a call that does not return counts every 30 s
}

// DelayBuckets is the number of buckets in [Stats.Delays].
const DelayBuckets = 18

// DelayBound returns the inclusive upper bound of bucket i of [Stats.Delays]. The bounds start at 250 µs and double
// with each bucket, up to 16.384 s for the second to last. The last bucket is unbounded.
func DelayBound(i int) time.Duration { return 250 * time.Microsecond << i }

// longestDelay caps each delay that is added to Stats.DelaySum. With a badly wrong clock, a delay can appear to be
// decades, and a sum of such delays would overflow.
const longestDelay = time.Hour

// Refusals counts the links that were refused or closed, by reason.
type Refusals struct {
	Busy          uint64 // the node was at capacity, or had reached a limit
	OtherCluster  uint64 // the cluster IDs differ; see ErrOtherCluster
	Version       uint64 // the protocol versions are incompatible; see ErrVersion
	Self          uint64 // the node dialed itself
	DuplicateLink uint64 // the two nodes were already linked
	DuplicateNode uint64 // a newer incarnation with the same node ID is known
	Corrupt       uint64 // a frame could not be decoded; see ErrCorrupt
	Misbehaved    uint64 // a node violated the protocol; see ErrMisbehaved
	Unauthorized  uint64 // a node was not authorized; see ErrUnauthorized
	Leaving       uint64 // one of the nodes has left the cluster
	NotMember     uint64 // a node's name is not in Admission.Names; see ErrNotMember
	WrongNodeID   uint64 // a node's ID does not match its name; see ErrWrongNodeID
	Barred        uint64 // a node is banned; see ErrBarred
	Other         uint64 // no reason was given, or the reason is unknown to this release
	HubFull       uint64 // a hub was at its limit of dial-only peers; see Config.MaxDialOnlyPeers
}
