package gossip

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
)

// EntryOverhead is the number of bytes that an entry counts toward [Limits.Bytes] and [Limits.WriterBytes] in
// addition to its key and value.
const EntryOverhead = core.EntryOverhead

// Usage says which writers and key prefixes account for the bytes that a node holds.
type Usage struct {
	Infos int   // number of live entries
	Bytes int64 // their size, as counted for Limits.Bytes

	// Hidden is the number of entries in Infos that were announced by members that have failed. Reads do not return
	// them, but they count toward the limits, and are included in Writers and Prefixes, until they expire within an
	// hour. They are freed earlier if their member restarts, or is removed with the method Forget of members.View.
	// A node that has left without a link also counts the shared keys that it could not hand over.
	Hidden      int
	HiddenBytes int64 // their size, as counted for Limits.Bytes

	Writers  []WriterUsage // the ten largest writers, largest first
	Prefixes []PrefixUsage // the ten largest key prefixes, largest first
}

// WriterUsage describes the live entries that one node wrote, in any of its incarnations.
type WriterUsage struct {
	NodeID NodeID // see Info.NodeID
	Name   string // see Gossip.NodeName
	Infos  int    // number of entries
	Bytes  int64  // their size, as counted for Limits.Bytes
	Hidden int    // number of those entries that are hidden; see Usage.Hidden
}

// PrefixUsage describes the live entries whose keys have a common prefix.
type PrefixUsage struct {
	// Prefix is the start of the keys, up to and including the first colon or slash. A key that has neither is its
	// own prefix. If there are more than 4,096 prefixes, the small ones are summed under the empty Prefix. A prefix
	// that has more than 0.05% of the bytes is always counted separately.
	Prefix string

	Infos int   // number of entries
	Bytes int64 // their size, as counted for Limits.Bytes
}

const (
	usageRows   = 10   // maximum length of the lists in a Usage
	maxPrefixes = 4096 // maximum number of prefixes that a scan counts separately

	// usageLifePerEntry is how long the result of a scan is reused, per entry scanned. Scanning an entry takes
	// about a hundredth of this time, which bounds the share of a CPU that callers of Usage can consume.
	usageLifePerEntry = 10 * time.Microsecond
	// Scans of fewer than usageCacheFrom entries are cheap, and their results are not reused.
	usageCacheFrom = 10_000
)

// usageCache holds the result of the latest scan.
type usageCache struct {
	mu    sync.Mutex // held during a scan, so that concurrent callers share it
	usage Usage
	until int64 // monotonic time until which usage is reused
}

// Usage returns the largest writers and key prefixes. The caller may modify the result.
//
// Usage scans all entries, without delaying the node. To bound that cost, a node with more than 10,000 entries
// reuses the result for one second per 100,000 entries. [Gossip.Status] has the current totals.
func (g *Gossip) Usage() Usage {
	c := &g.usageCache
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := g.now().Mono; now >= c.until {
		c.usage = g.scanUsage()
		if c.usage.Infos > usageCacheFrom {
			c.until = now + int64(c.usage.Infos)*int64(usageLifePerEntry)
		}
	}
	u := c.usage
	u.Writers, u.Prefixes = slices.Clone(u.Writers), slices.Clone(u.Prefixes)
	return u
}

// numInfos returns the number of live entries, including the hidden ones.
func (g *Gossip) numInfos() int { return g.records.Len() + g.hidden.Len() }

// eachEntry calls f for each live entry, including the hidden ones, in no particular order.
func (g *Gossip) eachEntry(f func(rec *core.Record, isHidden bool)) {
	g.records.Each(func(rec *core.Record) { f(rec, false) })
	g.hidden.Each(func(rec *core.Record) { f(rec, true) })
}

