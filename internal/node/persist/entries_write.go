package persist

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
)

func (s *Entries) prepare() func(context.Context) error { return s.write(false) }

// write takes the pending changes and returns a function that persists them in the background. The argument final
// is true for the last write at shutdown.
//
// A write that finds a loss fails, and its retry stores all entries again if the loss is still there. That spares a Store with
// slightly stale reads the rewrite. The last write cannot be retried, so it stores all entries again immediately.
func (s *Entries) write(final bool) func(context.Context) error {
	s.waitingInFlight, s.waiting = slices.DeleteFunc(append(s.waitingInFlight, s.waiting...), s.isAbandoned), nil
	rewrite, mayRepair, collected := s.rewrite, s.isLost || final, s.cfg.Core().Collected()
	s.writing, s.changed, s.supersededBytes = s.changed, nil, 0
	s.rewrite, s.rewriting = false, rewrite
	// Also rewrite to compact the Store, except at shutdown or after a failure. A rewrite takes more time and
	// space, so it could fail where appending the changes would succeed.
	onlyChecks := len(s.writing) == 0 && !s.checkpointDue
	rewrite = rewrite || !final && !onlyChecks && s.err == nil && s.isBloated()
	isRetry := !final && s.err != nil // only a write that reaches the Store shows that it has recovered
	isDue := s.checkpointDue || isRetry || final && s.deadBytes > 0
	scrubs := s.checkpointDue || final
	s.checkpointDue, s.doubtsInFlight = false, s.doubts
	if rewrite {
		now := s.cfg.Jobs.Now()
		s.wallOffset = now.Wall - now.Mono
	}
	// The slice recs holds the changed records. The slice "others" holds tombstones, expired records and
	// descriptors of missing members, which a rewrite needs but cannot find in Config.Records.
	var recs, others []*core.Record
	if !rewrite {
		recs = slices.Clone(s.writing)
	}
	if rewrite || mayRepair {
		others = slices.AppendSeq(s.deadRecords(), maps.Values(s.missing))
	}
	if rewrite {
		s.deadStored = s.deadNeeded
	}
	previous, _ := s.db.Previous()
	// Keep the cluster ID that the Store was written for. If this node has joined a different cluster, the next
	// start must detect the mismatch too.
	cluster := cmp.Or(previous.Cluster, s.cfg.Cluster())
	return func(ctx context.Context) error {
		var began int64
		if final {
			began = s.store.now()
			s.db.Stop()
		}
		writeAll := func() error { return s.db.Write(ctx, s.cfg.Jobs.Now(), cluster, collected, s.allStored(others), true) }
		err := s.db.Check(ctx)
		s.outcome = outcome{isChecked: err == nil}
		recs = lastPerKey(recs)
		switch {
		case err != nil:
		case rewrite:
			err = writeAll()
		case len(recs) > 0 || isDue:
			err = s.db.Write(ctx, s.cfg.Jobs.Now(), cluster, collected, recs, false)
		}
		if err == nil && scrubs && !rewrite { // only now, so that a shutdown spends its time on the changes first
			err = s.scrub(ctx, final, began)
		}
		if mayRepair && errors.Is(err, infodb.ErrLost) {
			s.outcome = outcome{loss: err}
			err = writeAll()
		}
		// A repair is read back only by the next write. With stale reads, an idle node would otherwise repeat it forever.
		s.outcome.hasUnread = s.db.HasUnread() && s.outcome.loss == nil
		return err
	}
}

// An outcome is what a write has found, besides its error.
type outcome struct {
	isChecked bool  // whether the Store has passed the check that begins the write
	hasUnread bool  // see infodb.DB.HasUnread
	loss      error // the loss that the write has tried to repair, or nil
}

// scrub reads chunks back for scrubTime. It runs on the writing goroutine. If final is true, began is the time at which the last
// write began. A Store that is so slow that one more read could make the shutdown time out is then left alone.
func (s *Entries) scrub(ctx context.Context, final bool, began int64) error {
	now := s.store.now()
	if final && max(now-began, s.store.slowestChunk) > int64(s.cfg.Jobs.Shutdown/5) {
		return nil
	}
	return s.db.Scrub(ctx, func() bool { return s.store.now() < now+int64(scrubTime) })
}

