package gossip

import (
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
)

// GetInfo returns a copy of the value under key. The error wraps ErrNotFound if there is none, or
// it was deleted or has expired. GetInfo never blocks, and works before, during and after Run.
func (g *Gossip) GetInfo(key string) ([]byte, error) {
	// This is look, without the cost of copying a held.
	if w, ok := g.commands.pendingUnder(key); ok {
		if w.deleted {
			return nil, notFound(key)
		}
		return []byte(w.value), nil
	}
	rec := g.records.Get(key)
	if !readindex.IsLive(rec, g.now().Mono) {
		return nil, notFound(key)
	}
	return []byte(rec.Value()), nil
}

func (g *Gossip) info(key string) (Info, bool) {
	now := g.now()
	h, ok := g.lookup(key, now)
	if !ok {
		return Info{}, false
	}
	return g.infoOf(h, now), true
}

// visibleInfo is a live info as readers see it: a write that the loop has not published yet, or else a record.
type visibleInfo struct {
	rec   *core.Record // nil: write counts
	write pendingWrite
}

// lookup finds the live info under key: a write that is still pending, or else the published record.
func (g *Gossip) lookup(key string, now core.Now) (h visibleInfo, ok bool) {
	if w, ok := g.commands.pendingUnder(key); ok {
		return visibleInfo{write: w}, !w.deleted
	}
	rec := g.records.Get(key)
	return visibleInfo{rec: rec}, readindex.IsLive(rec, now.Mono)
}

func (g *Gossip) infoOf(h visibleInfo, now core.Now) Info {
	if h.rec == nil {
		return h.write.info()
	}
	return g.makeInfo(h.rec, now)
}

func notFound(key string) error { return fmt.Errorf("get info %s: %w", quoted(key), ErrNotFound) }

// GetInfoProto decodes the value under key into msg. The error wraps ErrNotFound as that of GetInfo
// does. If decoding fails, the content of msg is undefined.
func (g *Gossip) GetInfoProto(key string, msg proto.Message) error {
	val, err := g.GetInfo(key)
	if err != nil {
		return err
	}
	if err := proto.Unmarshal(val, msg); err != nil {
		return fmt.Errorf("get info %s: %w", quoted(key), err)
	}
	return nil
}

// Infos yields the live infos whose keys begin with prefix, in key order, as they were when the
// iteration began.
func (g *Gossip) Infos(prefix string) iter.Seq2[string, Info] {
	return func(yield func(string, Info) bool) {
		now := g.now()
		for key, h := range g.lookupPrefix(prefix, now) {
			if !yield(key, g.infoOf(h, now)) {
				return
			}
		}
	}
}

// InfosAfter yields the live infos whose keys begin with prefix and sort behind the key after, in key order.
// Use it for pages and long answers: unlike [Gossip.Infos], it reads a few hundred infos at a time. So a loop
// that ends early has read few others, and a long loop sees infos that were written after it began.
func (g *Gossip) InfosAfter(prefix, after string) iter.Seq2[string, Info] {
	return func(yield func(string, Info) bool) {
		after := after // the iteration may be repeated
		for more := true; more; {
			now := g.now()
			writes := g.commands.pendingMatching(func(key string) bool {
				return key > after && strings.HasPrefix(key, prefix)
			})
			recs, last := g.records.Page(now.Mono, prefix, after)
			if after, more = last, last != ""; more {
				maps.DeleteFunc(writes, func(key string, _ pendingWrite) bool { return key > last })
			}
			for key, h := range merged(recs, writes) {
				if !yield(key, g.infoOf(h, now)) {
					return
				}
			}
		}
	}
}

// lookupPrefix finds all live infos whose keys begin with prefix, as look does for one, and yields them
// in key order.
func (g *Gossip) lookupPrefix(prefix string, now core.Now) iter.Seq2[string, visibleInfo] {
	return func(yield func(string, visibleInfo) bool) {
		wanted := keymatch.Prefix(prefix)
		writes := g.commands.pendingMatching(wanted.Match) // first: they move to the records
		merged(g.records.Match(now.Mono, &wanted), writes)(yield)
	}
}

// merged yields records, which are sorted by key, and pending writes in their places.
func merged(recs []*core.Record, writes map[string]pendingWrite) iter.Seq2[string, visibleInfo] {
	return func(yield func(string, visibleInfo) bool) {
		keys := slices.Sorted(maps.Keys(writes))
		for len(recs) > 0 || len(keys) > 0 {
			var key string
			var h visibleInfo
			if len(keys) == 0 || len(recs) > 0 && recs[0].Key() < keys[0] {
				key, h.rec = recs[0].Key(), recs[0]
				recs = recs[1:]
			} else {
				key, h.write = keys[0], writes[keys[0]]
				keys = keys[1:]
				if len(recs) > 0 && recs[0].Key() == key {
					recs = recs[1:]
				}
				if h.write.deleted {
					continue
				}
			}
			if !yield(key, h) {
				return
			}
		}
	}
}

// info returns a write of this node as readers see it. makeInfo does so for a record.
func (w *pendingWrite) info() Info {
	info := Info{Value: []byte(w.value), Stamp: w.stamp, TTL: w.ttl, NodeID: w.node, Own: true}
	if w.ttl > 0 {
		info.Expires = w.stamp.Add(w.ttl)
	}
	return info
}

func (g *Gossip) makeInfo(r *core.Record, now core.Now) Info {
	info := Info{
		Value:  []byte(r.Value()),
		Stamp:  time.Unix(0, r.Stamp.Wall),
		TTL:    time.Duration(r.TTL),
		Hops:   int(r.Hops),
		NodeID: g.writerOf(r),
		Age:    max(0, time.Duration(now.Mono-r.Born)),
		Own:    isOwn(r),
	}
	info.Known = info.Age
	if r.Taken > g.joinedAt.Load() {
		info.Known = max(0, time.Duration(now.Mono-r.Taken))
	}
	if r.Expires() != math.MaxInt64 {
		info.Expires = time.Unix(0, now.Wall).Add(time.Duration(r.Expires() - now.Mono))
	}
	return info
}

// writerOf returns the node that has written r. For an info from the Store, that is this one: it will, unless
// the network has the info.
func (g *Gossip) writerOf(r *core.Record) NodeID {
	if r.IsStored() {
		return g.GetNodeID()
	}
	return NodeID(r.Node)
}

// MaxHops returns the largest number of links that a live info has crossed.
func (g *Gossip) MaxHops() uint32 {
	var hops uint32
	now := g.now().Mono
	g.records.Each(func(rec *core.Record) {
		if readindex.IsLive(rec, now) {
			hops = max(hops, rec.Hops)
		}
	})
	return hops
}

// isOwn reports whether the application wrote rec in this run: neither a link nor the Store brought it.
func isOwn(rec *core.Record) bool { return rec.From == 0 }

// ageAtWrite returns how old rec was when its origin wrote it: 0, unless it has a version of the
// application, or an earlier life of the origin has written it before. Until then at least, such an
// info keeps older ones out. One that does so for longer than it has existed does it for the sake
// of an info that it has replaced, and does not say how old it was.
func ageAtWrite(rec *core.Record) int64 {
	if rec.Keep > rec.Taken-rec.Born {
		return 0
	}
	return rec.Keep
}
