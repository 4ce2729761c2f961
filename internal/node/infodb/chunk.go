package infodb

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

const (
	infosVersion = 1 // of chunks and their index
	chunkHeader  = "grapevine infos %d %d\n"
	ChunkSize    = 1 << 20                 // bytes of a chunk, unless a single info is larger
	maxRunTime   = 100 * 365 * 24 * 3600e9 // bounds chunkMeta.ran: 100 years in nanoseconds
)

// ageAt returns the age at the time wall of an info that had the given age at the time at, both in
// nanoseconds since 1970. It is at least 1. If the clock was set back since, or had not been set before,
// nobody knows how much time has passed: the info is as old as it was.
func ageAt(wall, at, age int64) int64 {
	if at < core.FirstTime && wall >= core.FirstTime {
		wall = at
	}
	return max(age+max(0, wall-at), 1)
}

// chunkMeta says where a chunk stands in the history of the Store. It is encoded as the ping of the chunk's
// frame, which released nodes ignore. Their own chunks have none: these are called legacy chunks.
type chunkMeta struct {
	// seq orders the chunks. Their keys do not, because a crash in mergeTail leaves older chunks behind the
	// joined one.
	seq uint64

	// runTime is for how long nodes have run with the Store, in nanoseconds. Deletions age by it and not by the
	// wall clock, so that neither a long shutdown nor a wrong clock collects them.
	runTime int64

	collected int64 // see core.Core.Collected
}

// ping returns the encoding of m. It includes a checksum, because a damaged seq would let the chunk override
// all later ones.
func (m chunkMeta) ping() wire.Ping {
	sum := uint32(wire.Hash(m.seq, uint64(m.runTime), uint64(m.collected)))
	return wire.Ping{ID: m.seq, Digest: uint64(m.runTime), Wall: m.collected, HopsBehind: uint64(sum)}
}

// chunkMerger has the newest record of each key of some chunks: decode adds a chunk, and all returns the
// records.
type chunkMerger struct {
	infos  []*core.Record
	from   []*chunkTimes  // the chunk of each record
	byHash map[uint64]int // index in infos, by the hash of the key, or by the next number that is free
	frame  wire.Frame     // of the last chunk; its memory is used again

	latest   chunkMeta // the highest of each field so far
	lastAt   int64     // wall time at which the last chunk was written
	isLegacy bool      // the last chunk is a legacy chunk
	legacy   legacyClock
}

// chunkTimes says when a chunk was written.
type chunkTimes struct {
	chunkMeta       // zero for a legacy chunk
	at        int64 // wall time
	uptime    int64 // legacyClock.ran at that time
}

func newChunkMerger(tombstoneTTL, ping int64) *chunkMerger {
	return &chunkMerger{byHash: make(map[uint64]int), legacy: legacyClock{tombstoneTTL: tombstoneTTL, ping: ping}}
}

// records returns the records, with the ages that deletions have when the Store has run for the time ran. It is
// called once.
func (cm *chunkMerger) records(now core.Now, runTime int64) []*core.Record {
	kept := cm.infos[:0]
	for i, rec := range cm.infos {
		if from := cm.from[i]; rec.State != wire.Live {
			if from.seq == 0 && !cm.legacy.age(rec, from, now) {
				continue
			}
			rec.Born -= runTime - from.runTime
		}
		kept = append(kept, rec)
	}
	return kept
}

