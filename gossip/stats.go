package gossip

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// Stats counts what a node has done since New. No field ever decreases.
type Stats struct {
	FramesSent, FramesReceived uint64 // over links, and for callers of Gossip
	BytesSent, BytesReceived   uint64 // of these frames, without the overhead of the transport

	InfosReceived uint64 // in frames; an info counts each time it arrives
	InfosTaken    uint64 // received infos that were new, without deletions
	InfosRefused  uint64 // infos that this node refused: of peers, and its own
	InfosExpired  uint64 // infos whose lifetime has ended on this node

	// InfosOutdated is always 0.
	//
	// Deprecated: Nodes no longer drop infos that their peers lack.
	InfosOutdated uint64

	// TombstonesEvicted counts the deletions that this node forgot early, because of Limits.Tombstones or
	// Limits.Origins. A node that has missed such a deletion can bring the key back.
	TombstonesEvicted uint64

	// RetentionExceeded counts the signs that a node was absent for longer than deletions are retained, so that
	// deleted keys may come back: this node started with a Store that old, or received an unknown info older
	// than a deletion that it has collected. The latter counts at most once per 24th of Timers.TombstoneTTL.
	RetentionExceeded uint64

	// Delays counts the infos of other nodes by how long ago they were written when they came here: Delays[i]
	// those of more than DelayBound(i-1) and at most DelayBound(i), the last one all that are older. The
	// times are as exact as the clocks of the nodes agree. Infos that were there before this node joined are
	// left out. Those of AddInfoAt count from the call, not from their version.
	Delays [DelayBuckets]uint64

	DelaySum time.Duration // of all infos in Delays, an hour at most for each

	// Grafts counts how often this node had to ask for infos that a peer had announced, since they
	// did not come by themselves in time.
	Grafts uint64

	Dials          uint64   // attempts
	DialsFailed    uint64   // including dials that timed out
	Accepts        uint64   // links that peers have dialled, including refused ones
	AcceptsDropped uint64   // links closed before they were admitted, because too many were open
	Redirected     uint64   // peers sent to other nodes, because this node was full
	RedirectedUs   uint64   // times that a peer sent this node to others
	Refused        Refusals // links that this node refused or ended
	RefusedUs      Refusals // links that a peer refused or ended

	Callbacks          uint64 // calls of callbacks
	CallbacksCoalesced uint64 // updates skipped because a newer one of the same key came first
	CallbackPanics     uint64 // calls that panicked or ended their goroutine
	WatchDropped       uint64 // events dropped by watches with WatchOptions.Every

	BadSystemConfigs uint64 // values under KeySystemConfig that do not decode

	CommandsDropped uint64 // calls like AddInfo that the node did not process before it stopped
	EventsDropped   uint64 // events lost because the Logger or Observer was slow or panicked
	ClocksAhead     uint64 // infos with a stamp more than Timers.MaxSkew ahead
	LimitHits       uint64 // times that Limits.Infos or Limits.Origins kept out data of a peer
	ResolverErrors  uint64 // calls of a Resolver that failed, timed out or panicked
	StoreErrors     uint64 // writes to the Store that failed
}

// DelayBuckets is how many counts Stats.Delays has.
const DelayBuckets = 18

// DelayBound returns the longest time that Stats.Delays[i] counts: 250 µs for the first, and twice
// that of the one before for each other; 16.384 s for the last but one.
func DelayBound(i int) time.Duration { return 250 * time.Microsecond << i }

// longestDelay is the most that DelaySum counts for an info. With a wrong clock, one may seem to take
// decades, and the sum of many would overflow.
const longestDelay = time.Hour

// addDelay counts an info that came here d nanoseconds after it was written.
func (c *counters) addDelay(d int64) {
	n := max(0, d-1) / int64(DelayBound(0))
	c.delays[min(bits.Len64(uint64(n)), DelayBuckets-1)].Add(1)
	c.delaySum.Add(min(max(d, 0), int64(longestDelay)))
}

// Refusals counts refused and ended links by reason.
type Refusals struct {
	Busy          uint64 // no room for another link, or a limit reached
	OtherCluster  uint64 // see ErrOtherCluster
	Version       uint64 // see ErrVersion
	Self          uint64 // both ends are the same node
	DuplicateLink uint64 // the two nodes have a link already
	DuplicateNode uint64 // a newer start of a node with the same ID is known
	Corrupt       uint64 // see ErrCorrupt
	Misbehaved    uint64 // see ErrMisbehaved
	Unauthorized  uint64 // see ErrUnauthorized
	Leaving       uint64 // one of the nodes has left
	NotMember     uint64 // see ErrNotMember
	WrongNodeID   uint64 // see ErrWrongNodeID
	Barred        uint64 // see ErrBarred
	Other         uint64 // no reason given, or one that this node does not know
}

