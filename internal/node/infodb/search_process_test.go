package infodb_test

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A promise is what the acknowledged writes of one key require of every later start.
type promise struct {
	version     int64 // the number of the last acknowledged write
	isDeleted   bool  // whether that write was a deletion
	mayBeAbsent bool  // whether a deletion has been attempted
}

// A state is all that outlasts a process.
type state struct {
	disk
	promises   map[string]promise
	writes     int64 // the number of writes so far, which is also the time
	writesLeft int
}

func (s state) clone() state {
	s.disk, s.promises = s.disk.clone(), maps.Clone(s.promises)
	return s
}

// The kinds of write. Each overwrites one key, adds two, and deletes one that the previous write has added.
const (
	appendSmall = 'a'
	appendLarge = 'l' // also overwrites two values that need a chunk each
	appendLast  = 's' // is the last write of a shutdown
	rewriteAll  = 'r' // drops the tombstones, as if they had been garbage-collected
)

// These are the problems that a process can have.
const (
	lostEntry     = "an acknowledged entry is lost"
	returnedEntry = "a deleted entry returns"
	falseDamage   = "damage is falsely reported"
	falseAlarm    = "Check or Scrub complains about a store that keeps its contract"
	falseIntruder = "the node takes its own writes for those of another process"
	failedStart   = "a start fails although it could read every key"
	failedWrite   = "a Write fails although the store works"
	deletedIndex  = "an index is deleted"
	leakedChunk   = "a chunk below the index outlasts a start, or one above it outlasts a write"
	noRecovery    = "Write keeps failing after the faults have ended"
	busyStore     = "Check keeps making extra calls after the faults have ended"
)

// A process uses a DB as package persist does, and checks the results against the promises.
type process struct {
	*state
	store *faultyStore
	db    *infodb.DB

	all, changed map[string]*core.Record
	mustRewrite  bool
	isRunning    bool // whether the process has started, and has not begun its last write
	isRecovering bool // whether the faults have ended; see search.recover
	problems     []string
}

// newProcess returns a process that changes s.
func newProcess(s *state, c *chooser) *process {
	return &process{state: s, store: &faultyStore{disk: &s.disk, chooser: c},
		all: map[string]*core.Record{}, changed: map[string]*core.Record{}}
}

func (p *process) now() core.Now { return core.Now{Mono: 1, Wall: now.Wall + 1000*p.writes} }

func (p *process) check(ok bool, problem string) {
	if !ok && !slices.Contains(p.problems, problem) {
		p.problems = append(p.problems, problem)
	}
}

// start reports whether the process is running.
func (p *process) start() bool {
	at := p.now()
	at.Wall += 500 // a run starts after the writes of the previous one; storage.Store says what a clock that goes back can cause
	db := infodb.New(p.store, owner, core.Timers{})
	db.Shrink()
	db, found, err := db.Load(context.Background(), func() core.Now { return at })
	p.db = db
	if p.store.isCrashed {
		return false
	}
	if err != nil {
		p.check(len(p.store.unreadable) > 0 || p.store.hasFailed, failedStart)
		return false
	}
	for _, rec := range found.Records {
		p.all[rec.Key()] = rec
	}
	for _, key := range slices.Sorted(maps.Keys(p.promises)) {
		switch want, got := p.promises[key], p.all[key]; {
		case got == nil:
			p.check(want.mayBeAbsent, lostEntry)
		case want.isDeleted:
			p.check(got.State != wire.Live, returnedEntry)
		default:
			p.check(got.Body().Stamp.Wall >= want.version, lostEntry)
		}
	}
	p.mustRewrite = len(found.Damaged) > 0
	p.check(!p.mustRewrite, falseDamage)
	p.isRunning = true
	return true
}

// set changes key in memory. A negative size deletes it.
func (p *process) set(key string, size int) {
	body := wire.Body{Node: 1, Seq: 1, Stamp: wire.Stamp{Wall: p.writes}}
	if size < 0 {
		body.State = wire.Tombstone
		want := p.promises[key]
		want.mayBeAbsent = true
		p.promises[key] = want
	}
	rec := core.NewRecord(body.With(key, strings.Repeat(".", max(size, 0))))
	p.all[key], p.changed[key] = rec, rec
}