// decode adds the infos of a chunk. now is the current time.
func (cm *chunkMerger) decode(value []byte, now core.Now) error {
	header, frame, _ := bytes.Cut(value, []byte("\n"))
	var version int
	var at int64
	if n, err := fmt.Sscanf(string(header)+"\n", chunkHeader, &version, &at); err != nil || n != 2 || at <= 0 {
		return fmt.Errorf("invalid chunk header %.40q", value)
	}
	if version != infosVersion {
		return fmt.Errorf("%w: chunk has format %d, but this release reads format %d", ErrOtherStore, version, infosVersion)
	}
	cm.frame.Clear()
	// Earlier releases wrote a descriptor twice if its node had left and returned within a second.
	limits := wire.Limits{Frame: len(frame), Key: len(frame), Value: len(frame), Twice: true}
	if err := cm.frame.Decode(frame, limits); err != nil {
		cm.frame = wire.Frame{}
		return err
	}
	from := &chunkTimes{at: at}
	if p := cm.frame.Ping; p != nil {
		m := chunkMeta{seq: p.ID, runTime: int64(p.Digest), collected: p.Wall}
		if m.ping() != *p || m.runTime < 0 || m.runTime > maxRunTime {
			return errors.New("invalid chunk sequence number or run time")
		}
		from.chunkMeta = m
	} else {
		from.uptime = cm.legacy.advance(cm.frame.Infos)
	}
	cm.latest = chunkMeta{max(cm.latest.seq, from.seq), max(cm.latest.runTime, from.runTime), max(cm.latest.collected, from.collected)}
	cm.lastAt, cm.isLegacy = at, from.seq == 0
	for i := range cm.frame.Infos {
		info := &cm.frame.Infos[i]
		age := info.Age // all adds the time since
		if info.State == wire.Live {
			age = ageAt(now.Wall, at, age)
		}
		cm.add(&core.Record{Body: info.Body, Incarnation: info.Incarnation, Born: now.Mono - age}, from)
	}
	return nil
}

// add adds a record unless one of its key was stored later. A map by key would read every key again as it
// grows, and have the garbage collector follow them.
func (cm *chunkMerger) add(rec *core.Record, from *chunkTimes) {
	hash := rec.KeyHash()
	n, found := cm.byHash[hash]
	for found && cm.infos[n].Key() != rec.Key() {
		hash++
		n, found = cm.byHash[hash]
	}
	if !found {
		cm.byHash[hash] = len(cm.infos)
		cm.infos, cm.from = append(cm.infos, rec), append(cm.from, from)
		return
	}
	// The record that the node held last stands, even if its stamp is lower: it may have overridden a deletion.
	isLater := from.seq >= cm.from[n].seq
	if from.seq == 0 { // mergeTail leaves legacy chunks alone, so those behind a newer chunk follow a downgrade
		isLater = isLaterInLegacy(cm.infos[n], rec, cm.from[n], from)
	}
	if isLater {
		cm.infos[n], cm.from[n] = rec, from
	}
}

// appendChunk appends a chunk with as many records as there is room for, and returns how many these are.
func appendChunk(b []byte, now core.Now, meta chunkMeta, recs []*core.Record) (chunk []byte, n int) {
	size := len(chunkHeader) + 20 + 48 // with the time and meta
	for ; n < len(recs); n++ {
		if size += wire.InfoSize(&recs[n].Body); n > 0 && size > ChunkSize {
			break
		}
	}
	if n < len(recs) {
		size = max(size, ChunkSize) // the next chunk needs the buffer, too
	}
	if cap(b) < size {
		b = make([]byte, 0, size)
	}
	b = fmt.Appendf(b, chunkHeader, infosVersion, max(now.Wall, 1)) // decode takes no earlier time
	b = wire.AppendPing(b, meta.ping())
	for _, rec := range recs[:n] {
		body := toStore(rec)
		b = wire.AppendInfo(b, &body, max(rec.Incarnation, 1), rec.Hops, max(1, now.Mono-rec.Born))
	}
	return b, n
}

// toStore returns the info of a record as a chunk has it.
func toStore(rec *core.Record) wire.Body {
	b := rec.Body
	_, isDescriptor := syskeys.ParseNode(b.Key(), syskeys.DescriptorPrefix)
	switch {
	case rec.IsStored(): // its writer is not known any more, and a chunk needs one: 1 stands for any
		b.Node, b.Seq, b.Again = 1, 1, false
	case isDescriptor && b.State == wire.Live:
		b.TTL, b.Keep = 1, 0 // releases that know no missing nodes take it for one that has expired
	default:
		return b
	}
	return b.Encoded()
}