// counters are the atomic counters behind Stats.
type counters struct {
	framesSent, framesReceived, bytesSent, bytesReceived  atomic.Uint64
	infosReceived, infosTaken, infosRefused, infosExpired atomic.Uint64
	tombstonesEvicted, retentionExceeded                  atomic.Uint64
	dials, dialsFailed, accepts, acceptsDropped           atomic.Uint64
	redirected, redirectedUs                              atomic.Uint64
	refused, refusedUs                                    refusals
	callbacks, callbacksCoalesced, callbackPanics         atomic.Uint64
	watchDropped                                          atomic.Uint64
	badSystemConfigs                                      atomic.Uint64
	commandsDropped, eventsDropped                        atomic.Uint64
	clocksAhead, limitHits, resolverErrors, storeErrors   atomic.Uint64
	grafts                                                atomic.Uint64
	delays                                                [DelayBuckets]atomic.Uint64
	delaySum                                              atomic.Int64
}

func (c *counters) load() Stats {
	var delays [DelayBuckets]uint64
	for i := range delays {
		delays[i] = c.delays[i].Load()
	}
	return Stats{
		Delays:             delays,
		DelaySum:           time.Duration(c.delaySum.Load()),
		Grafts:             c.grafts.Load(),
		FramesSent:         c.framesSent.Load(),
		FramesReceived:     c.framesReceived.Load(),
		BytesSent:          c.bytesSent.Load(),
		BytesReceived:      c.bytesReceived.Load(),
		InfosReceived:      c.infosReceived.Load(),
		InfosTaken:         c.infosTaken.Load(),
		InfosRefused:       c.infosRefused.Load(),
		InfosExpired:       c.infosExpired.Load(),
		TombstonesEvicted:  c.tombstonesEvicted.Load(),
		RetentionExceeded:  c.retentionExceeded.Load(),
		Dials:              c.dials.Load(),
		DialsFailed:        c.dialsFailed.Load(),
		Accepts:            c.accepts.Load(),
		AcceptsDropped:     c.acceptsDropped.Load(),
		Redirected:         c.redirected.Load(),
		RedirectedUs:       c.redirectedUs.Load(),
		Refused:            c.refused.load(),
		RefusedUs:          c.refusedUs.load(),
		Callbacks:          c.callbacks.Load(),
		CallbacksCoalesced: c.callbacksCoalesced.Load(),
		CallbackPanics:     c.callbackPanics.Load(),
		WatchDropped:       c.watchDropped.Load(),
		BadSystemConfigs:   c.badSystemConfigs.Load(),
		CommandsDropped:    c.commandsDropped.Load(),
		EventsDropped:      c.eventsDropped.Load(),
		ClocksAhead:        c.clocksAhead.Load(),
		LimitHits:          c.limitHits.Load(),
		ResolverErrors:     c.resolverErrors.Load(),
		StoreErrors:        c.storeErrors.Load(),
	}
}

// refusals counts by wire.Refusal. Reasons that this node does not know count as NoRefusal.
type refusals [wire.Barred + 1]atomic.Uint64

func (r *refusals) add(reason wire.Refusal) {
	if reason < 0 || int(reason) >= len(r) {
		reason = wire.NoRefusal
	}
	r[reason].Add(1)
}

func (r *refusals) load() Refusals {
	return Refusals{
		Busy:          r[wire.Busy].Load(),
		OtherCluster:  r[wire.OtherCluster].Load(),
		Version:       r[wire.Version].Load(),
		Self:          r[wire.Self].Load(),
		DuplicateLink: r[wire.DuplicateLink].Load(),
		DuplicateNode: r[wire.DuplicateNode].Load(),
		Corrupt:       r[wire.Corrupt].Load(),
		Misbehaved:    r[wire.Misbehaved].Load(),
		Unauthorized:  r[wire.Unauthorized].Load(),
		Leaving:       r[wire.Leaving].Load(),
		NotMember:     r[wire.NotMember].Load(),
		WrongNodeID:   r[wire.WrongNodeID].Load(),
		Barred:        r[wire.Barred].Load(),
		Other:         r[wire.NoRefusal].Load(),
	}
}