// write changes some keys, and persists all changes since the last write that succeeded.
func (p *process) write(kind rune) {
	p.writes++
	p.isRunning = kind != appendLast
	for key, rec := range p.all {
		if strings.HasPrefix(key, "brief") && rec.State == wire.Live {
			p.set(key, -1)
		}
	}
	suffix := strconv.FormatInt(p.writes, 10)
	p.set("shared", 1)
	p.set("brief"+suffix, 1)
	p.set("kept"+suffix, 40)
	if kind == appendLarge {
		p.set("large1", 800)
		p.set("large2", 800)
	}
	p.store.begin("write " + string(kind))
	if kind == appendLast {
		p.db.Stop()
	}
	p.lookForLoss()
	recs, isRewrite := slices.Collect(maps.Values(p.changed)), kind == rewriteAll || p.mustRewrite
	if isRewrite {
		maps.DeleteFunc(p.all, func(_ string, rec *core.Record) bool { return rec.State != wire.Live })
		recs = slices.Collect(maps.Values(p.all))
	}
	slices.SortFunc(recs, func(a, b *core.Record) int { return strings.Compare(a.Key(), b.Key()) })

	var err error
	if p.db.MustClaim() {
		err = p.db.Claim(context.Background(), p.now(), owner.Cluster, 0)
	}
	if err == nil || isRewrite && errors.Is(err, infodb.ErrLost) { // only a rewrite can end the loss that has stopped the claim
		p.check(err == nil, falseAlarm)
		err = p.db.Write(context.Background(), p.now(), owner.Cluster, 0, recs, isRewrite)
	}
	switch couldRead := len(p.store.unreadable) == 0; {
	case p.store.isCrashed, errors.Is(err, infodb.ErrChanged):
	case errors.Is(err, infodb.ErrChunkLost):
		p.check(!couldRead, falseDamage)
		p.mustRewrite = true
	case errors.Is(err, infodb.ErrOtherStore):
		p.check(false, falseIntruder)
	case errors.Is(err, infodb.ErrLost):
		p.check(false, falseAlarm)
		p.mustRewrite = true
	case err != nil:
		p.check(!couldRead || p.store.hasFailed, failedWrite)
	default:
		for key, rec := range p.changed {
			isDeleted := rec.State != wire.Live
			p.promises[key] = promise{rec.Body().Stamp.Wall, isDeleted, isDeleted}
		}
		isFlawless := couldRead && !p.store.hasFailed && kind != appendLast
		p.check(!isFlawless || !hasLeftovers(p.disk, !p.isRecovering, true), leakedChunk)
		clear(p.changed)
		p.mustRewrite = false
	}
}

// lookForLoss calls Check and Scrub, as package persist does around a write. It adds no faults, because each of their many reads
// would multiply the histories. TestFailedReadsRaiseNoAlarm fails those reads.
func (p *process) lookForLoss() {
	faultsLeft := p.faultsLeft
	p.faultsLeft = 0
	err := p.db.Check(context.Background())
	for errors.Is(err, infodb.ErrChanged) && p.reload() {
		err = p.db.Check(context.Background())
	}
	err = cmp.Or(err, p.db.Scrub(context.Background(), func() bool { return true }))
	p.faultsLeft = faultsLeft
	p.check(!errors.Is(err, infodb.ErrOtherStore), falseIntruder)
	p.check(err == nil, falseAlarm)
	p.mustRewrite = p.mustRewrite || err != nil
}

// reload reads the log again, takes the records that are newer than those in memory, and queues those that the store lacks.
// It reports whether it has succeeded.
func (p *process) reload() bool {
	p.store.log = append(p.store.log, event{what: "  reload"})
	db, found, err := p.db.Reload(context.Background(), p.now, false)
	if err != nil {
		return false
	}
	p.check(len(found.Damaged) == 0, falseDamage)
	p.db, p.changed = db, maps.Clone(p.all)
	for _, rec := range found.Records {
		if own := p.all[rec.Key()]; own == nil || own.Stamp().Wall <= rec.Stamp().Wall {
			p.all[rec.Key()] = rec
			delete(p.changed, rec.Key())
		}
	}
	return true
}
