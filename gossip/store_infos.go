package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

const (
	// infosWriteDelay is how long changed entries are batched before they are persisted.
	infosWriteDelay = time.Second

	// maxChanges is the number of pending changes above which superseded changes are dropped.
	maxChanges = 1 << 16

	// maxSupersededBytes is the total size of overwritten records above which superseded changes are dropped,
	// however few they are.
	maxSupersededBytes = 4 << 20

	// checkpointsPerTTL is the number of checkpoints per Timers.TombstoneTTL. A checkpoint is a periodic write to
	// the Store that happens even if no entry has changed; see storedInfos.checkpoint.
	checkpointsPerTTL = 48

	// slackBytes is a fixed allowance in isBloated, which keeps a nearly empty store from being compacted
	// repeatedly.
	slackBytes = 1 << 10
)

// storedInfos decides when to persist the entries selected by Config.KeepInfos. Package infodb defines the format.
// It is owned by the loop.
//
// A write normally appends the changes of the last second. A rewrite stores all entries again and deletes the older
// chunks; it compacts the store, and repairs it after data loss or a clock jump.
type storedInfos struct {
	storeWriter
	store *infodb.DB // nil if Config.KeepInfos is empty

	changed          []*core.Record // records that the next write will persist
	coalesceAbove    int            // twice len(s.changed) after the last s.coalesce; the next one waits for this length
	writing          []*core.Record // records of the write in flight; they are requeued if it fails
	supersededBytes  int            // upper bound on the size of the overwritten records in s.changed
	refusals         refusedWrites
	deadStored       int        // upper bound on the number of tombstones and expired records in the Store
	deadNeeded       int        // number of those that had to be persisted when they were last counted
	deadBytes        int        // upper bound on the size of the persisted tombstones and expired records
	deadBytesCounted int        // value of deadBytes when it was last counted exactly
	checkpointDue    bool       // whether the next write must append a chunk even if nothing changed
	liveBytes        int        // size of the live entries that are persisted
	rewrite          bool       // whether the next write must be a rewrite
	rewriting        bool       // whether the write in flight is a required rewrite, which is repeated if it fails
	partial          bool       // whether the store has entries that were not loaded, which a rewrite would lose
	wallOffset       int64      // wall time minus monotonic time, in nanoseconds; s.noteTime uses it to detect clock jumps
	waiting          []*command // WaitStored calls that the next write completes
	waitingInFlight  []*command // WaitStored calls that the write in flight completes

	// formerKeys holds the keys that were loaded from the Store but are no longer selected by Config.KeepInfos.
	// Changes to them are still persisted; otherwise a deleted entry would reappear at the next start. The map is
	// read-only after startup.
	formerKeys map[string]bool

	// missing holds the descriptors of the members of the previous run that this run has not heard of yet, indexed
	// by descriptor key.
	missing         map[string]*core.Record
	awaitingMissing bool // whether the missingAfter timeout for those members has started
}

func newStoredInfos(l *loop, cfg *core.Config) *storedInfos {
	g, s := l.g, &storedInfos{storeWriter: storeWriter{loop: l}}
	if len(g.cfg.KeepInfos) == 0 {
		return s
	}
	s.storeWriter = storeWriter{loop: l, name: "put infos into the store", lock: make(chan struct{}, 1),
		failure:    logEvent{level: slog.LevelError, text: "failed to persist entries"},
		minBackoff: infosWriteDelay, maxBackoff: time.Minute,
		prepare: func() func(context.Context) error { return s.write(false) }, written: s.noteWritten,
	}
	s.store = infodb.New(g.cfg.Store, infodb.Owner{Node: uint64(g.GetNodeID()), Name: g.cfg.Name, Cluster: g.cfg.ClusterID}, cfg.Timers)
	return s
}

// scheduleRewrite makes the next write replace the Store's entries with the full current set, instead of appending
// changes. It does nothing if the Store has entries that were not loaded, because they would be lost.
func (s *storedInfos) scheduleRewrite() {
	if s.rewrite = !s.partial; s.rewrite {
		s.schedule(infosWriteDelay)
	}
}

// persists reports whether changes to key are written to the Store. That is the case for the keys selected by
// Config.KeepInfos, and for node descriptors, which are used to detect missing members after a restart.
func (s *storedInfos) persists(key string) bool {
	return isDescriptor(key) || (hasAnyPrefix(key, s.g.cfg.KeepInfos) || s.formerKeys[key]) && !syskeys.IsReserved(key)
}

