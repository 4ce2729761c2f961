package persist

import (
	"context"
	"log/slog"
	"maps"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file compares the entries of a running node with those in its Store, and gives each side the records that it is missing.

// mergeBatch is the number of records that the core gets in one step.
const mergeBatch = 1 << 10

// findings are the results of a write that concern the loop, whether or not the write has succeeded.
type findings struct {
	events     []nodelog.Event
	hasClaimed bool

	// The remaining fields are set if the write has read the log again.
	hasReloaded bool
	isUntidy    bool           // whether parts of the log are damaged, or are legacy chunks
	newer       *unmerged      // the records that the core is missing
	lacking     []*core.Record // the records that the Store is missing, unless the write has appended them
}

// A difference summarizes a reload for the log.
type difference struct {
	found          *findings
	newer, lacking int
	lost           int // the entries that the node has restored from the Store, but that are no longer there
}

func (d difference) report(level slog.Level, text string) {
	d.found.events = append(d.found.events, nodelog.Event{Level: level, Text: text, Args: []any{"loaded", d.newer, "unstored", d.lacking}})
}

// reload reads the log again, and compares its records with the node's by their timestamps. It turns b into an append of those that
// the Store is missing. isTakeover is as for infodb.DB.Reload.
func (b *batch) reload(ctx context.Context, isTakeover bool) (difference, error) {
	s := b.s
	db, contents, err := s.db().Reload(ctx, s.cfg.Jobs.Now, isTakeover)
	if err != nil {
		return difference{}, err
	}
	if err := b.refreshOthers(ctx); err != nil {
		return difference{}, err
	}
	// The changes include deletions that the core may have garbage-collected during a lockout.
	own := b.allStored(slices.Concat(b.recs, b.others))
	// Descriptors are refreshed all the time, so only those that have changed or are missing get appended.
	lacking := slices.DeleteFunc(b.recs, func(rec *core.Record) bool { return !syskeys.IsReserved(rec.Key()) })
	newer := &unmerged{byKey: make(map[string]*core.Record)}
	b.unmerged.addTo(newer.byKey)
	for _, rec := range contents.Records {
		mine := own[rec.Key()]
		if syskeys.IsReserved(rec.Key()) || mine != nil && isEquivalent(mine, rec) {
			delete(own, rec.Key())
			continue
		}
		rec = restorable(rec, s.cfg.NodeID.Load())
		switch {
		case rec == nil, s.cfg.IsOwnBan(rec.Key()):
		case mine == nil && rec.State != wire.Live && rec.DeletedAt() <= b.collected: // the core may have garbage-collected it
		case mine == nil, core.Wins(rec, mine):
			newer.byKey[rec.Key()] = rec
			delete(own, rec.Key())
		}
	}
	d := difference{found: &s.found, newer: len(newer.byKey), lacking: len(own)}
	for _, rec := range own {
		if rec.From == core.FromBase && rec.State == wire.Live && rec.TTL() == 0 {
			d.lost++
		}
	}
	s.current.Store(db)
	newer.queue = sortedByKey(newer.byKey)
	b.recs, b.unmerged = lastPerKey(append(lacking, sortedByKey(own)...)), newer
	b.isRewrite, b.isRetry = false, false
	s.found.hasReloaded, s.found.newer, s.found.lacking = true, newer, b.recs
	s.found.isUntidy = len(contents.Damaged) > 0 || contents.HasLegacy
	return d, nil
}

// refreshOthers sets b.others to the current result of Entries.others. The last write already has it.
func (b *batch) refreshOthers(ctx context.Context) error {
	if b.isFinal {
		return nil
	}
	reply := make(chan []*core.Record, 1)
	b.s.cfg.Jobs.Post(func() { reply <- b.s.others() })
	select {
	case b.others = <-reply:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// isEquivalent reports whether a node that restored either of two records of a key would show the same.
func isEquivalent(a, b *core.Record) bool {
	if a.Stamp() != b.Stamp() || a.State != b.State || a.Horizon() != b.Horizon() || a.Value() != b.Value() {
		return false
	}
	return a.State != wire.Live || max(a.Expires(), b.Expires())-min(a.Expires(), b.Expires()) <= jobs.ClockJump
}

// corrections returns the records to append to a Store that holds the records intact, so that it holds the records own. Unlike in a
// reload, the node is always right, because the Store can only have gone back in time. corrections modifies own.
func (b *batch) corrections(own map[string]*core.Record, intact []*core.Record, now core.Now) []*core.Record {
	for _, rec := range intact {
		key := rec.Key()
		mine := own[key]
		switch {
		case mine != nil && isEquivalent(mine, rec):
			delete(own, key)
		case mine == nil && rec.State == wire.Live && !rec.IsAnnounced() && !syskeys.IsReserved(key):
			// The Store has lost the deletion, and the core has garbage-collected it. A tombstone that is too old to be
			// retained hides the value from the next start, and does nothing else.
			body := wire.Body{Node: 1, Seq: 1, Stamp: rec.Stamp(), State: wire.Tombstone}
			own[key] = core.NewRecord(body.With(key, ""))
			own[key].Born = now.Mono - core.Retention(b.s.cfg.Timers.TombstoneTTL)
		}
	}
	return sortedByKey(own)
}

// noteFindings handles the findings of a write that has ended.
func (s *Entries) noteFindings() {
	found := s.found
	s.found = findings{}
	for _, e := range found.events {
		s.cfg.Log.Report(e)
	}
	if found.hasClaimed {
		s.noteClaim()
	}
	if !found.hasReloaded {
		return
	}
	// The comparison has done the work of any rewrite that was required.
	s.isUntidy = s.isUntidy || s.rewriting || found.isUntidy
	s.rewriting, s.isLost = false, false
	s.writing, s.unmerged = append(s.writing, found.lacking...), found.newer
	for key := range found.newer.byKey {
		if !s.persists(key) {
			s.formerKeys[key] = true
		}
	}
}

// merge passes the unmerged records to the core, in batches. While the core cannot write, they wait for the end of the next write.
func (s *Entries) merge() {
	u := s.unmerged
	if u == nil {
		return
	}
	if !s.cfg.Core().MayWrite() {
		s.unmerged = u.without(func(rec *core.Record) bool {
			mine := s.cfg.Core().Record(rec.Key())
			return mine != nil && !core.Wins(rec, mine)
		})
		return
	}
	n := min(len(u.queue), mergeBatch)
	recs := u.queue[:n]
	u.queue = u.queue[n:]
	if n > 0 {
		s.cfg.Step(core.Input{Kind: core.InStored, Stored: recs})
	}
	if len(u.queue) > 0 {
		s.cfg.Jobs.Post(s.merge)
		return
	}
	// Note has skipped the merged records, so no older change of their keys may follow them in the Store.
	s.changed, s.writing = u.dropBeaten(s.changed), u.dropBeaten(s.writing)
	s.unmerged = nil
}

// unmerged holds records that the Store has, and that the core has yet to get. Until it has, each write must preserve them. The methods
// accept a nil receiver, which holds none.
type unmerged struct {
	byKey map[string]*core.Record // read-only once the loop has it
	queue []*core.Record          // the records that the core has not got yet; only the loop uses it
}

// includes reports whether rec is the core's copy of one of the records.
func (u *unmerged) includes(rec *core.Record) bool {
	if u == nil {
		return false
	}
	stored := u.byKey[rec.Key()]
	return stored != nil && rec.From == core.FromBase && isEquivalent(stored, rec)
}

// addTo adds each record to recs, unless the one there wins.
func (u *unmerged) addTo(recs map[string]*core.Record) {
	if u == nil {
		return
	}
	for key, rec := range u.byKey {
		if other := recs[key]; other == nil || core.Wins(rec, other) {
			recs[key] = rec
		}
	}
}

// dropBeaten removes those of recs that lose against a record of u. It modifies recs in place.
func (u *unmerged) dropBeaten(recs []*core.Record) []*core.Record {
	if u == nil {
		return recs
	}
	return slices.DeleteFunc(recs, func(rec *core.Record) bool {
		stored := u.byKey[rec.Key()]
		return stored != nil && core.Wins(stored, rec)
	})
}

// without returns a copy of u that omits the queued records for which isObsolete returns true.
func (u *unmerged) without(isObsolete func(*core.Record) bool) *unmerged {
	byKey := maps.Clone(u.byKey)
	queue := slices.DeleteFunc(slices.Clone(u.queue), func(rec *core.Record) bool {
		if !isObsolete(rec) {
			return false
		}
		delete(byKey, rec.Key())
		return true
	})
	return &unmerged{byKey, queue}
}
