package gossip

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/pauses"
	"github.com/grapevine-go/grapevine/internal/node/watches"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// counters holds the atomic counters from which Stats is built. It is safe for concurrent use.
type counters struct {
	framesSent, framesReceived, bytesReceived             atomic.Uint64
	bytesSent                                             [zoneRelations]atomic.Uint64
	infosReceived, infosTaken, infosRefused, infosExpired atomic.Uint64
	tombstonesEvicted, retentionExceeded, versionsBlocked atomic.Uint64
	withdrawalsEvicted                                    atomic.Uint64
	dials, dialsFailed, accepts, acceptsDropped           atomic.Uint64
	redirected, redirectedUs                              atomic.Uint64
	refused, refusedUs                                    refusals
	watches                                               watches.Counters
	writesLimited                                         atomic.Uint64
	badSystemConfigs                                      atomic.Uint64
	commandsDropped, eventsDropped                        atomic.Uint64
	clocksAhead, limitHits, resolverErrors, storeErrors   atomic.Uint64
	grafts, infosSent                                     atomic.Uint64
	delays                                                [DelayBuckets]atomic.Uint64
	delaySum                                              atomic.Int64

	// These fields are not part of Stats. See the methods of hook.Host with the same names.
	pauses            pauses.Record
	dropsLargePackets atomic.Bool

	expectsWrites atomic.Bool // see hook.Host.ExpectsWrites
}

// addDelay records a propagation delay of d nanoseconds in the histogram.
func (c *counters) addDelay(d int64) {
	n := max(0, d-1) / int64(DelayBound(0))
	c.delays[min(bits.Len64(uint64(n)), DelayBuckets-1)].Add(1)
	c.delaySum.Add(min(max(d, 0), int64(longestDelay)))
}

func (c *counters) load() Stats {
	var delays [DelayBuckets]uint64
	for i := range delays {
		delays[i] = c.delays[i].Load()
	}
	same := c.bytesSent[sameZone].Load()
	other := c.bytesSent[otherZone].Load()
	unknown := c.bytesSent[unknownZone].Load()

	return Stats{
		BytesSentSameZone:    same,
		BytesSentOtherZone:   other,
		BytesSentUnknownZone: unknown,

		Delays:             delays,
		DelaySum:           time.Duration(c.delaySum.Load()),
		Grafts:             c.grafts.Load(),
		FramesSent:         c.framesSent.Load(),
		FramesReceived:     c.framesReceived.Load(),
		BytesSent:          same + other + unknown,
		BytesReceived:      c.bytesReceived.Load(),
		InfosSent:          c.infosSent.Load(),
		InfosReceived:      c.infosReceived.Load(),
		InfosTaken:         c.infosTaken.Load(),
		InfosRefused:       c.infosRefused.Load(),
		WritesLimited:      c.writesLimited.Load(),
		InfosExpired:       c.infosExpired.Load(),
		TombstonesEvicted:  c.tombstonesEvicted.Load(),
		WithdrawalsEvicted: c.withdrawalsEvicted.Load(),
		RetentionExceeded:  c.retentionExceeded.Load(),
		VersionsBlocked:    c.versionsBlocked.Load(),
		Dials:              c.dials.Load(),
		DialsFailed:        c.dialsFailed.Load(),
		Accepts:            c.accepts.Load(),
		AcceptsDropped:     c.acceptsDropped.Load(),
		Redirected:         c.redirected.Load(),
		RedirectedUs:       c.redirectedUs.Load(),
		Refused:            c.refused.load(),
		RefusedUs:          c.refusedUs.load(),
		Callbacks:          c.watches.Calls.Load(),
		CallbacksCoalesced: c.watches.Coalesced.Load(),
		CallbackPanics:     c.watches.Panics.Load(),
		WatchDropped:       c.watches.Dropped.Load(),
		BadSystemConfigs:   c.badSystemConfigs.Load(),
		CommandsDropped:    c.commandsDropped.Load(),
		EventsDropped:      c.eventsDropped.Load(),
		ClocksAhead:        c.clocksAhead.Load(),
		LimitHits:          c.limitHits.Load(),
		ResolverErrors:     c.resolverErrors.Load(),
		StoreErrors:        c.storeErrors.Load(),
	}
}

// refusals holds one counter for each wire.Refusal. Unknown reasons are counted under wire.NoRefusal.
type refusals [wire.HubFull + 1]atomic.Uint64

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
		HubFull:       r[wire.HubFull].Load(),
	}
}
