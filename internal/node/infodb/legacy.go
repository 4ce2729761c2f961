package infodb

import (
	"cmp"
	"math"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Released nodes leave deletions in their chunks after collecting them. Retaining those now would delete keys
// that have been written since, so legacy chunks are read by the rules of their writers. The node then
// rewrites the Store. See also legacyClock.age and isLaterInLegacy.

// legacyUptimeKey is KeyNetworkUptime, by which release 0e286598 ages its stored deletions.
const legacyUptimeKey = "network-uptime"

// legacyClock reconstructs for how long the network ran while legacy chunks were written.
type legacyClock struct {
	tombstoneTTL, ping int64  // of Timers
	count              uint64 // the highest value of legacyUptimeKey so far; 0: none
	runTime            int64  // nanoseconds since the first chunk that has the key
}

// advance takes the infos of the next legacy chunk, and returns the running time at which it was written.
func (c *legacyClock) advance(infos []wire.Info) int64 {
	const countsPerTTL = 24
	for i := range infos {
		if infos[i].Key() != legacyUptimeKey {
			continue
		}
		first, _, _ := strings.Cut(infos[i].Value(), " ")
		count, err := strconv.ParseUint(first, 10, 40)
		if err != nil || count <= c.count { // a crash may have left an older chunk behind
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

// age adds to the age of rec, which is not live, the time since its chunk was written. It reports whether
// the writer of the chunk still remembered rec.
func (c *legacyClock) age(rec *core.Record, from *chunkTimes, now core.Now) bool {
	switch {
	case rec.State == wire.Expired && (rec.TTL == 0 || rec.Stamp.Logical > 0):
		return false // the writer dropped this info because its peers did not have it: not a deletion
	case c.count == 0: // the first two releases: a tombstone has a lifetime, which runs on the wall clock
		age := ageAt(now.Wall, from.at, now.Mono-rec.Born)
		return rec.State != wire.Tombstone || rec.TTL == 0 || age < rec.TTL
	}
	rec.Born -= c.runTime - from.uptime
	return rec.RememberedUntil(now.Mono, c.tombstoneTTL) > now.Mono
}

// isLaterInLegacy reports whether rec, from a legacy chunk, replaces old, from a chunk before it.
func isLaterInLegacy(old, rec *core.Record, oldFrom, from *chunkTimes) bool {
	if from.at > oldFrom.at { // not left behind by a crash, so rec is what the node held last
		return true
	}
	// Of two equal records, take the later state: the info may have expired since the older chunk.
	return cmp.Or(core.Compare(old, rec), cmp.Compare(old.State, rec.State)) <= 0
}
