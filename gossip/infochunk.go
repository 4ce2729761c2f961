package gossip

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A chunk has stored infos. infostore.go says how chunks make up what a node keeps.

const (
	infosVersion = 1 // of chunks and their index
	chunkHeader  = "grapevine infos %d %d\n"
	chunkSize    = 1 << 20 // bytes of a chunk, unless a single info is larger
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

// newestInfos has the newest record of each key of some chunks: decode adds a chunk, and all returns the
// records.
type newestInfos struct {
	infos  []*core.Record // deletions are younger by ran than they are
	byHash map[uint64]int // index in infos, by the hash of the key, or by the next number that is free
	frame  wire.Frame     // of the last chunk; its memory is used again
	part   int64          // what KeyNetworkUptime counts, in nanoseconds
	uptime uint64         // the most that it has said so far; 0: nothing yet
	ran    int64          // for how long the network has run since the first chunk that has it
}

// all returns the records. It is called once. A deletion has grown older only while the network ran.
func (s *newestInfos) all() []*core.Record {
	for _, rec := range s.infos {
		if rec.State != wire.Live {
			rec.Born -= s.ran
		}
	}
	return s.infos
}

// decode adds the infos of a chunk. now is the current time.
func (s *newestInfos) decode(value []byte, now core.Now) error {
	header, frame, _ := bytes.Cut(value, []byte("\n"))
	var version int
	var at int64
	if n, err := fmt.Sscanf(string(header)+"\n", chunkHeader, &version, &at); err != nil || n != 2 || at <= 0 {
		return fmt.Errorf("it begins with %.40q", value)
	}
	if version != infosVersion {
		return fmt.Errorf("%w: format %d, and this program reads format %d", ErrOtherStore, version, infosVersion)
	}
	s.frame.Clear()
	// Earlier releases wrote a descriptor twice if its node had left and returned within a second.
	limits := wire.Limits{Frame: len(frame), Key: len(frame), Value: len(frame), Twice: true}
	if err := s.frame.Decode(frame, limits); err != nil {
		s.frame = wire.Frame{}
		return err
	}
	for i := range s.frame.Infos {
		if info := &s.frame.Infos[i]; info.Key() == KeyNetworkUptime {
			s.runs(info.Value())
		}
	}
	for i := range s.frame.Infos {
		info := &s.frame.Infos[i]
		age := ageAt(now.Wall, at, info.Age)
		if info.State != wire.Live {
			age = info.Age - s.ran // see all
		}
		s.add(&core.Record{Body: info.Body, Incarnation: info.Incarnation, Born: now.Mono - age})
	}
	return nil
}

// runs notes what KeyNetworkUptime says in the next chunk. A chunk may say less than the one before: a crash
// has left it behind the chunk that others were joined to. That time does not count twice.
func (s *newestInfos) runs(value string) {
	value, _, _ = strings.Cut(value, " ")
	uptime, err := strconv.ParseUint(value, 10, 40) // as the core does
	if err != nil {
		return
	}
	if s.uptime != 0 && uptime > s.uptime {
		more := min(uptime-s.uptime, core.UptimeParts) // no deletion is remembered for longer
		s.ran = min(s.ran+int64(more)*s.part, math.MaxInt64/4)
	}
	s.uptime = max(s.uptime, uptime)
}

// add adds a record unless there is a newer one of its key. A map by key would read every key again as it
// grows, and have the garbage collector follow them.
func (s *newestInfos) add(rec *core.Record) {
	hash := rec.KeyHash()
	n, isThere := s.byHash[hash]
	for isThere && s.infos[n].Key() != rec.Key() {
		hash++
		n, isThere = s.byHash[hash]
	}
	if !isThere {
		s.byHash[hash] = len(s.infos)
		s.infos = append(s.infos, rec)
		return
	}
	old := s.infos[n]
	// Of two equal records, take the later state: the info may have expired since the older chunk.
	if cmp.Or(core.Compare(old, rec), cmp.Compare(old.State, rec.State)) <= 0 {
		s.infos[n] = rec
	}
}

// appendChunk appends a chunk with as many records as there is room for, and returns how many these are.
func appendChunk(b []byte, now core.Now, recs []*core.Record) (chunk []byte, n int) {
	size := len(chunkHeader) + 20
	for ; n < len(recs); n++ {
		if size += wire.InfoSize(&recs[n].Body); n > 0 && size > chunkSize {
			break
		}
	}
	if n < len(recs) {
		size = max(size, chunkSize) // the next chunk needs the buffer, too
	}
	if cap(b) < size {
		b = make([]byte, 0, size)
	}
	b = fmt.Appendf(b, chunkHeader, infosVersion, max(now.Wall, 1)) // decode takes no earlier time
	for _, rec := range recs[:n] {
		body := toStore(rec)
		b = wire.AppendInfo(b, &body, max(rec.Incarnation, 1), rec.Hops, max(1, now.Mono-rec.Born))
	}
	return b, n
}

// toStore returns the info of a record as a chunk has it.
func toStore(rec *core.Record) wire.Body {
	b := rec.Body
	switch {
	case rec.IsStored(): // its writer is not known any more, and a chunk needs one: 1 stands for any
		b.Node, b.Seq, b.Again = 1, 1, false
	case isDescriptor(b.Key()) && b.State == wire.Live:
		b.TTL, b.Keep = 1, 0 // releases that know no missing nodes take it for one that has expired
	default:
		return b
	}
	return b.Encoded()
}
