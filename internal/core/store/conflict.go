package store

import (
	"github.com/grapevine-go/grapevine/internal/core/due"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Conflicts are resolved by last writer wins, with one exception. A value that is restored from a backup
// keeps its old stamp, so that it cannot overwrite a newer value, yet it must take effect over an old
// deletion whose tombstone is still retained. Such a value carries a horizon: deletions made at or before
// that time do not apply to it. The rule depends only on the two records, so every node decides alike.

// Wins reports whether a replaces b, another record of the same key.
func Wins(a, b *Record) bool {
	return a.overrides(b) || !b.overrides(a) && Compare(a, b) > 0
}

// overrides reports whether d is a deletion that does not apply to r despite its stamp.
func (r *Record) overrides(d *Record) bool {
	return r.Horizon != 0 && r.State != wire.Tombstone && d.State != wire.Live &&
		CompareStamp(r.Stamp, d.Stamp) <= 0 && d.EndedAt() <= r.Horizon
}

// inherit returns winner, or a copy that also protects what loser protected. A key stores only one record,
// so without this the outcome would depend on the order in which three records meet.
func (s *Store) inherit(winner, loser *Record) *Record {
	horizon, keep, born := winner.Horizon, winner.Keep, winner.Born
	switch {
	case winner.State != wire.Tombstone:
		// The deletions that loser had overridden must not remove its successor.
		if loser.State != wire.Tombstone && loser.Horizon >= winner.Stamp.Wall {
			horizon = max(horizon, loser.Horizon)
		}
		// When winner expires, it must keep out older values for as long as loser would have. With KeepAll,
		// Key.ShutOutUntil sees to that.
		if winner.TTL != 0 && !s.keepsAll && !s.outlasts(winner, keep) {
			if need := s.protectionNeeded(loser, born); s.outlasts(winner, need) && s.Retains(winner.Key()) {
				keep = need
			}
		}
	case loser.State == wire.Tombstone && loser.Horizon > winner.EndedAt():
		horizon, born = loser.Horizon, max(born, loser.Born) // the more recent deletion counts
	}
	if horizon == winner.Horizon && keep == winner.Keep {
		return winner
	}
	rec := *winner
	rec.Amended = rec.Amended || horizon != winner.Horizon
	rec.Horizon, rec.Keep, rec.Born = horizon, keep, born
	rec.Body = rec.Body.Encoded()
	return &rec
}

// neededFor returns for how long after from the values that r replaced, or r itself, may turn up.
func (s *Store) protectionNeeded(r *Record, from int64) int64 {
	until := max(r.Expires(), rejectOlderUntil(r))
	if r.State == wire.Tombstone {
		until = After(r.Born, Retention(s.tombstoneTTL))
	}
	if until == due.Never {
		return due.Never
	}
	return until - from
}

// outlasts reports whether keep is longer than r and its expired record would last.
func (s *Store) outlasts(r *Record, keep int64) bool {
	return r.TTL != 0 && keep > After(r.TTL, s.tombstoneTTL)
}

// isRedundant reports whether a disk that has old, which may be nil, has no need for rec.
func (s *Store) isRedundant(old, rec *Record) bool {
	if old == nil || old.Stamp != rec.Stamp || old.State != rec.State || old.Horizon != rec.Horizon {
		return false
	}
	if rec.State != wire.Live { // a tombstone does not age on disk while the node is down, but peers know its age
		return old.Born-rec.Born < s.tombstoneTTL/24 && (old.Grave == Lapsed) == (rec.Grave == Lapsed)
	}
	return old.TTL == rec.TTL && old.Value() == rec.Value() && s.outlasts(old, old.Keep) == s.outlasts(rec, rec.Keep)
}
