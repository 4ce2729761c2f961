package core

import (
	"iter"

	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Deletions returns the number of tombstones and expired records that the node holds.
func (c *Core) Deletions() int { return c.store.NumDead() }

// Tombstones returns the number of records that count against Limits.Tombstones. Unlike [Core.Deletions], it
// excludes entries that merely expired.
func (c *Core) Tombstones() int { return c.store.Deletions() }

// DeadRecords iterates over the tombstones and expired records. It may yield a record twice.
func (c *Core) DeadRecords() iter.Seq[*Record] { return c.store.DeadRecords() }

// Collected returns the wall time of the newest deletion that the node has garbage-collected, or 0.
func (c *Core) Collected() int64 { return c.store.Collected() }

// NewestStamp returns the wall time of the hybrid logical clock, which the next write's timestamp must exceed, and
// the correction that the node adds to its wall clock. Both are in nanoseconds.
func (c *Core) NewestStamp() (newest, correction int64) {
	return c.clock.newest.Wall, c.clock.correction
}

// LinkInfo describes a link to the application.
type LinkInfo struct {
	Link        LinkID
	Node        uint64
	Incarnation uint64
	Addr        wire.Addr // the peer's advertised address
	Dialed      bool
	Reason      wire.Reason
	Admitted    bool
	DialOnly    bool  // the peer is a dial-only node
	Caller      bool  // the peer is a unary caller that holds a connection slot; Link is 0
	RoundTrip   int64 // the shortest measured round trip in nanoseconds, or 0
}

// Links returns all links in order of LinkID, including those that are not established. They are followed by the
// clients that gossip by unary requests instead of a link. The returned slice is newly allocated.
func (c *Core) Links() []LinkInfo {
	infos := make([]LinkInfo, 0, len(c.links.all))
	for _, l := range c.links.all {
		if l.exchange != nil {
			continue
		}
		infos = append(infos, LinkInfo{
			Link: l.id, Node: l.Node, Incarnation: l.hs.inc, Addr: l.Addr,
			Dialed: l.IsDialed, Reason: l.Reason, Admitted: l.Up, RoundTrip: 2 * l.Latency, DialOnly: l.IsDialOnly,
		})
	}
	for _, k := range c.overlay.Callers() {
		infos = append(infos, LinkInfo{Node: k.Node, Incarnation: k.Incarnation, Addr: k.Addr, Admitted: true, Caller: true})
	}
	return infos
}

// Grafts returns the number of grafts that the node has sent.
func (c *Core) Grafts() uint64 { return c.trees.graftsSent }

// InfosSent returns the number of entries that the node has put into frames.
func (c *Core) InfosSent() uint64 { return c.writer.infosSent }

// Withheld returns the number of entries that the node is missing because they exceed its size limits, or those of
// the peers through which they would have arrived. It includes the entries that are hidden; see marker.isHidden.
func (c *Core) Withheld() int { return len(c.withheld.markers) }

// Lag returns how far the node is behind its peers. The result changes at most once per second, and when the node
// catches up.
func (c *Core) Lag() Lag {
	if c.catchUp.phase.isCaughtUp() && c.backlog.report.Since == 0 {
		return Lag{} // the report may still show the progress of catching up, until the next check
	}
	return c.backlog.report
}

// CaughtUp reports whether the node has all entries that the cluster had when the node joined. Once true, it stays
// true.
func (c *Core) CaughtUp() bool { return c.catchUp.phase.isCaughtUp() }

// LacksRoom reports whether the node could not store some of the cluster's entries. It is false for the first nodes of
// a cluster that has restarted from disk, so that a full cluster is as usable after a restart as it was before. It
// is also false for a stranded node after OpBootstrap.
func (c *Core) LacksRoom() bool {
	return c.overflow.isFull() && !(c.catchUp.phase.isFirst() && c.cfg.HadStore) && !(c.catchUp.isNew && c.IsStranded())
}

// IsStranded reports whether the node has dropped entries and is within its limits again, but has no peer to ask for them.
func (c *Core) IsStranded() bool {
	return c.overflow.isFull() && !c.overflow.isAboveLimit() && c.Alone()
}

// Alone reports whether the node has no links and has stopped expecting any. It stops when there are no other nodes
// to dial, when every seed has failed to answer two dials, or five seconds after startup, unless it is waiting for a
// lost peer; see Core.IsInterrupted.
func (c *Core) Alone() bool { return c.catchUp.isAlone() }

// Republishing returns the number of entries from disk that the node has yet to republish or skip. It returns 0 while the node is
// still waiting to begin.
func (c *Core) Republishing() int {
	if c.restorer.phase != restoreWrites {
		return 0
	}
	return len(c.restorer.records)
}

// Restored reports whether every entry loaded from disk has been republished or superseded. It is also true for a
// node that cannot write, because it has no ID or has left, unless it has left before it had read a shared store.
func (c *Core) Restored() bool {
	return c.restorer.phase == nothingStored || c.trees.self == nil || c.state.hasLeft() && !c.catchUp.lacksAdopted()
}

// The rest of this file exposes state to tests and simulations. A production driver does not need it.

// OriginInfo describes an origin, which is one incarnation of a node, as this node sees it.
type OriginInfo struct {
	Node, Incarnation uint64
	Covered           uint64 // the high-water mark: the node has every write up to it, or a newer one of the same key
	Parent            LinkID // the link over which the origin's writes are pushed, or 0
	Second            LinkID // the second such link if Config.Parents is 2, or 0
}

// Origins iterates over the known origins, in the order in which the node learned of them.
func (c *Core) Origins(yield func(OriginInfo) bool) {
	for i := range c.store.Indexes() {
		o := c.store.At(i)
		if o.ID.Node == 0 {
			continue // this origin was garbage-collected
		}
		info := OriginInfo{Node: o.ID.Node, Incarnation: o.ID.Incarnation, Covered: o.Covered}
		if c.store.Copied(i) != nil {
			info.Parent, info.Second = c.trees.of(o).parent, c.trees.of(o).secondParent
		}
		if !yield(info) {
			return
		}
	}
}

// Digest returns the hash that the node sends in pings. Nodes with equal digests hold the same entries.
func (c *Core) Digest() uint64 { return c.store.Digest() }

// Record returns the record of key, which may be a tombstone or an expired record, or nil if the key is unknown.
func (c *Core) Record(key string) *Record {
	return c.store.Record(key)
}

// Records iterates over all records, including tombstones and expired records, in unspecified order.
func (c *Core) Records(yield func(*Record) bool) {
	for k := range c.store.Keys() {
		if !yield(c.store.Record(k.Name())) {
			return
		}
	}
}

// Incarnation returns the node's current incarnation, or 0 before InStart.
func (c *Core) Incarnation() uint64 { return c.inc }

// Backlog returns the length of the longest per-origin queue in the outbox of a link. Tests use it to check that
// the queues are bounded.
func (c *Core) Backlog(id LinkID) int {
	l := c.links.find(id)
	if l == nil {
		return 0
	}
	return max(len(l.out.pushes), len(l.out.adverts), len(l.out.prunes), len(l.out.grafts))
}

// HasLeft reports whether the given incarnation of a node has deleted its own descriptor.
func (c *Core) HasLeft(node, incarnation uint64) bool {
	rec := c.store.Record(syskeys.Descriptor(node))
	return rec != nil && isDeparture(rec) && rec.Incarnation == incarnation
}

// HasWritesBefore reports whether the node has received every write that the origin of rec made before rec.
func (c *Core) HasWritesBefore(rec *Record) bool {
	o := c.store.Origin(rec.Node, rec.Incarnation)
	return o == nil || o.Covered+1 >= rec.Seq
}

// Mark returns the high-water mark of the given incarnation of a node, or 0 if that origin is unknown.
func (c *Core) Mark(node, incarnation uint64) uint64 {
	if o := c.store.Origin(node, incarnation); o != nil {
		return o.Covered
	}
	return 0
}

// IsAhead reports whether rec has a timestamp more than MaxSkew in the future, as of the latest step. rec may be nil.
func (c *Core) IsAhead(rec *Record) bool { return rec != nil && c.clock.isAhead(rec.Stamp()) }

// Fragmenting returns a number that identifies the frame of which fragments remain to be sent on a link, or 0 if no fragment remains.
func (c *Core) Fragmenting(id LinkID) uint64 {
	if l := c.links.find(id); l != nil && l.out.fragments.pending() {
		return l.out.fragments.id
	}
	return 0
}
