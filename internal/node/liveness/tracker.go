package liveness

import (
	"math"
	"sync"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A Tracker tells which members are alive, departing or banned. It is safe for concurrent use. It reads descriptors and
// bans from Config.Records, and relies on the event loop to call [Tracker.SuspicionChanged] and [Tracker.NoteLeft].
type Tracker struct {
	cfg Config

	// failsAt maps the key of each live suspicion (a report that a node may have failed) to the monotonic time at
	// which the suspicion times out.
	failsAt sync.Map

	mu   sync.Mutex // guards left
	left []leaver   // the members whose descriptors were deleted most recently, oldest first
}

// New returns a Tracker of the members in cfg.Records.
func New(cfg Config) *Tracker { return &Tracker{cfg: cfg} }

// IsAlive reports whether the given node has a live descriptor and is not suspected of having failed.
func (t *Tracker) IsAlive(id uint64) bool {
	incarnation, until := t.LiveIncarnation(id, t.now())
	return incarnation != 0 && until == math.MaxInt64
}

// LiveIncarnation returns the given node's current incarnation (the number of its current run), or 0 if the node is
// unknown, has left or has failed. If the node is suspected of having failed, the second result is the monotonic
// time at which it will count as failed. Otherwise the second result is math.MaxInt64.
func (t *Tracker) LiveIncarnation(id uint64, now core.Now) (incarnation uint64, until int64) {
	rec := t.record(syskeys.Descriptor(id))
	if !readindex.IsLive(rec, now.Mono) {
		return 0, math.MaxInt64
	}

	at, isSuspected := t.FailsAt(rec)
	switch {
	case !isSuspected:
		return rec.Incarnation, math.MaxInt64
	case at <= now.Mono:
		return 0, math.MaxInt64
	}
	return rec.Incarnation, at
}

// LatestIncarnation returns the incarnation that the process with the given first run has reached, as far as the descriptor of
// its node tells. That is the incarnation of first, unless the process has raised it. The process may have stopped.
func (t *Tracker) LatestIncarnation(first wire.Run) uint64 {
	if rec := t.record(syskeys.Descriptor(first.Node)); rec != nil && rec.Node == first.Node && rec.Author() == first {
		return rec.Incarnation
	}
	return first.Incarnation
}

// FailsAt returns the monotonic time at which the member with the given descriptor counts as failed, which may be in the
// past. It returns 0 and false if that descriptor is not suspected. The descriptor must not be nil.
func (t *Tracker) FailsAt(descriptor *core.Record) (at int64, isSuspected bool) {
	v, isSuspected := t.failsAt.Load(syskeys.Suspicion(descriptor.Node, descriptor.Stamp().Wall))
	if !isSuspected {
		return 0, false
	}
	return v.(int64), true
}

// SuspicionChanged records, or clears, the time at which a suspected node counts as failed. The event loop calls it when
// it publishes a change of a suspicion. A second suspicion of the same descriptor, for example from the other side of a
// partition, does not extend the deadline. Package gossip/members applies the same rule.
func (t *Tracker) SuspicionChanged(c core.Change) {
	rec := c.Record
	if rec.State != wire.Live {
		t.failsAt.Delete(rec.Key())
		return
	}
	timeout, ok := syskeys.RefutationTimeout(rec.Value())
	if !ok {
		return
	}

	// The timeout normally starts when the suspicion arrives. A suspicion that arrived while this node was joining may
	// be old, so its timeout starts when it was written.
	start := rec.Taken
	if t.cfg.CameWhileJoining(rec) {
		start = rec.Born
	}
	t.failsAt.LoadOrStore(rec.Key(), start+timeout)
}

// IsBarred reports whether a live entry bans the given node from the cluster.
func (t *Tracker) IsBarred(id uint64) bool {
	return readindex.IsLive(t.record(syskeys.Ban(id)), t.now().Mono)
}

// Descriptor returns the live descriptor of a member, including the fields that only the protocol uses. It returns nil if
// the descriptor is missing or cannot be decoded. The member may have failed. The caller owns the result.
func (t *Tracker) Descriptor(id uint64) *gossippb.NodeDescriptor {
	rec := t.record(syskeys.Descriptor(id))
	if !readindex.IsLive(rec, t.now().Mono) {
		return nil
	}

	desc := new(gossippb.NodeDescriptor)
	if err := desc.UnmarshalVT([]byte(rec.Value())); err != nil {
		return nil
	}
	return desc
}

// IsProtected reports whether the cluster depends on the entry under key, so that an ordinary deletion must not remove
// it now. That is true of this node's descriptor, the descriptor of a member that has not failed, the suspicion of a
// current descriptor, the cluster ID, and a sentinel with a TTL.
func (t *Tracker) IsProtected(key string) bool {
	if !syskeys.IsReserved(key) {
		return false
	}
	if id, ok := descriptorNode(key); ok {
		// A tombstone of this node's own descriptor would tell the others that it has left.
		return id == t.self() || t.livingDescriptor(id) != nil
	}

	rec := t.record(key)
	if !readindex.IsLive(rec, t.now().Mono) {
		return false
	}
	if id, stamp, ok := syskeys.ParseSuspicion(key); ok { // without its suspicion, a failed member would count as alive
		about := t.record(syskeys.Descriptor(id))
		return about != nil && about.Stamp().Wall == stamp
	}

	// A sentinel that never expires hides partitions, so it must remain possible to delete it.
	return key == syskeys.ClusterID || (key == syskeys.Sentinel && rec.TTL() > 0)
}

// livingDescriptor returns the descriptor that a member has published, or nil if the member is unknown or has failed.
// It also returns nil if another node has written the descriptor.
func (t *Tracker) livingDescriptor(id uint64) *core.Record {
	rec := t.record(syskeys.Descriptor(id))
	incarnation, _ := t.LiveIncarnation(id, t.now())
	if incarnation == 0 || rec == nil || rec.Node != id {
		return nil
	}
	return rec
}

// now returns the current time.
func (t *Tracker) now() core.Now { return t.cfg.Clock.Now() }

// self returns the ID of this node, or 0 if it has none yet.
func (t *Tracker) self() uint64 { return t.cfg.Self() }

// record returns the record that readers see under key, or nil.
func (t *Tracker) record(key string) *core.Record { return t.cfg.Records.Get(key) }

// descriptorNode returns the ID of the node whose descriptor has the given key, or false for any other key.
func descriptorNode(key string) (id uint64, ok bool) {
	return syskeys.ParseNode(key, syskeys.DescriptorPrefix)
}
