// Package liveness tells which members of a cluster are alive, and delays the changes that would remove a member too early.
package liveness

import (
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Config holds the dependencies of a Tracker. Its functions must be safe for concurrent use.
type Config struct {
	Clock   *jobs.Clock
	Records *readindex.Index
	Self    func() uint64 // returns the node's ID, or 0

	CameWhileJoining func(*core.Record) bool // reports whether a record may be old although it has just arrived
}

// A Tracker knows which members are alive or banned. It is safe for concurrent use.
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

func (r *Tracker) now() core.Now { return r.cfg.Clock.Now() }

// A leaver is a member that has left.
type leaver struct {
	key string // the key of its descriptor
	at  int64  // monotonic time
}

// The liveness tracker remembers up to maxLeavers members that have left, each for leaverTime.
const maxLeavers, leaverTime = 1024, time.Minute

// NoteLeft records that the descriptor under key has been deleted.
func (r *Tracker) NoteLeft(key string) {
	now := r.now().Mono
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.left) > 0 && (len(r.left) == maxLeavers || now-r.left[0].at > int64(leaverTime)) {
		r.left = r.left[1:]
	}
	r.left = append(r.left, leaver{strings.Clone(key), now})
}

// IsDeparting reports whether the given node has begun to drain, or has left, within leaverTime. A node may drain for
// hours, and is expected to stay reachable meanwhile.
func (r *Tracker) IsDeparting(id uint64) bool {
	key, now := syskeys.Descriptor(id), r.now().Mono
	if rec := r.cfg.Records.Get(key); rec != nil {
		return IsDeparting(rec) && now-rec.Born <= int64(leaverTime)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.left, func(l leaver) bool { return l.key == key && now-l.at <= int64(leaverTime) })
}

// IsAlive reports whether the given node has a live descriptor and is not suspected of having failed.
func (r *Tracker) IsAlive(id uint64) bool {
	incarnation, until := r.LiveIncarnation(id, r.now())
	return incarnation != 0 && until == math.MaxInt64
}

// LiveIncarnation returns the given node's current incarnation (the number of its current run), or 0 if the node is
// unknown, has left or has failed. If the node is suspected of having failed, the second result is the monotonic
// time at which it will count as failed. Otherwise the second result is math.MaxInt64.
func (r *Tracker) LiveIncarnation(id uint64, now core.Now) (incarnation uint64, until int64) {
	rec := r.cfg.Records.Get(syskeys.Descriptor(id))
	if !readindex.IsLive(rec, now.Mono) {
		return 0, math.MaxInt64
	}
	at, isSuspected := r.FailsAt(rec)
	switch {
	case !isSuspected:
		return rec.Incarnation, math.MaxInt64
	case at <= now.Mono:
		return 0, math.MaxInt64
	}
	return rec.Incarnation, at
}

// FailsAt returns the monotonic time at which the member with the given descriptor counts as failed, if it is suspected.
func (r *Tracker) FailsAt(descriptor *core.Record) (at int64, isSuspected bool) {
	v, isSuspected := r.failsAt.Load(syskeys.Suspicion(descriptor.Node, descriptor.Stamp().Wall))
	at, _ = v.(int64)
	return at, isSuspected
}

// SuspicionChanged records, or clears, the time at which a suspected node counts as failed. A second suspicion of
// the same descriptor, for example from the other side of a partition, does not extend the deadline. Package
// members applies the same rule.
func (r *Tracker) SuspicionChanged(c core.Change) {
	rec := c.Record
	timeout, ok := syskeys.RefutationTimeout(rec.Value())
	switch {
	case rec.State != wire.Live:
		r.failsAt.Delete(rec.Key())
	case !ok:
	case !r.cfg.CameWhileJoining(rec):
		r.failsAt.LoadOrStore(rec.Key(), rec.Taken+timeout)
	// The suspicion arrived while this node was joining and may be old, so start the timeout from when it was
	// written.
	default:
		r.failsAt.LoadOrStore(rec.Key(), rec.Born+timeout)
	}
}

func (r *Tracker) IsBarred(id uint64) bool {
	return readindex.IsLive(r.cfg.Records.Get(syskeys.Ban(id)), r.now().Mono)
}

// Descriptor returns the live descriptor of a member, including the fields that only the protocol uses, or nil.
func (r *Tracker) Descriptor(id uint64) *gossippb.NodeDescriptor {
	rec, desc := r.cfg.Records.Get(syskeys.Descriptor(id)), new(gossippb.NodeDescriptor)
	if !readindex.IsLive(rec, r.now().Mono) || desc.UnmarshalVT([]byte(rec.Value())) != nil {
		return nil
	}
	return desc
}

// IsDeparting reports whether the descriptor rec, which may be nil, says that its node is draining or has left.
func IsDeparting(rec *core.Record) bool {
	return rec == nil || rec.State != wire.Live || syskeys.DecodeDescriptor([]byte(rec.Value())).GetDraining()
}

func descriptorNode(key string) (id uint64, ok bool) {
	return syskeys.ParseNode(key, syskeys.DescriptorPrefix)
}
