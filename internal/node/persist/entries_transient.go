package persist

import (
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// omits reports whether rec stays out of the Store although its key is persisted; see Config.OmitsTransient.
func (s *Entries) omits(rec *core.Record) bool { return s.cfg.OmitsTransient && isTransient(rec) }

// storedForm returns the record that the Store gets for rec. An announced entry or a report that must reject an older value
// is stored as an expired record, which does that without the value.
func (s *Entries) storedForm(rec *core.Record) *core.Record {
	switch {
	case !s.cfg.OmitsTransient || rec.State != wire.Live || rec.TTL() == 0:
	case rec.IsAnnounced():
		return predecessorOf(rec)
	case strings.HasPrefix(rec.Key(), syskeys.RateLimitPrefix) && isReport(rec):
		return rec.AsExpired()
	}
	return rec
}

// isTransient reports whether rec is an event, an announced entry or the report of a rate limiter, or the end of one. Such records
// change constantly, and are of no use after a restart. A record that must reject a longer-lived value is never transient.
func isTransient(rec *core.Record) bool {
	key := rec.Key()
	isOfLimiter := strings.HasPrefix(key, syskeys.RateLimitPrefix)
	switch {
	case syskeys.IsEvent(key):
		return true
	case rec.State == wire.Tombstone:
		return rec.IsWithdrawal() || isOfLimiter && rec.IsBounded()
	case rec.TTL() == 0 || rec.HasReplacedLongerLived():
		return false
	case rec.IsAnnounced():
		return true
	}
	return isOfLimiter && (rec.State == wire.Expired || isReport(rec))
}

// isReport reports whether a rate limiter has written rec, a live entry under its prefix. The application may use that prefix too,
// but a report has the ID of its writer in its key, and begins with a version byte, which is no text.
func isReport(rec *core.Record) bool {
	value := rec.Value()
	return value != "" && value[0] < '\t' && strings.Contains(rec.Key()+":", ":"+strconv.FormatUint(rec.Node, 10)+":")
}
