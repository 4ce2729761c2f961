package core

import (
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A cluster that bulk data has filled must still be able to register new members, publish counts and describe its
// event streams. Those writes set Command.Reserve, and may exceed Limits.Bytes, WriterBytes and Infos by an eighth.
//
// Their records carry a flag, so that every node can account for them separately. A receiver leaves the reserve out
// when it checks whether an entry fits. Otherwise the result would depend on the order of arrival, and a joining node
// could be unable to store entries that its peers hold under the same limit.

// reserveOf returns the size of the reserve above a limit on bytes.
func reserveOf(limit int64) int64 { return limit / reserveParts }

// reservedInfos returns the size of the reserve above Limits.Infos.
func (e *env) reservedInfos() int { return e.cfg.Limits.Spare / 2 }

// fitsReserve reports whether a write that may use the reserve is allowed. The arguments are the sizes after the write
// of all entries, and of the entries that may use the reserve. The second condition holds on a node that bulk data has
// taken beyond its limit, for example when a partition has healed.
//
// A program can create any number of counters, so their shares leave a quarter of the reserve to the other writes.
func fitsReserve[N int | int64](total, flagged, limit, reserve N, isShare bool) bool {
	if isShare {
		reserve -= reserve / nonShareParts
	}
	return total <= limit+reserve || flagged <= reserve
}

// bulkBytesUnder returns the size of the live entries, without those in the reserve of the given limit.
func (e *env) bulkBytesUnder(limit int64) int64 {
	return e.store.LiveBytes() - min(e.store.ReserveUse().Bytes, reserveOf(limit))
}

// freeInfos returns how many more keys the node accepts from its peers, apart from the reserve. It may be negative.
func (e *env) freeInfos() int {
	return e.cfg.Limits.capacity() - e.store.Filled() + min(e.store.ReserveUse().Infos, e.reservedInfos())
}

// mayAddKey reports whether Limits.Infos allows the application's command cmd to create a key.
func (e *env) mayAddKey(cmd *Command) bool {
	filled, limit := e.store.Filled(), e.cfg.Limits.Infos
	return filled < limit || cmd.Reserve && fitsReserve(filled+1, e.store.ReserveUse().Infos+1, limit, e.reservedInfos(), cmd.IsShare)
}

// isFull reports whether the store is too full to accept key as a new key. The keys of the protocol get extra capacity,
// so that a full cluster can still track its members.
func (e *env) isFull(key string) bool {
	free := e.freeInfos()
	return free <= 0 && (!syskeys.IsReserved(key) || free+e.cfg.Limits.Spare <= 0)
}

// isFullFor is like isFull, for a record from a peer.
func (e *env) isFullFor(rec *Record) bool {
	return e.isFull(rec.Key()) && !(rec.UsesReserve() && e.store.ReserveUse().Infos < e.reservedInfos())
}

// keepInReserve returns rec, flagged as using the reserve if it overwrites such an entry while a limit is exceeded. A
// write that does not enlarge an entry is never refused, so the reserve could otherwise be emptied into bulk data and
// used again without end. k is the existing state of the key, or nil.
func (e *env) keepInReserve(k *store.Key, rec *Record) *Record {
	if k == nil || !k.Record.UsesReserve() || rec.UsesReserve() || rec.State != wire.Live {
		return rec
	}
	l, s := &e.cfg.Limits, e.store
	fitsInfos := s.Filled() <= l.Infos
	fitsBytes := l.Bytes == 0 || s.LiveBytes() <= l.Bytes
	fitsWriterBytes := l.WriterBytes == 0 || s.OwnBytes() <= l.WriterBytes
	if fitsInfos && fitsBytes && fitsWriterBytes {
		return rec
	}
	body := rec.Body()
	body.UsesReserve = true
	return rec.WithBody(body)
}
