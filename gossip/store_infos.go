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
	// infosPause is the time from a change of a stored info to the write that has it.
	infosPause = time.Second

	// maxChanges is how many changes wait for a write before those go that newer ones have replaced.
	maxChanges = 1 << 16

	// checkpoints is how often per Timers.TombstoneTTL an idle node records its running time.
	checkpoints = 48

	// slackBytes is by how much the Store may exceed its bound before it is compacted: see isBloated.
	slackBytes = 1 << 10
)

// storedInfos keeps the infos of Config.KeepInfos in the Store. It belongs to the loop.
type storedInfos struct {
	storeWriter
	store *infodb.DB // nil: there are no KeepInfos

	changed       []*core.Record // that wait for the next write
	shortenAbove  int            // how many changes may wait before shorten looks at them; 0: maxChanges
	writing       []*core.Record // of the write that is under way
	refusals      refusedWrites
	buried        int        // bytes of the kept deletions and expired records; an upper bound
	buriedCounted int        // buried, when it was last exact
	isDue         bool       // the next write is a checkpoint: it writes a chunk even without changes
	live          int        // bytes of the infos that readers see, as far as the Store has them
	all           bool       // the next write has all infos
	allNow        bool       // so has the one that is under way, and the next one if it fails
	partial       bool       // the node lacks some infos of the last run: their chunks have to stay
	setAt         int64      // wall time less monotonic time, as all infos in the Store have it
	waiting       []*command // calls of WaitStored that the next write ends
	covered       []*command // those that the one under way ends

	// former has the keys that the Store had at the start, and that KeepInfos does not name any more. Without
	// their deletions, the Store would bring these infos back. Nobody changes it after the start.
	former map[string]bool

	// missing has the descriptors of nodes that the last run knew, and that this one has not heard of, by
	// key.
	missing map[string]*core.Record
	awaited bool // missingAfter has begun
}

func newStoredInfos(l *loop, cfg *core.Config) *storedInfos {
	g, k := l.g, &storedInfos{storeWriter: storeWriter{loop: l}}
	if len(g.cfg.KeepInfos) == 0 {
		return k
	}
	k.storeWriter = storeWriter{loop: l, name: "put infos into the store", turn: make(chan struct{}, 1),
		failure:  logEvent{level: slog.LevelError, text: "infos not stored"},
		minRetry: infosPause, maxRetry: time.Minute,
		prepare: func() func(context.Context) error { return k.write(false) }, written: k.noteWritten,
	}
	k.store = infodb.New(g.cfg.Store, infodb.Owner{Node: uint64(g.GetNodeID()), Name: g.cfg.Name, Cluster: g.cfg.ClusterID}, cfg.Timers)
	return k
}

// writeAll has the next write store everything anew, unless the chunks of before have to stay.
func (k *storedInfos) writeAll() {
	if k.all = !k.partial; k.all {
		k.schedule(infosPause)
	}
}

// keeps reports whether the info under key is written to the Store as soon as it changes: one that survives
// a restart, or the descriptor of a node, see storedInfos.missing.
func (k *storedInfos) keeps(key string) bool {
	return isDescriptor(key) || (beginsWith(key, k.g.cfg.KeepInfos) || k.former[key]) && !syskeys.IsReserved(key)
}

// note notes a change of what stands under a key.
func (k *storedInfos) note(c core.Change) {
	rec := c.Record
	switch {
	case k.store == nil, c.Kind == core.Unchanged:
		return
	case !k.keeps(rec.Key()):
		return
	case k.g.barsSelf(rec.Key()):
		return // a node that is let in again must not bar itself
	}
	if c.Kind != core.Added {
		if old := k.g.records.Get(rec.Key()); old != nil {
			k.live -= wire.InfoSize(&old.Body)
		}
	}
	if rec.State == wire.Live {
		k.live += wire.InfoSize(&rec.Body)
	} else {
		k.buried += wire.InfoSize(&rec.Body)
	}
	missed := k.missing[rec.Key()]
	delete(k.missing, rec.Key())
	switch {
	case c.Redundant, rec.IsStored() && c.Kind == core.Expired,
		missed != nil && rec.State == wire.Live && missed.Value() == rec.Value():
		return // the Store has it
	case rec.State == wire.Live && isDescriptor(rec.Key()) &&
		(c.Kind == core.Refreshed || rec.Node == uint64(k.g.GetNodeID())):
		return // nodes write theirs again and again, and the next run has one of its own
	}
	k.changed = append(k.changed, rec)
	k.shorten()
	k.schedule(infosPause)
}