// note queues a changed record for the next write if its key is persisted. It must be called before the change is
// applied to Gossip.records, because note looks up the old record there.
func (s *storedInfos) note(c core.Change) {
	rec := c.Record
	switch {
	case s.store == nil, c.Kind == core.Unchanged, !s.persists(rec.Key()):
		return
	case s.g.barsSelf(rec.Key()):
		// Do not persist a ban of this node itself. The stored ban would stop the node at every start, even after
		// Unbar.
		return
	}
	if c.Kind != core.Added {
		if old := s.g.records.Get(rec.Key()); old != nil {
			s.supersededBytes += old.Size()
			s.liveBytes -= old.Size()
		}
	}
	if rec.State == wire.Live {
		s.liveBytes += rec.Size()
	} else {
		s.deadBytes += rec.Size()
		s.deadStored++
	}
	missed := s.missing[rec.Key()]
	delete(s.missing, rec.Key())
	switch {
	case c.Redundant, rec.IsStored() && c.Kind == core.Expired,
		missed != nil && rec.State == wire.Live && missed.Value() == rec.Value():
		return // the Store already has an equivalent record
	case rec.State == wire.Live && isDescriptor(rec.Key()) &&
		(c.Kind == core.Refreshed || rec.Node == uint64(s.g.GetNodeID())):
		// Skip the periodic refreshes of descriptors, and this node's own descriptor, which the next run recreates.
		return
	}
	s.changed = append(s.changed, rec)
	s.coalesce()
	s.schedule(infosWriteDelay)
}

// coalesce limits the list of pending changes to about twice the number of persisted keys, no matter how long the
// Store keeps failing. It drops superseded changes, and tombstones that the core has garbage-collected.
//
// The Store may still hold the entry that a dropped tombstone deleted. To remove such entries, coalesce also makes
// the next write replace the Store's entries instead of appending to them.
func (s *storedInfos) coalesce() {
	// The list keeps overwritten values in memory, outside Limits.Bytes. The threshold grows with the list, which keeps
	// the cost of the scan proportional to the bytes written.
	if s.supersededBytes > max(maxSupersededBytes, EntryOverhead*len(s.changed)) {
		s.changed, s.supersededBytes = lastPerKey(s.changed), 0
	}
	if len(s.changed) <= max(s.coalesceAbove, maxChanges) {
		return
	}
	s.changed = lastPerKey(s.changed)
	if !s.partial {
		s.rewrite = true
		s.changed = slices.DeleteFunc(s.changed, func(rec *core.Record) bool {
			return rec.State != wire.Live && s.core.Record(rec.Key()) == nil
		})
	}
	s.coalesceAbove = 2 * len(s.changed)
}

// lastPerKey keeps only the last record of each key. It modifies recs in place.
func lastPerKey(recs []*core.Record) []*core.Record {
	last := make(map[string]*core.Record, len(recs))
	for _, rec := range recs {
		last[rec.Key()] = rec
	}
	return slices.DeleteFunc(recs, func(rec *core.Record) bool { return last[rec.Key()] != rec })
}

// noteResult records whether the core accepted the local write c, so that WaitStored can report a refusal.
func (s *storedInfos) noteResult(c *command, err error) {
	switch {
	case s.store == nil || !s.persists(c.Key):
	case err == nil:
		s.refusals.accept(c.Key)
	default:
		s.refusals.refuse(c.Key, err, c.bulk != nil || c.reply != nil && !c.abandoned.Load())
	}
}

// checkpoint schedules periodic writes to the Store, even on an idle node. Each write records how long the node has
// been running, because stored tombstones age only while the node runs. The writes also compact the Store after
// tombstones have been garbage-collected.
func (s *storedInfos) checkpoint() {
	if s.store == nil {
		return
	}
	s.after(max(s.g.cfg.Timers.TombstoneTTL/checkpointsPerTTL, infosWriteDelay), func() {
		s.checkpointDue = true
		s.schedule(infosWriteDelay)
		s.checkpoint()
	})
}

