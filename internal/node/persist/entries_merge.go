package persist

import (
	"log/slog"
	"maps"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file gives a running node the entries that another process has stored.

// mergeBatch is the number of records that the core gets in one step.
const mergeBatch = 1 << 10

// findings are the results of a write that concern the loop, whether or not the write has succeeded.
type findings struct {
	events       []nodelog.Event
	needsRewrite bool           // see infodb.Contents
	newer        *unmerged      // the records that the core may be missing, or nil if the write has read none
	unrestored   []*core.Record // the records to add to Entries.unrestored
}

// problemsOf counts the problems of found, and returns the events for the log. Any goroutine may call it.
func (s *Entries) problemsOf(found infodb.Contents) (events []nodelog.Event) {
	for _, err := range found.Damaged {
		events = append(events, nodelog.Event{Level: slog.LevelError, Text: "skipped unreadable persisted entries", Err: err})
	}
	if found.Foreign != nil {
		events = append(events, nodelog.Event{Level: slog.LevelError, Err: found.Foreign,
			Text: "another node has used the store too, and this one ignores its entries"})
	}
	if found.Unlisted != nil {
		events = append(events, nodelog.Event{Level: slog.LevelError, Err: found.Unlisted,
			Text: "the store does not list all of its keys, so the next start may miss entries"})
	}
	s.cfg.Errors.Add(uint64(len(events)))
	return events
}

// adopt makes b preserve the records that it has read, and leaves them for the loop.
func (b *batch) adopt(found infodb.Contents) {
	s := b.s
	s.found.events = append(s.found.events, s.problemsOf(found)...)
	if found.OtherName != "" {
		s.found.events = append(s.found.events, nodelog.Event{Level: slog.LevelWarn, Args: []any{"name", s.cfg.Name, "other", found.OtherName},
			Text: "merging the entries of a process with another name; unless it is an old or new process of this node, give each its own store"})
	}
	s.found.needsRewrite = s.found.needsRewrite || found.NeedsRewrite || found.HasLegacy
	newer := &unmerged{byKey: make(map[string]*core.Record)}
	for _, rec := range found.Records {
		switch key := rec.Key(); {
		case len(s.cfg.KeepInfos) == 0 && !syskeys.IsBan(key):
			s.found.unrestored = append(s.found.unrestored, rec)
		case syskeys.IsReserved(key), s.isOwnBan(rec):
		default:
			if rec = restorable(rec, s.cfg.NodeID.Load()); rec != nil {
				newer.byKey[key] = rec
			}
		}
	}
	if len(newer.byKey) == 0 {
		return
	}
	s.found.events = append(s.found.events, nodelog.Event{Level: slog.LevelInfo,
		Text: "loaded entries that were stored after the start", Args: []any{"loaded", len(newer.byKey)}})
	b.unmerged.addTo(newer.byKey)
	newer.queue = sortedByKey(newer.byKey)
	b.unmerged, s.found.newer = newer, newer
}

// withNewest returns recs, after adding each of more unless the record of its key wins. It modifies neither argument.
func withNewest(recs, more []*core.Record) []*core.Record {
	if len(more) == 0 {
		return recs
	}
	byKey := make(map[string]*core.Record, len(recs)+len(more))
	for _, rec := range slices.Concat(recs, more) {
		if other := byKey[rec.Key()]; other == nil || !core.Wins(other, rec) {
			byKey[rec.Key()] = rec
		}
	}
	return sortedByKey(byKey)
}

// isEquivalent reports whether a node that restored either of two records of a key would show the same.
func isEquivalent(a, b *core.Record) bool {
	if a.Stamp() != b.Stamp() || a.State != b.State || a.Horizon() != b.Horizon() || a.Value() != b.Value() {
		return false
	}
	return a.State != wire.Live ||
		a.Writer() == b.Writer() && max(a.Expires(), b.Expires())-min(a.Expires(), b.Expires()) <= jobs.ClockJump
}

// corrections returns the records to append to a Store that holds the records intact, so that it holds the records own. The node is
// always right, because it has seen all that the Store holds.
func (b *batch) corrections(own map[string]*core.Record, intact []*core.Record, now core.Now) []*core.Record {
	own = maps.Clone(own) // the caller may still rewrite the Store with it
	for _, rec := range intact {
		key := rec.Key()
		mine := own[key]
		switch {
		case mine != nil && isEquivalent(mine, rec):
			delete(own, key)
		case mine == nil && rec.State == wire.Live && !rec.IsAnnounced() && !syskeys.IsReserved(key):
			own[key] = infodb.Hide(rec, now) // the Store has lost the deletion, and the core has garbage-collected it
		}
	}
	return sortedByKey(own)
}

// splitChanges divides recs, the result of corrections, into those that the Store has lost and those that only b has brought.
func (b *batch) splitChanges(recs, intact []*core.Record) (lost, changes []*core.Record) {
	isChange := make(map[string]bool, len(b.changes))
	for _, c := range b.changes {
		isChange[c.Key()] = c.isNew
	}
	for _, rec := range intact {
		if _, ok := isChange[rec.Key()]; ok {
			isChange[rec.Key()] = true
		}
	}
	for _, rec := range recs {
		if isChange[rec.Key()] {
			changes = append(changes, rec)
		} else {
			lost = append(lost, rec)
		}
	}
	return lost, changes
}

// noteFindings handles the findings of a write that has ended.
func (s *Entries) noteFindings() {
	found := s.found
	s.found = findings{}
	for _, e := range found.events {
		s.cfg.Log.Report(e)
	}
	s.rewrite = s.rewrite || found.needsRewrite
	s.unrestored = withNewest(s.unrestored, found.unrestored)
	if found.newer == nil {
		return
	}
	s.unmerged = found.newer
	s.changed.noteStored(found.newer.byKey)
	s.writing.noteStored(found.newer.byKey)
	for key := range found.newer.byKey {
		s.keep(key)
	}
}

// keep makes the node persist key, even if Config.KeepInfos does not select it. No write may be in flight.
func (s *Entries) keep(key string) {
	if s.persists(key) {
		return
	}
	s.formerKeys[key] = true
	if rec := s.cfg.Core().Record(key); rec != nil { // the node has it already, and Note has skipped it
		s.count(rec)
		s.changed.add(change{Record: rec})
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
	isBeaten := func(c change) bool { return u.beats(c.Record) }
	s.changed.changes = slices.DeleteFunc(s.changed.changes, isBeaten)
	s.writing.changes = slices.DeleteFunc(s.writing.changes, isBeaten)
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

// beats reports whether rec loses against a record of u.
func (u *unmerged) beats(rec *core.Record) bool {
	if u == nil {
		return false
	}
	stored := u.byKey[rec.Key()]
	return stored != nil && core.Wins(stored, rec)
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