// shorten drops changes that newer ones have replaced, and forgotten deletions, once there are many. So they
// are at most twice as many as the stored keys, however long the Store fails. The Store may still have the
// infos that a dropped deletion has ended, so the next write replaces all that is there.
func (k *storedInfos) shorten() {
	if len(k.changed) <= max(k.shortenAbove, maxChanges) {
		return
	}
	k.changed = lastOfKeys(k.changed)
	if !k.partial {
		k.all = true
		k.changed = slices.DeleteFunc(k.changed, func(rec *core.Record) bool {
			return rec.State != wire.Live && k.core.Record(rec.Key()) == nil
		})
	}
	k.shortenAbove = 2 * len(k.changed)
}

// lastOfKeys removes the records from recs that later ones replace.
func lastOfKeys(recs []*core.Record) []*core.Record {
	last := make(map[string]*core.Record, len(recs))
	for _, rec := range recs {
		last[rec.Key()] = rec
	}
	return slices.DeleteFunc(recs, func(rec *core.Record) bool { return last[rec.Key()] != rec })
}

// noteVerdict notes whether the core has accepted c, a write of the application.
func (k *storedInfos) noteVerdict(c *command, err error) {
	switch {
	case k.store == nil || !k.keeps(c.Key):
	case err == nil:
		k.refusals.accept(c.Key)
	default:
		k.refusals.refuse(c.Key, err, c.bulk != nil || c.reply != nil && !c.abandoned.Load())
	}
}

// checkpoint schedules the periodic writes that record the running time, by which stored deletions age, and
// that compact the Store once deletions are collected.
func (k *storedInfos) checkpoint() {
	if k.store == nil {
		return
	}
	k.after(max(k.g.cfg.Timers.TombstoneTTL/checkpoints, infosPause), func() {
		k.isDue = true
		k.schedule(infosPause)
		k.checkpoint()
	})
}

// graves returns the deletions and expired records that the Store has to keep, and recounts their bytes.
func (k *storedInfos) graves() (recs []*core.Record) {
	k.buried = 0
	for rec := range k.core.Graves() {
		if k.keeps(rec.Key()) && !k.g.barsSelf(rec.Key()) {
			recs = append(recs, rec)
			k.buried += wire.InfoSize(&rec.Body)
		}
	}
	k.buriedCounted = k.buried
	return recs
}

// isBloated reports whether the Store takes more than twice the room that the kept data needs. Checkpoints
// are rare, so they can afford to compact earlier, at a quarter more.
func (k *storedInfos) isBloated() bool {
	if k.isDue || k.buried > 2*k.buriedCounted+infodb.ChunkSize { // the core collects them without telling
		k.graves()
	}
	needed := k.live + k.buried
	for _, rec := range k.missing {
		needed += wire.InfoSize(&rec.Body)
	}
	spare := needed
	if k.isDue {
		spare /= 4
	}
	return k.store.Size() > needed+spare+slackBytes
}

// errStoreLost reports that somebody has emptied the Store. The node then writes all infos anew.
var errStoreLost = errors.New("the store has lost what was in it")