// ReportFinal logs the outcome of the last write, and returns its error. It must only be called after the goroutine of that
// write has finished.
func (s *Entries) ReportFinal() error {
	if s.finalErr != nil && s.outcome.loss != nil && !s.isLost {
		s.cfg.Errors.Add(1)
		s.cfg.Log.Queue(nodelog.Event{Level: slog.LevelWarn, Text: "store had lost writes at shutdown", Err: s.outcome.loss})
	}
	return s.writer.ReportFinal()
}

// allStored returns all records that a full rewrite of the Store must persist, sorted by key. These are the live
// records in Config.Records, plus each record in the argument whose key has no live record. It runs on the writing
// goroutine.
func (s *Entries) allStored(others []*core.Record) []*core.Record {
	newest := make(map[string]*core.Record)
	for _, rec := range others {
		newest[rec.Key()] = rec
	}
	// A live record replaces the caller's record of the same key, because it is at least as recent.
	s.cfg.Records.Each(func(rec *core.Record) {
		if s.persists(rec.Key()) {
			newest[rec.Key()] = rec
		}
	})
	byKey := func(a, b *core.Record) int { return strings.Compare(a.Key(), b.Key()) }
	return slices.SortedFunc(maps.Values(newest), byKey)
}

// noteWritten handles the result of a write. After a failure it requeues the changes; after a success it completes
// the calls of Await that the write satisfies.
func (s *Entries) noteWritten(failed error) {
	if failed != nil {
		s.changed, s.writing = append(s.writing, s.changed...), nil
		s.rewrite = s.rewrite || s.rewriting
		s.coalesce()
		switch {
		case errors.Is(failed, infodb.ErrOtherStore), errors.Is(failed, infodb.ErrLost), errors.Is(failed, infodb.ErrChunkLost):
			s.Doubt()
		case s.outcome.isChecked && !s.isLost:
			s.doubtsResolved = s.doubtsInFlight
			if len(s.changed) == 0 { // only a checkpoint has failed
				s.release(&s.waitingInFlight)
			}
		}
		if errors.Is(failed, infodb.ErrLost) {
			s.isLost = true
			s.incarnation.stored = incarnationRecord{}
			s.incarnation.Persist(s.incarnation.latest.incarnation)
		}
		if errors.Is(failed, infodb.ErrChunkLost) {
			s.scheduleRewrite()
		}
		return
	}
	s.writing, s.rewriting, s.isLost = nil, false, false
	s.doubtsResolved = s.doubtsInFlight
	s.release(&s.waitingInFlight)
	hasChanges := len(s.changed) > 0 || s.rewrite
	switch {
	case !hasChanges && s.doubts == s.doubtsResolved: // nothing happened during the write, so later callers are satisfied too
		s.release(&s.waiting)
	case len(s.waiting) > 0:
		s.schedule(0)
		return
	}
	if hasChanges || s.outcome.hasUnread {
		s.schedule(infosWriteDelay)
	}
}

// release completes the given calls of Await, and empties the list.
func (s *Entries) release(calls *[]uint64) {
	for _, call := range *calls {
		s.cfg.Stored(call)
	}
	*calls = nil
}

// writeFinal persists the pending changes at shutdown.
func (s *Entries) writeFinal() {
	if s.db != nil && s.cfg.Core() != nil {
		// Include the records of the write in flight, because that write may still fail.
		s.changed, s.rewrite = append(s.writing, s.changed...), s.rewrite || s.rewriting
		s.startFinal(s.write(true))
	}
}

// Doubt makes Await depend on a check of the Store that begins after this call. Each local write needs that, because one that
// repeats an earlier write changes nothing, and the Store may have lost the earlier one. A write with changes makes the check anyway.
func (s *Entries) Doubt() { s.doubts++ }

// Await arranges for Config.Stored to be called with the given number after the next write, and starts that write
// immediately if it was only scheduled. It returns false, and does nothing, if everything is already persisted.
func (s *Entries) Await(call uint64) (pending bool) {
	if len(s.changed)+len(s.writing) == 0 && s.doubts == s.doubtsResolved {
		return false
	}
	// Look for abandoned calls only when the list is full, and then leave space for as many calls again, so that a call
	// takes constant time however many are waiting.
	if len(s.waiting) == cap(s.waiting) {
		s.waiting = slices.DeleteFunc(s.waiting, s.isAbandoned)
		s.waiting = slices.Grow(s.waiting, len(s.waiting))
	}
	s.waiting = append(s.waiting, call)
	if s.due.Stop() || !s.busy {
		s.begin()
	}
	return true
}

func (s *Entries) isAbandoned(call uint64) bool { return !s.cfg.IsWaiting(call) }
