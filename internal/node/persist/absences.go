package persist

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// storedAbsences is the core's list of absent members, as a record among the entries; see core.Core.StoredAbsences.
//
// The list causes no write of its own. It only has to be as recent as the stored descriptors, because the next run treats the
// members that it finds there as absent until it has heard of them.
type storedAbsences struct {
	record  *core.Record // nil until the first write
	version uint64       // the result of core.Core.AbsencesVersion for record
	written *core.Record // the record that the last append has included
}

func (a *storedAbsences) size() int {
	if a.record == nil {
		return 0
	}
	return a.record.Size()
}

// currentAbsences returns the record for the current list, or nil if the node persists no entries or keeps no list.
func (s *Entries) currentAbsences() *core.Record {
	a, c := &s.absences, s.cfg.Core()
	if len(s.cfg.KeepInfos) == 0 || a.record != nil && a.version == c.AbsencesVersion() {
		return a.record
	}
	a.version = c.AbsencesVersion()
	if value := c.StoredAbsences(); value != "" && (a.record == nil || a.record.Value() != value) {
		now := s.cfg.Jobs.Now()
		a.record = core.NewRecord(wire.Body{Stamp: wire.Stamp{Wall: now.Wall}}.With(syskeys.Absences, value))
		a.record.Born = now.Mono
	}
	return a.record
}

// withAbsences returns the given changes, and the list if that has changed. The list comes first, because a crash may
// cut a long append short.
func (s *Entries) withAbsences(changes []change) []change {
	if len(changes) == 0 || s.currentAbsences() == s.absences.written {
		return changes
	}
	s.absences.written = s.absences.record
	changes = slices.DeleteFunc(changes, func(c change) bool { return c.Key() == syskeys.Absences }) // from a failed write
	return slices.Insert(changes, 0, change{Record: s.absences.record})
}

// appendAbsences appends the current list to the records of a rewrite.
func (s *Entries) appendAbsences(recs []*core.Record) []*core.Record {
	if rec := s.currentAbsences(); rec != nil {
		return append(recs, rec)
	}
	return recs
}
