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

// disk holds the infos that a node keeps while it is down, by key, as their writers made them: see
// [Options.KeepInfos]. It is a copy made at a crash, so it has no writes that could fail: faults of stores
// are in internal/sim/simhost.
type disk map[string]*core.Record

// save writes what the node holds to its disk, at a time of its monotonic clock.
func (n *node) save(at int64) {
	held := disk{}
	n.inspected.Records(func(r *core.Record) bool {
		if !syskeys.IsReserved(r.Key()) {
			held[r.Key()] = n.disk.original(r)
		}
		return true
	})
	n.disk, n.savedAt = held, at
}

// original returns the record that a node stored in an earlier run, if r is what a core has made of
// it, else r.
func (d disk) original(r *core.Record) *core.Record {
	if on := d[r.Key()]; r.IsStored() && on != nil {
		return on
	}
	return r
}

// read returns what a core begins with that was down for a time, in an order that differs between nodes, like
// that of package gossip. The monotonic clock of a node goes on while the node is down, and so does the age
// of infos, but not that of deletions.
func (d disk) read(instance uint64, down int64) []*core.Record {
	var all []*core.Record
	for _, r := range d { // order: sorted below
		body := r.Body
		body.Node, body.Seq, body.Again = 0, 0, false // no origin stands for it
		born := r.Born
		if r.State != wire.Live {
			born += down
		}
		all = append(all, &core.Record{Body: body, Born: born, From: core.FromBase})
	}
	place := func(r *core.Record) uint64 {
		return wire.Hash(uint64(crc32.ChecksumIEEE([]byte(r.Key())))) - instance
	}
	slices.SortFunc(all, func(a, b *core.Record) int { return cmp.Compare(place(a), place(b)) })
	return all
}

// entries returns what is on disk, in order of the keys.
func (d disk) entries() []Entry {
	var all []Entry
	for _, key := range slices.Sorted(maps.Keys(d)) {
		all = append(all, d.entry(d[key]))
	}
	return all
}
