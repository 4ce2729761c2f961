package sim

import (
	"cmp"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// disk holds the entries that a node persists across restarts (see [Options.KeepInfos]), indexed by key and with
// their original versions. It is a snapshot taken when the node stops, so writing to it cannot fail. Store faults
// are simulated by internal/sim/simhost instead.
type disk map[string]*core.Record

// save snapshots the node's application entries to its disk. monoNow is the node's current monotonic time, in
// nanoseconds.
func (n *node) save(monoNow int64) {
	held := disk{}
	n.inspected.Records(func(r *core.Record) bool {
		if !syskeys.IsReserved(r.Key()) {
			held[r.Key()] = n.disk.original(r)
		}
		return true
	})
	n.disk, n.savedAt = held, monoNow
}

// original returns the record on disk from which r was restored, or r itself if r was not restored from disk.
func (d disk) original(r *core.Record) *core.Record {
	if on := d[r.Key()]; r.IsStored() && on != nil {
		return on
	}
	return r
}

// read returns the records that a node restores when it restarts. downtime is how long the node was stopped, in
// nanoseconds. As in package gossip, the order of the records differs from node to node.
//
// A simulated node's monotonic clock keeps running during downtime, so live entries age. Tombstones must not age,
// so read moves their creation time forward by the downtime.
func (d disk) read(instance uint64, downtime int64) []*core.Record {
	var all []*core.Record
	for _, r := range d { // order: the records are sorted below, so map order does not matter
		body := r.Body()
		body.Node, body.Seq, body.Again = 0, 0, false // a restored record does not say which node wrote it
		restored := core.NewRecord(body)
		restored.Born, restored.From = r.Born, core.FromBase
		if r.State != wire.Live {
			restored.Born += downtime
		}
		all = append(all, restored)
	}
	place := func(r *core.Record) uint64 {
		return wire.Hash(uint64(crc32.ChecksumIEEE([]byte(r.Key())))) - instance
	}
	slices.SortFunc(all, func(a, b *core.Record) int { return cmp.Compare(place(a), place(b)) })
	return all
}

// entries returns the entries on disk, sorted by key.
func (d disk) entries() []Entry {
	var all []Entry
	for _, key := range slices.Sorted(maps.Keys(d)) {
		all = append(all, d.entry(d[key]))
	}
	return all
}
