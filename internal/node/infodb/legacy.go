package infodb

import (
	"cmp"
	"math"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file reads legacy chunks, which are those without a chunkMeta.
//
// Such chunks can hold tombstones that their writer had already garbage-collected. Restoring such a tombstone would
// delete a key that has been written again since, so legacy chunks are read with the retention rules of their
// writer. The node then rewrites the store in the current format.

// legacyUptimeKey is the reserved key of a counter of the cluster's uptime. If legacy chunks have that entry, it gives the
// age of their tombstones.
const legacyUptimeKey = "network-uptime"

// legacyClock reconstructs from the uptime counter how long the cluster ran while the legacy chunks were written.
type legacyClock struct {
	tombstoneTTL, ping int64  // Timers.TombstoneTTL and Timers.Ping, in nanoseconds
	count              uint64 // highest value of the counter so far, or 0 if no chunk has had it
	runTime            int64  // nanoseconds since the first chunk that had the counter
}

// advance updates the clock from the entries of the next legacy chunk, and returns the run time at which that chunk
// was written.
func (c *legacyClock) advance(infos []wire.Info) int64 {
	const countsPerTTL = 24
	for i := range infos {
		if infos[i].Key() != legacyUptimeKey {
			continue
		}
		first, _, _ := strings.Cut(infos[i].Value(), " ")
		count, err := strconv.ParseUint(first, 10, 40)
		// Skip a count that has not increased. A lower count comes from a stale chunk left by a crash.
		if err != nil || count <= c.count {
			continue
		}
		if c.count != 0 {
			more := int64(min(count-c.count, countsPerTTL))
			c.runTime = min(c.runTime+more*max(c.tombstoneTTL/countsPerTTL, c.ping), math.MaxInt64/4)
		}
		c.count = count
	}
	return c.runTime
}

// The method age makes rec older by the time that has passed since its chunk was written. rec is a tombstone or
// expired record from a legacy chunk. The result is false if the chunk's writer would have discarded rec by now.
func (c *legacyClock) age(rec *core.Record, from *chunkTimes, now core.Now) bool {
	switch {
	case rec.State == wire.Expired && (rec.TTL() == 0 || rec.Stamp().Logical > 0):
		// The node that wrote the chunk dropped this entry because its peers did not have it. Discard the record,
		// because it does not stand for a deletion.
		return false
	case c.count == 0:
		// In a store without the uptime counter, a tombstone has a TTL that runs on the wall clock.
		age := ageAt(now.Wall, from.at, now.Mono-rec.Born)
		return rec.State != wire.Tombstone || rec.TTL() == 0 || age < rec.TTL()
	}
	rec.Born -= c.runTime - from.uptime
	return rec.RetainedUntil(now.Mono, c.tombstoneTTL) > now.Mono
}

// isLaterInLegacy reports whether rec, which comes from a legacy chunk, replaces old, which comes from a chunk with
// a lower number.
func isLaterInLegacy(old, rec *core.Record, oldFrom, from *chunkTimes) bool {
	if from.at > oldFrom.at { // rec's chunk was written later, so it is not a leftover from a crash
		return true
	}
	// If both records are the same write, prefer the later state, because the entry may have expired in between.
	return cmp.Or(core.Compare(old, rec), cmp.Compare(old.State, rec.State)) <= 0
}