func (g *Gossip) scanUsage() (u Usage) {
	writers, prefixes, hidden := usageTable[NodeID]{}, usageTable[string]{}, map[NodeID]int{}
	isExact := true
	g.eachEntry(func(rec *core.Record, isHidden bool) {
		size := rec.LiveBytes()
		u.Infos++
		u.Bytes += size
		if isHidden {
			u.Hidden++
			u.HiddenBytes += size
			hidden[g.writerOf(rec)]++
		}
		writers.add(g.writerOf(rec), size)
		prefixes.add(prefixOf(rec.Key()), size)
		if len(prefixes) > maxPrefixes {
			prefixes.dropSmallHalf()
			isExact = false
		}
	})
	if !isExact { // the remaining prefixes include all large ones, but their sums are too low
		for _, s := range prefixes {
			*s = usageRow{}
		}
		g.eachEntry(func(rec *core.Record, _ bool) {
			prefix := prefixOf(rec.Key())
			if prefixes[prefix] == nil {
				prefix = ""
			}
			prefixes.add(prefix, rec.LiveBytes())
		})
		maps.DeleteFunc(prefixes, func(_ string, s *usageRow) bool { return s.infos == 0 }) // deleted between the scans
	}
	for _, id := range writers.largest() {
		u.Writers = append(u.Writers, WriterUsage{id, g.NodeName(id), writers[id].infos, writers[id].bytes, hidden[id]})
	}
	for _, p := range prefixes.largest() {
		// Copy the prefix, because it shares its memory with the entry's value.
		u.Prefixes = append(u.Prefixes, PrefixUsage{strings.Clone(p), prefixes[p].infos, prefixes[p].bytes})
	}
	return u
}

// prefixOf returns the PrefixUsage.Prefix of key.
func prefixOf(key string) string {
	if i := strings.IndexAny(key, ":/"); i >= 0 {
		return key[:i+1]
	}
	return key
}

// A usageTable sums the entries of each writer or of each prefix.
type usageTable[K cmp.Ordered] map[K]*usageRow

type usageRow struct {
	infos int
	bytes int64
}

func (m usageTable[K]) add(k K, size int64) {
	s := m[k]
	if s == nil {
		s = new(usageRow)
		m[k] = s
	}
	s.infos++
	s.bytes += size
}

// dropSmallHalf subtracts the median from all sums, and deletes those that are used up. This is the Misra-Gries algorithm
// for frequent items: every call takes the same amount from half of the sums, so a key that has more than 2/len(m) of
// all bytes is in m at the end of a scan, however late it first appears.
func (m usageTable[K]) dropSmallHalf() {
	sums := make([]int64, 0, len(m))
	for _, s := range m {
		sums = append(sums, s.bytes)
	}
	slices.Sort(sums)
	median := sums[len(sums)/2]
	maps.DeleteFunc(m, func(_ K, s *usageRow) bool {
		s.bytes -= median
		return s.bytes <= 0
	})
}

// largest returns up to usageRows keys of m, those with the most bytes first.
func (m usageTable[K]) largest() []K {
	ranked := slices.SortedFunc(maps.Keys(m), func(a, b K) int {
		return cmp.Or(cmp.Compare(m[b].bytes, m[a].bytes), cmp.Compare(a, b))
	})
	return ranked[:min(len(ranked), usageRows)]
}

// warningLevel returns the size from which the node warns, given the limit that applies to it.
func (g *Gossip) warningLevel(limit int64) int64 { return min(limit-limit/5, g.memory.warnBytes()) }

// summary lists the three largest writers and prefixes with their bytes, for a log record.
func (u Usage) summary() (writers, prefixes string) {
	var ws, ps []string
	for _, w := range u.Writers[:min(len(u.Writers), 3)] {
		ws = append(ws, fmt.Sprintf("%v: %d", Peer{NodeID: w.NodeID, Name: w.Name}, w.Bytes))
	}
	for _, p := range u.Prefixes[:min(len(u.Prefixes), 3)] {
		ps = append(ps, fmt.Sprintf("%s: %d", quoted(p.Prefix), p.Bytes))
	}
	return strings.Join(ws, ", "), strings.Join(ps, ", ")
}

// topWriters lists the three nodes that wrote the most entries, with their entry counts.
func (g *Gossip) topWriters() string {
	written := make(map[NodeID]int)
	g.eachEntry(func(rec *core.Record, _ bool) { written[g.writerOf(rec)]++ })
	ranked := slices.SortedFunc(maps.Keys(written), func(a, b NodeID) int {
		return cmp.Or(written[b]-written[a], cmp.Compare(a, b))
	})
	var names []string
	for _, id := range ranked[:min(len(ranked), 3)] {
		names = append(names, fmt.Sprintf("%v: %d", Peer{NodeID: id, Name: g.peerName(nil, id)}, written[id]))
	}
	return strings.Join(names, ", ")
}
