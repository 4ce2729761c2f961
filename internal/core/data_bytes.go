package core

import (
	"math"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// The limit on bytes is enforced by writers, because a receiver that rejects an entry differs from its peers:
//
//   - Each member advertises Limits.Bytes in its descriptor, and a writer refuses to raise the total above the
//     lowest limit of any live member that the cluster has not outgrown; see data_member_limits.go.
//   - A writer does not know what others are writing concurrently, so a node accepts a margin above its limit from
//     its peers. To stay within the margin, a writer bounds the growth that its peers have not confirmed to its
//     share of the margin, which is called its window.
//   - A node can still run out of room, for example when a partition heals. It then forwards
//     the entries that do not fit, reports that it is incomplete, and fetches them later; see overflow.

// margin returns how many bytes a node accepts from its peers above the given limit.
func margin(limit int64) int64 { return limit / marginParts }

// Usage describes the bytes that a node holds and may write.
type Usage struct {
	Bytes int64 // size of the live entries
	Own   int64 // the part of Bytes that was written under this node's ID
	Dead  int64 // size of the tombstones and expired records

	Reserve, OwnReserve int64 // the parts of Bytes and Own that may use the reserve

	Limit     int64  // the lowest Limits.Bytes of this node and the live members, or 0 if there is no limit
	LimitNode uint64 // the member that has that limit, or 0 for this node
	Quota     int64  // Limits.WriterBytes

	Unconfirmed int64 // the growth that this node has written and that its peers have not confirmed
	Others      int   // the number of other members, up to maxWindows

	Incomplete bool // entries are missing because the node had no room for them
}

// Growth is the number of bytes by which a write changes the fields of a Usage that have the same names.
type Growth struct{ Bytes, Own, Reserve, OwnReserve int64 }

// GrowthOf returns the growth when this node replaces an entry of size old with one of size next. A size of 0 means
// that there is no live entry. isOwn reports whether the old entry counts toward this node's quota, and
// usesReserve is Command.Reserve.
func GrowthOf(old, next int64, isOwn, usesReserve bool) Growth {
	g := Growth{Bytes: next - old, Own: next}
	if isOwn {
		g.Own -= old
	}
	if usesReserve && g.Bytes > 0 {
		g.Reserve, g.OwnReserve = g.Bytes, g.Own
	}
	return g
}

// Add adds g, multiplied by sign, to the sum s.
func (s *Growth) Add(g Growth, sign int64) {
	*s = Growth{s.Bytes + sign*g.Bytes, s.Own + sign*g.Own, s.Reserve + sign*g.Reserve, s.OwnReserve + sign*g.OwnReserve}
}

// After returns the usage after the growth g.
func (u Usage) After(g Growth) Usage {
	u.Bytes, u.Own, u.Reserve, u.OwnReserve = u.Bytes+g.Bytes, u.Own+g.Own, u.Reserve+g.Reserve, u.OwnReserve+g.OwnReserve
	return u
}

// EntryBytes returns the number of bytes that an entry counts, given the lengths of its key and value.
func EntryBytes(key, value int) int64 { return store.EntryBytes(key, value) }

// Admit returns BytesReached or QuotaReached if the write cmd with growth g must be refused, and OK otherwise.
func (u *Usage) Admit(cmd *Command, g Growth) Problem {
	exceeds := func(total, flagged, limit int64) bool {
		return limit > 0 && total > limit && (g.Reserve == 0 || !fitsReserve(total, flagged, limit, reserveOf(limit), cmd.IsShare))
	}
	switch next := u.After(g); {
	case g.Bytes <= 0 || syskeys.IsMembership(cmd.Key):
		return OK
	case exceeds(next.Own, next.OwnReserve, u.Quota):
		return QuotaReached
	case exceeds(next.Bytes, next.Reserve, u.Limit):
		return BytesReached
	}
	return OK
}

// MustWait reports whether a write with growth g must wait until the peers have confirmed earlier writes. If all
// writers wait, their concurrent writes stay within the margin, unless an entry is larger than half a window.
//
// A writer that cannot wait must be refused instead. To make that rare, it may also use its share of the room that
// is left below Limit.
func (u *Usage) MustWait(g Growth, canWait bool) bool {
	allowed := u.window()
	if u.Unconfirmed < allowed/2 { // the peers have not been asked to confirm, so waiting would not help
		return false
	}
	if g.Reserve > 0 && u.Reserve+g.Reserve <= reserveOf(u.Limit) { // the write needs none of the margin
		return false
	}
	if !canWait {
		allowed = max(allowed, (u.Limit-u.Bytes+u.Unconfirmed)/int64(u.Others+1))
	}
	return u.Unconfirmed+g.Bytes > allowed
}

// window returns this node's share of the margin.
func (u *Usage) window() int64 {
	if u.Limit == 0 || u.Others == 0 {
		return math.MaxInt64
	}
	return max(margin(u.Limit)/int64(u.Others), 2)
}

// Usage returns the node's current usage and limits.
func (c *Core) Usage() Usage {
	u := c.bytes.usage()
	u.Incomplete = c.overflow.isFull()
	return u
}

// byteLimit tracks the limits of the members, and which of this node's writes its peers have confirmed.
type byteLimit struct {
	*env
	trees      *trees
	replicas   *replicas
	suspicions *suspicions

	lower    map[uint64]memberLimit // the members whose limit is below this node's, by node ID
	lowest   memberLimit            // the lowest of those limits that applies; zero if no limit does
	exceeded int64                  // the highest of those that does not apply because the entries exceed it, or 0
	unlike   map[uint64]bool        // the members that are draining (false), or else have a higher limit (true)

	unconfirmed int64
	round       confirmation
	waiting     []uint64 // the N of each OpConfirm command that has no reply yet
}

// confirmation is a request to all peers to confirm this node's writes. It is zero if none is in progress.
type confirmation struct {
	target wire.Mark // the newest write to be confirmed
	bytes  int64     // the part of byteLimit.unconfirmed that the writes up to target account for
	until  int64     // monotonic time at which to stop waiting
	at     int64     // monotonic time at which to ask again
}

func (b *byteLimit) usage() Usage {
	u := Usage{
		Bytes: b.store.LiveBytes(), Own: b.store.OwnBytes(), Dead: b.store.DeadBytes(),
		Reserve: b.store.ReserveUse().Bytes, OwnReserve: b.store.ReserveUse().OwnBytes,
		Limit: b.cfg.Limits.Bytes, Quota: b.cfg.Limits.WriterBytes,
		Unconfirmed: b.unconfirmed, Others: min(max(b.clusterSize()-1, 0), maxWindows),
	}
	if m := b.lowest; m.descriptor != nil {
		u.Limit, u.LimitNode = m.bytes, m.descriptor.Node
	}
	return u
}

// admit decides whether the OpAdd command cmd may replace the record of k, which is nil for a new key. It also
// returns the growth of the write.
func (b *byteLimit) admit(k *store.Key, cmd *Command) (Growth, Problem) {
	var old *Record
	if k != nil {
		old = k.Record
	}
	if old.Outdates(cmd.Stamp) {
		return Growth{}, OK
	}
	g := GrowthOf(old.LiveBytes(), EntryBytes(len(cmd.Key), len(cmd.Value)), old.IsChargedTo(b.node), cmd.Reserve)
	u := b.usage()
	if cmd.Promised {
		u.Limit, u.Quota = u.Limit+margin(u.Limit), u.Quota+margin(u.Quota)
	}
	problem := u.Admit(cmd, g)
	if problem == OK && g.Bytes > 0 {
		b.unconfirmed += g.Bytes
	}
	return g, problem
}

// room returns how many more bytes the node accepts from its peers. It is negative if the node holds more than that.
func (e *env) room() int64 {
	limit := e.cfg.Limits.Bytes
	if limit == 0 {
		return math.MaxInt64
	}
	return limit + margin(limit) - e.bulkBytesUnder(limit)
}

// excess returns the growth that storing rec, which came from a peer, would cause, if the node has no room for it.
// Otherwise it returns 0. k is the existing state of the key, or nil for a new key.
func (e *env) excess(k *store.Key, rec *Record) int64 {
	growth := rec.LiveBytes()
	if k != nil {
		growth -= k.Record.LiveBytes()
	}
	switch {
	case growth <= max(e.room(), 0):
		return 0 // the record fits, or does not enlarge the entry
	case rec.Expires() <= e.now.Mono:
		return 0 // only live entries count toward the limit
	case syskeys.IsMembership(rec.Key()):
		return 0 // a node at capacity must still track the members (rule C5)
	case k != nil && !store.Wins(rec, k.Record):
		return 0 // the record loses to the current one, so it will not be stored
	case rec.UsesReserve() && e.store.ReserveUse().Bytes+growth <= reserveOf(e.cfg.Limits.Bytes):
		return 0 // the record fits in the reserve (rule C3)
	}
	return growth
}

// due asks the peers to confirm this node's writes once half of the window is used, so that a steady writer rarely
// has to wait. It replies to the OpConfirm commands when the peers have confirmed.
func (b *byteLimit) due() {
	if b.exceeded > 0 && b.bulkBytesUnder(b.exceeded) <= b.exceeded {
		b.findLowest()
	}
	if b.unconfirmed == 0 || b.clusterSize() == 1 { // a node without other members has no one to wait for
		b.unconfirmed, b.round = 0, confirmation{}
		b.release()
		return
	}
	u := b.usage()
	for window := u.window(); b.round.bytes > 0 || b.unconfirmed >= window/2; {
		if self := b.trees.self; b.round.bytes == 0 && self != nil {
			b.round = confirmation{
				target: wire.Mark{NodeID: self.ID.Node, Incarnation: self.ID.Incarnation, Seq: self.Covered},
				bytes:  b.unconfirmed,
				// A peer that is behind a full node confirms nothing. It may slow this node down, but must not stop it.
				until: b.now.Mono + silentPings*b.cfg.Timers.Ping,
			}
		}
		if b.round.bytes == 0 || !b.isConfirmed() {
			break
		}
		b.unconfirmed -= b.round.bytes
		b.round = confirmation{}
		b.release()
	}
	if b.round.bytes == 0 {
		b.release()
	}
}

// isConfirmed reports whether the current round is over. If not, it asks the peers that have yet to confirm.
func (b *byteLimit) isConfirmed() bool {
	r, done := &b.round, true
	if b.now.Mono >= r.until {
		return true
	}
	r.at = r.until
	for _, l := range b.links.all {
		if !l.canConfirm() || l.drain.isFull {
			continue // a writer does not wait for a peer that may never confirm (rule C4)
		}
		confirmed, target := l.acks.confirmed, r.target
		isSameOrigin := confirmed.NodeID == target.NodeID && confirmed.Incarnation == target.Incarnation
		if !isSameOrigin || confirmed.Seq < target.Seq {
			b.replicas.ask(l, target)
			r.at, done = min(r.at, l.acks.askAt), false
		}
	}
	return done
}

// release replies to the OpConfirm commands.
func (b *byteLimit) release() {
	for _, n := range b.waiting {
		b.out.Replies = append(b.out.Replies, Reply{N: n})
	}
	b.waiting = b.waiting[:0]
}

// next returns the monotonic time at which byteLimit.due must run next.
func (b *byteLimit) next() int64 {
	if b.round.bytes == 0 {
		return never
	}
	return b.round.at
}