// deadRecords returns the tombstones and expired records that must be persisted, and recomputes deadBytes.
func (s *storedInfos) deadRecords() (recs []*core.Record) {
	s.deadBytes = 0
	for rec := range s.core.DeadRecords() {
		if s.persists(rec.Key()) && !s.g.barsSelf(rec.Key()) {
			recs = append(recs, rec)
			s.deadBytes += rec.Size()
		}
	}
	s.deadBytesCounted, s.deadNeeded = s.deadBytes, len(recs)
	return recs
}

// isBloated reports whether the Store should be compacted because it is more than twice as large as the data it has
// to hold. During a periodic write (see the method checkpoint), the threshold is only 1.25 times the data. Those
// writes are rare, so compacting then costs little.
func (s *storedInfos) isBloated() bool {
	// The core does not report when it garbage-collects tombstones, so recount them from time to time.
	if s.checkpointDue || s.deadBytes > 2*s.deadBytesCounted+infodb.ChunkSize || s.hasExcessDead() {
		s.deadRecords()
	}
	if s.hasExcessDead() {
		return true
	}
	needed := s.liveBytes + s.deadBytes
	for _, rec := range s.missing {
		needed += rec.Size()
	}
	spare := needed
	if s.checkpointDue {
		spare /= 4
	}
	return s.store.Size() > needed+spare+slackBytes
}

// hasExcessDead reports whether the Store has so many garbage-collected tombstones that loading them at the next start
// would take much more memory than the node uses now. A tombstone is several times larger in memory than in the Store,
// so the size of the Store does not reveal this.
func (s *storedInfos) hasExcessDead() bool {
	return s.deadStored-2*s.deadNeeded > (s.liveBytes/2+infodb.ChunkSize)/EntryOverhead
}

// errStoreLost reports that the Store was emptied while the node was running. The node recovers with a rewrite.
var errStoreLost = errors.New("the store was emptied while the node was running")

// write takes the pending changes and returns a function that persists them in the background. The argument final
// is true for the last write at shutdown. That write cannot be retried, so if it finds that the Store was emptied,
// it stores all entries again immediately instead of returning errStoreLost.
func (s *storedInfos) write(final bool) func(context.Context) error {
	s.waitingInFlight, s.waiting = append(s.waitingInFlight, s.waiting...), nil
	g, rewrite, collected := s.g, s.rewrite, s.core.Collected()
	s.writing, s.changed, s.supersededBytes = s.changed, nil, 0
	s.rewrite, s.rewriting = false, rewrite
	// Also rewrite to compact the Store, except at shutdown or after a failure. A rewrite takes more time and
	// space, so it could fail where appending the changes would succeed.
	rewrite = rewrite || !final && s.err == nil && !s.partial && s.isBloated()
	isDue := s.checkpointDue || final && s.deadBytes > 0
	s.checkpointDue = false
	if rewrite {
		now := g.now()
		s.wallOffset = now.Wall - now.Mono
	}
	// The slice recs holds the changed records. The slice "others" holds tombstones, expired records and
	// descriptors of missing members, which a rewrite needs but cannot find in Gossip.records.
	var recs, others []*core.Record
	if !rewrite {
		recs = slices.Clone(s.writing)
	}
	if rewrite || final {
		others = slices.AppendSeq(s.deadRecords(), maps.Values(s.missing))
	}
	if rewrite {
		s.deadStored = s.deadNeeded
	}
	previous, _ := s.store.Previous()
	// Keep the cluster ID that the Store was written for. If this node has joined a different cluster, the next
	// start must detect the mismatch too.
	cluster := cmp.Or(previous.Cluster, s.state.cluster)
	return func(ctx context.Context) error {
		if !rewrite && s.store.IsLost(ctx) {
			if !final {
				return errStoreLost
			}
			rewrite = true
		}
		now := g.now()
		if rewrite {
			recs = s.allStored(others)
		} else if recs = lastPerKey(recs); len(recs) == 0 && !isDue {
			return nil
		}
		return s.store.Write(ctx, now, cluster, collected, recs, rewrite)
	}
}