// write returns what writes the changes. last says that the node stops: that then writes all if the Store has
// lost it.
func (k *storedInfos) write(last bool) func(context.Context) error {
	k.covered, k.waiting = append(k.covered, k.waiting...), nil
	g, all, collected := k.g, k.all, k.core.Collected()
	k.writing, k.changed = k.changed, nil
	k.all, k.allNow = false, all
	// Write all also to save room, unless that may cost the changes: as the node stops, or after a failure.
	all = all || !last && k.err == nil && !k.partial && k.isBloated()
	isDue := k.isDue || last && k.buried > 0
	k.isDue = false
	if all {
		now := g.now()
		k.setAt = now.Wall - now.Mono
	}
	var recs, others []*core.Record // what has changed, and what allStored needs
	if !all {
		recs = slices.Clone(k.writing)
	}
	if all || last {
		others = slices.AppendSeq(k.graves(), maps.Values(k.missing))
	}
	previous, _ := k.store.Previous()
	cluster := cmp.Or(previous.Cluster, k.state.cluster) // the next start has to see that of a wrong Store
	return func(ctx context.Context) error {
		if !all && k.store.IsLost(ctx) {
			if !last {
				return errStoreLost
			}
			all = true
		}
		now := g.now()
		if all {
			recs = k.allStored(others)
		} else if recs = lastOfKeys(recs); len(recs) == 0 && !isDue {
			return nil
		}
		return k.store.Write(ctx, now, cluster, collected, recs, all)
	}
}

// allStored returns the record of each key in the Store: the one that readers see, or else the one in others.
func (k *storedInfos) allStored(others []*core.Record) []*core.Record {
	newest := make(map[string]*core.Record)
	for _, rec := range others {
		newest[rec.Key()] = rec
	}
	k.g.records.Each(func(rec *core.Record) { // these are at least as recent as others
		if k.keeps(rec.Key()) {
			newest[rec.Key()] = rec
		}
	})
	byKey := func(a, b *core.Record) int { return strings.Compare(a.Key(), b.Key()) }
	return slices.SortedFunc(maps.Values(newest), byKey)
}

// noteTime has all infos written anew after the clock was set: the Store says at which time they had
// which age.
func (k *storedInfos) noteTime(now core.Now) {
	setAt := now.Wall - now.Mono
	if k.store != nil && max(setAt-k.setAt, k.setAt-setAt) > clockStep {
		k.setAt = setAt
		k.writeAll()
	}
}

func (k *storedInfos) noteWritten(failed error) {
	if failed != nil {
		k.changed, k.writing = append(k.writing, k.changed...), nil
		k.all = k.all || k.allNow
		k.shorten()
		if errors.Is(failed, errStoreLost) {
			k.all, k.partial = true, false
			k.lives.stored = life{}
			k.lives.persist(k.lives.latest.incarnation)
		}
		if errors.Is(failed, infodb.ErrChunkLost) {
			k.writeAll()
		}
		return
	}
	k.writing, k.allNow = nil, false
	k.calls.end(k.covered, response{})
	k.covered = nil
	switch {
	case len(k.changed) == 0 && !k.all: // what the others wait for is stored, too
		k.calls.end(k.waiting, response{})
		k.waiting = nil
	case len(k.waiting) > 0:
		k.schedule(0)
	default:
		k.schedule(infosPause)
	}
}

// writeLast writes what has changed since the last write, as the node stops.
func (k *storedInfos) writeLast() {
	if k.store != nil && k.core != nil {
		k.changed, k.all = append(k.writing, k.changed...), k.all || k.allNow // the write under way may fail
		k.last(k.write(true))
	}
}

// await has c, a WaitStored, wait for the next write, which begins at once if none is under way. It reports
// whether there is anything to write.
func (k *storedInfos) await(c *command) (pending bool) {
	if len(k.changed)+len(k.writing) == 0 {
		return false
	}
	k.waiting = append(withoutAbandoned(k.waiting), c)
	k.covered = withoutAbandoned(k.covered)
	if k.due.stop() {
		k.begin()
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
func (r *refusedWrites) refuse(key string, err error, told bool) {
	r.reported = told && (r.reported || len(r.byKey) == 0)
	if r.byKey == nil {
		r.byKey = make(map[string]error)
	}
	err = fmt.Errorf("the write of %s was refused: %w", quoted(key), err)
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
