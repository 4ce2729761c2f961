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
	// infosWriteDelay is the time from a change of a stored info to the write that has it.
	infosWriteDelay = time.Second

	// maxChanges is how many changes wait for a write before those go that newer ones have replaced.
	maxChanges = 1 << 16

	// checkpointsPerTTL is how often per Timers.TombstoneTTL an idle node records its running time.
	checkpointsPerTTL = 48

	// slackBytes is by how much the Store may exceed its bound before it is compacted: see isBloated.
	slackBytes = 1 << 10
)

// storedInfos keeps the infos of Config.KeepInfos in the Store. It belongs to the loop.
type storedInfos struct {
	storeWriter
	store *infodb.DB // nil: there are no KeepInfos

	changed          []*core.Record // that wait for the next write
	coalesceAbove    int            // how many changes may wait before shorten looks at them; 0: maxChanges
	writing          []*core.Record // of the write that is under way
	refusals         refusedWrites
	deadBytes        int        // bytes of the kept deletions and expired records; an upper bound
	deadBytesCounted int        // buried, when it was last exact
	checkpointDue    bool       // the next write is a checkpoint: it writes a chunk even without changes
	liveBytes        int        // bytes of the infos that readers see, as far as the Store has them
	rewrite          bool       // the next write has all infos
	rewriting        bool       // so has the one that is under way, and the next one if it fails
	partial          bool       // the node lacks some infos of the last run: their chunks have to stay
	wallOffset       int64      // wall time less monotonic time, as all infos in the Store have it
	waiting          []*command // calls of WaitStored that the next write ends
	waitingInFlight  []*command // those that the one under way ends

	// formerKeys has the keys that the Store had at the start, and that KeepInfos does not name any more. Without
	// their deletions, the Store would bring these infos back. Nobody changes it after the start.
	formerKeys map[string]bool

	// missing has the descriptors of nodes that the last run knew, and that this one has not heard of, by
	// key.
	missing         map[string]*core.Record
	awaitingMissing bool // missingAfter has begun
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

// scheduleRewrite has the next write store everything anew, unless the chunks of before have to stay.
func (s *storedInfos) scheduleRewrite() {
	if s.rewrite = !s.partial; s.rewrite {
		s.schedule(infosWriteDelay)
	}
}

// persists reports whether the info under key is written to the Store as soon as it changes: one that survives
// a restart, or the descriptor of a node, see storedInfos.missing.
func (s *storedInfos) persists(key string) bool {
	return isDescriptor(key) || (hasAnyPrefix(key, s.g.cfg.KeepInfos) || s.formerKeys[key]) && !syskeys.IsReserved(key)
}

// note notes a change of what stands under a key.
func (s *storedInfos) note(c core.Change) {
	rec := c.Record
	switch {
	case s.store == nil, c.Kind == core.Unchanged:
		return
	case !s.persists(rec.Key()):
		return
	case s.g.barsSelf(rec.Key()):
		return // a node that is let in again must not bar itself
	}
	if c.Kind != core.Added {
		if old := s.g.records.Get(rec.Key()); old != nil {
			s.liveBytes -= wire.InfoSize(&old.Body)
		}
	}
	if rec.State == wire.Live {
		s.liveBytes += wire.InfoSize(&rec.Body)
	} else {
		s.deadBytes += wire.InfoSize(&rec.Body)
	}
	missed := s.missing[rec.Key()]
	delete(s.missing, rec.Key())
	switch {
	case c.Redundant, rec.IsStored() && c.Kind == core.Expired,
		missed != nil && rec.State == wire.Live && missed.Value() == rec.Value():
		return // the Store has it
	case rec.State == wire.Live && isDescriptor(rec.Key()) &&
		(c.Kind == core.Refreshed || rec.Node == uint64(s.g.GetNodeID())):
		return // nodes write theirs again and again, and the next run has one of its own
	}
	s.changed = append(s.changed, rec)
	s.coalesce()
	s.schedule(infosWriteDelay)
}

// coalesce drops changes that newer ones have replaced, and forgotten deletions, once there are many. So they
// are at most twice as many as the stored keys, however long the Store fails. The Store may still have the
// infos that a dropped deletion has ended, so the next write replaces all that is there.
func (s *storedInfos) coalesce() {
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

// lastPerKey removes the records from recs that later ones replace.
func lastPerKey(recs []*core.Record) []*core.Record {
	last := make(map[string]*core.Record, len(recs))
	for _, rec := range recs {
		last[rec.Key()] = rec
	}
	return slices.DeleteFunc(recs, func(rec *core.Record) bool { return last[rec.Key()] != rec })
}

// noteResult notes whether the core has accepted c, a write of the application.
func (s *storedInfos) noteResult(c *command, err error) {
	switch {
	case s.store == nil || !s.persists(c.Key):
	case err == nil:
		s.refusals.accept(c.Key)
	default:
		s.refusals.refuse(c.Key, err, c.bulk != nil || c.reply != nil && !c.abandoned.Load())
	}
}

// checkpoint schedules the periodic writes that record the running time, by which stored deletions age, and
// that compact the Store once deletions are collected.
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

// deadRecords returns the deletions and expired records that the Store has to keep, and recounts their bytes.
func (s *storedInfos) deadRecords() (recs []*core.Record) {
	s.deadBytes = 0
	for rec := range s.core.Graves() {
		if s.persists(rec.Key()) && !s.g.barsSelf(rec.Key()) {
			recs = append(recs, rec)
			s.deadBytes += wire.InfoSize(&rec.Body)
		}
	}
	s.deadBytesCounted = s.deadBytes
	return recs
}

// isBloated reports whether the Store takes more than twice the room that the kept data needs. Checkpoints
// are rare, so they can afford to compact earlier, at a quarter more.
func (s *storedInfos) isBloated() bool {
	if s.checkpointDue || s.deadBytes > 2*s.deadBytesCounted+infodb.ChunkSize { // the core collects them without telling
		s.deadRecords()
	}
	needed := s.liveBytes + s.deadBytes
	for _, rec := range s.missing {
		needed += wire.InfoSize(&rec.Body)
	}
	spare := needed
	if s.checkpointDue {
		spare /= 4
	}
	return s.store.Size() > needed+spare+slackBytes
}

// errStoreLost reports that somebody has emptied the Store. The node then writes all infos anew.
var errStoreLost = errors.New("the store was emptied while the node was running")

// write returns what writes the changes. last says that the node stops: that then writes all if the Store has
// lost it.
func (s *storedInfos) write(final bool) func(context.Context) error {
	s.waitingInFlight, s.waiting = append(s.waitingInFlight, s.waiting...), nil
	g, rewrite, collected := s.g, s.rewrite, s.core.Collected()
	s.writing, s.changed = s.changed, nil
	s.rewrite, s.rewriting = false, rewrite
	// Write all also to save room, unless that may cost the changes: as the node stops, or after a failure.
	rewrite = rewrite || !final && s.err == nil && !s.partial && s.isBloated()
	isDue := s.checkpointDue || final && s.deadBytes > 0
	s.checkpointDue = false
	if rewrite {
		now := g.now()
		s.wallOffset = now.Wall - now.Mono
	}
	var recs, others []*core.Record // what has changed, and what allStored needs
	if !rewrite {
		recs = slices.Clone(s.writing)
	}
	if rewrite || final {
		others = slices.AppendSeq(s.deadRecords(), maps.Values(s.missing))
	}
	previous, _ := s.store.Previous()
	cluster := cmp.Or(previous.Cluster, s.state.cluster) // the next start has to see that of a wrong Store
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

// allStored returns the record of each key in the Store: the one that readers see, or else the one in others.
func (s *storedInfos) allStored(others []*core.Record) []*core.Record {
	newest := make(map[string]*core.Record)
	for _, rec := range others {
		newest[rec.Key()] = rec
	}
	s.g.records.Each(func(rec *core.Record) { // these are at least as recent as others
		if s.persists(rec.Key()) {
			newest[rec.Key()] = rec
		}
	})
	byKey := func(a, b *core.Record) int { return strings.Compare(a.Key(), b.Key()) }
	return slices.SortedFunc(maps.Values(newest), byKey)
}

// noteTime has all infos written anew after the clock was set: the Store says at which time they had
// which age.
func (s *storedInfos) noteTime(now core.Now) {
	offset := now.Wall - now.Mono
	if s.store != nil && max(offset-s.wallOffset, s.wallOffset-offset) > clockStep {
		s.wallOffset = offset
		s.scheduleRewrite()
	}
}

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
	case len(s.changed) == 0 && !s.rewrite: // what the others wait for is stored, too
		s.calls.replyAll(s.waiting, response{})
		s.waiting = nil
	case len(s.waiting) > 0:
		s.schedule(0)
	default:
		s.schedule(infosWriteDelay)
	}
}

// writeFinal writes what has changed since the last write, as the node stops.
func (s *storedInfos) writeFinal() {
	if s.store != nil && s.core != nil {
		s.changed, s.rewrite = append(s.writing, s.changed...), s.rewrite || s.rewriting // the write under way may fail
		s.startFinal(s.write(true))
	}
}

// await has c, a WaitStored, wait for the next write, which begins at once if none is under way. It reports
// whether there is anything to write.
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

// refusedWrites tracks the writes to kept keys that the node has refused, so that WaitStored does not confirm
// them. A refusal ends when its key is written successfully, or when it has been reported and any later write
// is accepted. It belongs to the loop.
type refusedWrites struct {
	byKey    map[string]error // the key "" stands for all refusals beyond maxRefused
	reported bool             // every refusal so far has been followed by an error to a caller
}

const maxRefused = 1 << 10

// refuse records a refusal. told says that the caller of the write gets err itself.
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

// report returns one of the refusals, or nil if there is none.
func (r *refusedWrites) report() error {
	if len(r.byKey) == 0 {
		return nil
	}
	r.reported = true
	return r.byKey[slices.Max(slices.Collect(maps.Keys(r.byKey)))]
}