// allStored returns all records that a full rewrite of the Store must persist, sorted by key. These are the live
// records in Gossip.records, plus each record in the argument whose key has no live record. It runs on the writing
// goroutine.
func (s *storedInfos) allStored(others []*core.Record) []*core.Record {
	newest := make(map[string]*core.Record)
	for _, rec := range others {
		newest[rec.Key()] = rec
	}
	// A live record replaces the caller's record of the same key, because it is at least as recent.
	s.g.records.Each(func(rec *core.Record) {
		if s.persists(rec.Key()) {
			newest[rec.Key()] = rec
		}
	})
	byKey := func(a, b *core.Record) int { return strings.Compare(a.Key(), b.Key()) }
	return slices.SortedFunc(maps.Values(newest), byKey)
}

// noteTime schedules a full rewrite of the Store if the wall clock has jumped. Each entry's age is stored relative
// to the wall time at which it was persisted, so after a jump the entries would be restored with the wrong
// remaining TTL.
func (s *storedInfos) noteTime(now core.Now) {
	offset := now.Wall - now.Mono
	if s.store != nil && max(offset-s.wallOffset, s.wallOffset-offset) > clockStep {
		s.wallOffset = offset
		s.scheduleRewrite()
	}
}

// noteWritten handles the result of a write. After a failure it requeues the changes; after a success it completes
// the WaitStored calls that the write satisfies.
func (s *storedInfos) noteWritten(failed error) {
	if failed != nil {
		s.changed, s.writing = append(s.writing, s.changed...), nil
		s.rewrite = s.rewrite || s.rewriting
		s.coalesce()
		if errors.Is(failed, errStoreLost) {
			s.rewrite, s.partial = true, false
			s.incarnation.stored = incarnationRecord{}
			s.incarnation.persist(s.incarnation.latest.incarnation)
		}
		if errors.Is(failed, infodb.ErrChunkLost) {
			s.scheduleRewrite()
		}
		return
	}
	s.writing, s.rewriting = nil, false
	s.calls.replyAll(s.waitingInFlight, response{})
	s.waitingInFlight = nil
	switch {
	case len(s.changed) == 0 && !s.rewrite: // nothing changed during the write, so later callers are satisfied too
		s.calls.replyAll(s.waiting, response{})
		s.waiting = nil
	case len(s.waiting) > 0:
		s.schedule(0)
	default:
		s.schedule(infosWriteDelay)
	}
}

// writeFinal persists the pending changes at shutdown.
func (s *storedInfos) writeFinal() {
	if s.store != nil && s.core != nil {
		// Include the records of the write in flight, because that write may still fail.
		s.changed, s.rewrite = append(s.writing, s.changed...), s.rewrite || s.rewriting
		s.startFinal(s.write(true))
	}
}

// await makes the WaitStored call c wait for the next write, and starts that write immediately if it was only
// scheduled. It returns false if everything is already persisted.
func (s *storedInfos) await(c *command) (pending bool) {
	if len(s.changed)+len(s.writing) == 0 {
		return false
	}
	s.waiting = append(withoutAbandoned(s.waiting), c)
	s.waitingInFlight = withoutAbandoned(s.waitingInFlight)
	if s.due.stop() {
		s.begin()
	}
	return true
}

// refusedWrites tracks the local writes to persisted keys that the node has refused, so that WaitStored does not
// report success for them. A refusal is cleared when its key is written successfully, or when it has been reported
// to a caller and any later write is accepted. It is owned by the loop.
type refusedWrites struct {
	byKey    map[string]error // the reason for each key; refusals beyond maxRefused share the key ""
	reported bool             // whether a caller has received an error since the latest refusal
}

const maxRefused = 1 << 10

// refuse records that a write of key was refused with err. The last argument is true if err is also returned
// directly to the caller that made the write.
func (r *refusedWrites) refuse(key string, err error, returned bool) {
	r.reported = returned && (r.reported || len(r.byKey) == 0)
	if r.byKey == nil {
		r.byKey = make(map[string]error)
	}
	err = fmt.Errorf("write of %s was refused: %w", quoted(key), err)
	if len(r.byKey) >= maxRefused {
		key = ""
	}
	r.byKey[key] = err
}

// accept records that a write of key was accepted.
func (r *refusedWrites) accept(key string) {
	if delete(r.byKey, key); r.reported {
		*r = refusedWrites{}
	}
}

// report returns one of the refusals, or nil if no write was refused.
func (r *refusedWrites) report() error {
	if len(r.byKey) == 0 {
		return nil
	}
	r.reported = true
	return r.byKey[slices.Max(slices.Collect(maps.Keys(r.byKey)))]
}
