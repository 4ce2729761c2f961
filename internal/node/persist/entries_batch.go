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

// A batch is one write of the entries. The loop prepares it, and its methods run on the writing goroutine.
type batch struct {
	s *Entries

	isFinal   bool // whether this is the last write, at shutdown
	isRewrite bool // whether it stores all entries again
	isNeeded  bool // whether that rewrite is more than a compaction, so that appending recs cannot replace it
	isDue     bool // whether it appends a chunk even if recs is empty
	isRetry   bool // likewise, because only a write that reaches the Store shows that the Store has recovered
	mayRepair bool // whether it stores all entries again if the Store has lost writes
	scrubs    bool // whether it also reads chunks back
	isReady   bool // whether the node was ready when it made the changes
	isUntried bool // whether the Store has yet to accept the node's incarnation

	cluster   string // the node's cluster ID
	collected int64  // see core.Core.Collected

	recs     []*core.Record // the changes
	others   []*core.Record // the result of Entries.others, if isRewrite or mayRepair is set
	unmerged *unmerged      // records that the Store has, and the core does not
}

// An outcome is what a write has found, besides its error.
type outcome struct {
	isChecked   bool  // whether the Store has passed the check that begins the write
	isRewritten bool  // whether a rewrite has succeeded
	hasUnread   bool  // see infodb.DB.HasUnread
	loss        error // the loss that the write has tried to repair, or nil
}

// run performs the write.
func (b *batch) run(ctx context.Context) error {
	s := b.s
	s.outcome = outcome{}
	var began int64
	if b.isFinal {
		began = s.store.now()
		s.db().Stop()
		// The loop has not seen the end of a write that was in flight.
		b.recs, b.unmerged = slices.Concat(s.found.lacking, b.recs), cmp.Or(s.found.newer, b.unmerged)
	}
	b.recs = b.unmerged.dropBeaten(lastPerKey(b.recs))

	var err error
	if b.isFinal && !b.writes() && s.lockout == nil {
		err = b.scrubOnly(ctx, began)
	} else {
		err = b.checkAndStore(ctx, began)
	}
	if b.mayRepair && errors.Is(err, infodb.ErrLost) {
		s.outcome = outcome{loss: err}
		b.isNeeded = true
		err = b.rewrite(ctx)
	}
	if errors.Is(err, infodb.ErrOtherStore) && s.lockout == nil {
		s.lockout = &lockout{cause: err}
		err = s.lockout.err()
	}
	if err == nil {
		err = b.markReady(ctx)
	}
	// A repair is read back only by the next write. With stale reads, an idle node would otherwise repeat it forever.
	s.outcome.hasUnread = s.db().HasUnread() && s.outcome.loss == nil
	return err
}

// checkAndStore does the work of b, apart from a repair. began is as for scrub.
func (b *batch) checkAndStore(ctx context.Context, began int64) error {
	if err := b.check(ctx); err != nil {
		return err
	}
	b.s.outcome.isChecked = true
	if err := b.store(ctx); err != nil || !b.scrubs || b.isRewrite {
		return err
	}
	return b.scrub(ctx, began) // only now, so that a shutdown spends its time on the changes first
}

// scrubOnly is like checkAndStore for a last write that has nothing to store. It reads as little as it can, unless it finds a loss.
func (b *batch) scrubOnly(ctx context.Context, began int64) error {
	err := b.s.db().CheckIndex(ctx)
	if err == nil {
		err = b.scrub(ctx, began)
	}
	if errors.Is(err, infodb.ErrLost) {
		return b.checkAndStore(ctx, began) // only the complete check can tell a loss from the writes of another process
	}
	return err
}

// writes reports whether b has anything to store.
func (b *batch) writes() bool { return b.isRewrite || len(b.recs) > 0 || b.isDue || b.isRetry }

// store stores what b has to store, if anything.
func (b *batch) store(ctx context.Context) error {
	if !b.writes() {
		return nil
	}
	if b.isRewrite {
		return b.rewrite(ctx)
	}
	if err := b.markUnready(ctx); err != nil {
		return err
	}
	err := b.s.db().Write(ctx, b.s.cfg.Jobs.Now(), b.storedCluster(), b.collected, b.recs, false)
	if err == nil {
		b.s.found.lacking = nil
	}
	return err
}

// storedCluster returns the cluster ID to record in the Store. That is the one that the Store was written for, if any. If this node
// has joined a different cluster, the next start must detect the mismatch too.
func (b *batch) storedCluster() string {
	previous, _ := b.s.db().Previous()
	return cmp.Or(previous.Cluster, b.cluster)
}

// rewrite stores all entries again. If a rewrite that is needed keeps failing, as in a store without space for a second copy, it
// appends the missing entries instead.
func (b *batch) rewrite(ctx context.Context) error {
	s, db := b.s, b.s.db()
	if s.readyState == marked {
		s.readyState = maybeMarked // a Store that has lost entries may have lost the mark too
	}
	if err := b.markUnready(ctx); err != nil {
		return err
	}
	all := b.allStored(b.others)
	err := db.Write(ctx, s.cfg.Jobs.Now(), b.storedCluster(), b.collected, sortedByKey(all), true)
	s.outcome.isRewritten = err == nil
	if err == nil || !b.isNeeded || !b.isRetry && !b.isFinal || errors.Is(err, infodb.ErrOtherStore) || ctx.Err() != nil {
		return err
	}
	now := s.cfg.Jobs.Now()
	lacking := func(intact []*core.Record) []*core.Record { return b.corrections(all, intact, now) }
	if db.Patch(ctx, now, b.storedCluster(), b.collected, lacking) != nil {
		return err
	}
	s.found.events = append(s.found.events, nodelog.Event{Level: slog.LevelWarn, Err: err,
		Text: "cannot store all entries again, and has appended the missing ones instead; if the store is nearly full, enlarge it"})
	return nil
}

// scrub reads chunks back for scrubTime. For the last write, began is the time at which it began. A Store that is so slow that one
// more read could make the shutdown time out is then left alone.
func (b *batch) scrub(ctx context.Context, began int64) error {
	store := b.s.store
	now := store.now()
	if b.isFinal && max(now-began, store.slowestChunk) > int64(b.s.cfg.Jobs.Shutdown/5) {
		return nil
	}
	return b.s.db().Scrub(ctx, func() bool { return store.now() < now+int64(scrubTime) })
}

// allStored returns all records that the Store must hold, by key. These are the live records in Config.Records, each of others whose
// key has no live record, and the unmerged records that win against those.
func (b *batch) allStored(others []*core.Record) map[string]*core.Record {
	all := make(map[string]*core.Record)
	for _, rec := range others {
		all[rec.Key()] = rec
	}
	// A live record replaces the caller's record of the same key, because it is at least as recent.
	b.s.cfg.Records.Each(func(rec *core.Record) {
		if b.s.persists(rec.Key()) {
			all[rec.Key()] = rec
		}
	})
	b.unmerged.addTo(all)
	return all
}

func sortedByKey(recs map[string]*core.Record) []*core.Record {
	return slices.SortedFunc(maps.Values(recs), compareKeys)
}

func compareKeys(a, b *core.Record) int { return strings.Compare(a.Key(), b.Key()) }
