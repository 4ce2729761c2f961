package persist

import (
	"context"

	"github.com/grapevine-go/grapevine/internal/node/infodb"
)

// This file spreads a long rewrite over many turns of the writer, and compacts the Store at shutdown.

// A rewriteTurn says whose turn it is while a rewrite is in progress. The steps and the writes alternate, so neither starves the other.
type rewriteTurn uint8

const (
	noRewrite rewriteTurn = iota
	stepsAreNext
	stepsInFlight
	writeIsNext // also while that write is in flight
)

// next returns the turn that follows t. isRewriting says whether the rewrite has steps left.
func (t rewriteTurn) next(isRewriting bool) rewriteTurn {
	switch {
	case !isRewriting:
		return noRewrite
	case t == stepsInFlight:
		return writeIsNext
	}
	return stepsAreNext
}

// steps returns a function that continues the rewrite in the background until the next write is due. It takes no changes, and
// completes no call of Await.
func (s *Entries) steps() func(context.Context) error {
	s.doubtsInFlight, s.inspecting = s.doubtsResolved, false
	note := infodb.Note{Cluster: s.cfg.Cluster(), Collected: s.cfg.Core().Collected(), MayWait: !s.rewriting}
	left := s.untilDue()
	return func(ctx context.Context) error {
		s.outcome = outcome{}
		end := s.store.now() + int64(left)
		for {
			if err := s.db.StepRewrite(ctx, note); err != nil {
				return err
			}
			isDue := s.isAwaited.Load() || s.store.now() >= end
			if !s.db.IsRewriting() || isDue && !s.db.IsRewriteBehind() {
				break
			}
		}
		s.outcome.isRewriting = s.db.IsRewriting()
		s.outcome.isRewritten = !s.outcome.isRewriting
		s.outcome.tidyAt, s.outcome.needsTidy = s.db.TidyAt()
		return nil
	}
}

// compactAtStop compacts the Store after the last write, which began at the given time. A node whose only write is its last one would
// otherwise never do so. It gives up after a part of the time for the shutdown, or at the first error. Its steps so far then stay valid,
// and a later run continues with the other segments.
func (b *batch) compactAtStop(ctx context.Context, began int64) {
	s := b.s
	limit := s.cfg.Jobs.Shutdown / 5
	if s.db.IsRewriteOverdue() {
		limit = s.cfg.Jobs.Shutdown / 2
	}
	hasTime := func() bool { return max(s.store.now()-began, s.store.slowestSegment) < int64(limit) }
	note := b.note
	note.IsFinal = false // the changes are stored, so no step is worth the room of the spare
	if !hasTime() || s.db.MayBeFull(note) || !s.db.IsRewriting() && s.db.BeginRewrite(note, b.allStored()) != nil {
		return
	}
	for s.db.IsRewriting() && hasTime() {
		if s.db.StepRewrite(ctx, note) != nil {
			return
		}
	}
	limit += s.cfg.Jobs.Shutdown / 10
	s.db.TidyAtStop(ctx, hasTime)
}
