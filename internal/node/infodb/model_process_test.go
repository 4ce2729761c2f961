package infodb_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/storage"
)

// This file has what TestModel and TestFailover share: the oracle, and a process that uses a DB as package persist does.

// histories returns the seeds to play. GRAPEVINE_HISTORIES=count,seed selects them.
func histories(t *testing.T) (count, first uint64) {
	count = shortrun.Size[uint64](100, 20)
	if text := os.Getenv("GRAPEVINE_HISTORIES"); text != "" {
		if _, err := fmt.Sscanf(text, "%d,%d", &count, &first); err != nil {
			t.Fatalf("GRAPEVINE_HISTORIES=%s: %v", text, err)
		}
	}
	return count, first
}

// A history is a store, and what the application knows about it. The oracle uses only the writes, and whether they were confirmed.
type history struct {
	r       *rand.Rand
	tally   map[string]int
	elapsed time.Duration
	rows    rows
	log     []string
	err     error // the first violation
	isLocal bool  // whether the processes are told that the store has no replica

	starts    uint64
	writes    []write            // write number n has the timestamp n
	latest    map[string]int     // the number of the last write of each key
	confirmed map[string][]write // by key, in the order of their confirmation
}

// A write is a deletion if its value is empty.
type write struct {
	n           int
	key, value  string
	confirmedAt time.Duration
}

func newHistory(seed uint64, tally map[string]int) *history {
	return &history{r: rand.New(rand.NewPCG(seed, 0)), tally: tally, rows: rows{}, latest: map[string]int{}, confirmed: map[string][]write{}}
}

func (h *history) chance(percent int) bool { return h.r.IntN(100) < percent }

func (*history) IsManual() bool { return false }

func (h *history) Sleep(_ context.Context, d time.Duration) bool {
	h.elapsed += d
	return true
}

func (h *history) Now() core.Now {
	return core.Now{Mono: now.Mono + int64(h.elapsed), Wall: now.Wall + int64(h.elapsed)}
}

func (h *history) violate(format string, args ...any) {
	if h.err == nil {
		h.err = fmt.Errorf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(h.log[max(0, len(h.log)-50):], "\n"))
	}
}

func (h *history) record(who uint64, method, key string, value []byte) {
	line, _, _ := strings.Cut(string(value), "\n")
	if !infodb.IsSegment(key) {
		line = ""
	}
	h.log = append(h.log, fmt.Sprint(h.elapsed, " process ", who, ": ", method, " ", key, " ", line))
}

// readOnly is a store that refuses changes.
type readOnly struct{ rows }

func (readOnly) Put(context.Context, string, []byte) error { return errInjected }
func (readOnly) Delete(context.Context, string) error      { return errInjected }

// restart returns what a start on r would find.
func (h *history) restart(r rows) infodb.Contents {
	h.tally["audits"]++
	found, err := infodb.New(readOnly{r}, owner, core.Timers{}, h).Load(context.Background(), 0)
	if err != nil {
		h.violate("a start fails: %v", err)
	}
	return found
}

// judge checks that recs show each write that was confirmed by the given time, or a later write of its key.
func (h *history) judge(what string, recs []*core.Record, until time.Duration) {
	shown := make(map[string]int, len(recs))
	for _, rec := range recs {
		n := int(rec.Stamp().Wall - now.Wall)
		if n < 0 || n >= len(h.writes) || h.writes[n].key != rec.Key() || h.writes[n].value != rec.Value() {
			h.violate("%s has %s=%q, which nobody has written", what, rec.Key(), rec.Value())
		} else if rec.State == wire.Live {
			shown[rec.Key()] = n
		}
	}
	for key, writes := range h.confirmed {
		want := -1
		for _, w := range writes {
			if w.confirmedAt <= until {
				want = max(want, w.n)
			}
		}
		isDeletion := func(w write) bool { return w.key == key && w.value == "" }
		if n, ok := shown[key]; ok && n < want {
			h.violate("%s has write %d of %s, but write %d was confirmed", what, n, key, want)
		} else if !ok && want >= 0 && !slices.ContainsFunc(h.writes[want:], isDeletion) {
			h.violate("%s lacks %s, but write %d was confirmed", what, key, want)
		}
	}
}

// A process uses a DB as package persist does.
type process struct {
	*history
	db      *infodb.DB
	memory  map[string]*core.Record
	pending map[string]*core.Record
	isLost  bool // whether the last write has found a loss
	isRetry bool // whether the last write has failed
	isDue   bool // whether the next write must be a rewrite

	mayForget func(key string) bool // reports whether the retention of the key's tombstone may end
}

// start returns nil if the process cannot start.
func (h *history) start(store storage.Store) *process {
	h.starts++
	p := &process{history: h, memory: map[string]*core.Record{}, pending: map[string]*core.Record{}}
	p.db = infodb.New(store, owner, core.Timers{}, h)
	p.db.Shrink()
	if h.isLocal {
		p.db.SetLocal()
	}
	found, err := p.db.Load(context.Background(), h.starts)
	if err != nil {
		return nil
	}
	h.tally["starts"]++
	p.db.SetNodeID(owner.Node)
	p.adopt(found)
	return p
}

func (p *process) adopt(found infodb.Contents) {
	p.isDue = p.isDue || found.NeedsRewrite
	for _, rec := range found.Records {
		if mine := p.memory[rec.Key()]; mine == nil || rec.Stamp().Wall > mine.Stamp().Wall {
			p.memory[rec.Key()] = rec
			delete(p.pending, rec.Key())
		}
	}
}

// change makes some writes in memory. A key that begins with "once" is written once and deleted once, so its tombstone can be forgotten.
func (p *process) change(count int) {
	for range count {
		n := len(p.writes)
		key, value := fmt.Sprint("k", p.r.IntN(16)), fmt.Sprintf("%*d", p.r.IntN(60), n)
		if p.chance(30) {
			key = fmt.Sprint("once", n/10-p.r.IntN(2))
		}
		if last, ok := p.latest[key]; ok && key[0] == 'o' {
			if p.writes[last].value == "" || p.memory[key] == nil {
				continue
			}
			value = ""
		} else if key[0] == 'k' && p.chance(15) {
			value = ""
		}
		p.writes, p.latest[key] = append(p.writes, write{n: n, key: key, value: value}), n
		rec := record(key, value, int64(n))
		p.memory[key], p.pending[key] = rec, rec
	}
}

// forgettable returns the keys whose tombstones the process may garbage-collect.
func (p *process) forgettable() (keys []string) {
	for key, rec := range p.memory {
		if key[0] == 'o' && rec.State != wire.Live && p.pending[key] == nil && p.mayForget != nil && p.mayForget(key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// store makes one write, and confirms the pending changes if that succeeds. A rewrite that is in progress first makes some steps.
func (p *process) store(isRewrite bool) (err error) {
	ctx := context.Background()
	defer func() { p.isRetry = err != nil }()
	if err := p.continueRewrite(func() bool { return p.chance(70) }); err != nil {
		return err
	}
	isRewrite = p.isDue || !p.db.IsRewriting() && (isRewrite || !p.isRetry && p.db.IsScattered())
	forgettable := p.forgettable()
	isThorough := p.isDue || isRewrite && p.chance(70)
	found, err := p.db.Refresh(ctx, owner.Cluster, isThorough, p.isLost)
	p.adopt(found)
	if errors.Is(err, infodb.ErrLost) {
		if p.tally["reports of a loss"]++; !p.isLost {
			p.isLost = true
			return err
		}
		isRewrite, p.isDue = true, true
	}
	if err == nil && isThorough {
		for _, key := range p.forgettable() {
			if slices.Contains(forgettable, key) { // the retention lasts for one more check of the store
				p.tally["forgotten tombstones"]++
				delete(p.memory, key)
			}
		}
	}

	recs := sortedRecords(p.pending)
	if isRewrite && !p.isDue && p.db.MayPauseRewrite(note, p.memory) && p.chance(70) {
		if err := p.db.BeginRewrite(note, maps.Clone(p.memory)); err != nil {
			return err
		}
		isRewrite = false
	}
	if isRewrite {
		err = p.rewrite(ctx)
	} else if !p.db.IsRewriting() && p.chance(10) {
		err = p.compact(ctx, recs)
	} else if err = p.db.Append(ctx, note, recs); err != nil && p.isRetry && p.db.MayBeFull(note) {
		isStored, hasRoom := p.db.AppendToFull(ctx, note, recs)
		if !hasRoom && p.compact(ctx, recs) == nil || isStored {
			err = nil
		}
	}
	if err != nil {
		return err
	}
	for _, rec := range recs {
		p.tally["confirmed writes"]++
		w := p.writes[rec.Stamp().Wall-now.Wall]
		w.confirmedAt = p.elapsed
		p.confirmed[w.key] = append(p.confirmed[w.key], w)
	}
	clear(p.pending)
	p.isLost, p.isDue = false, false
	p.db.Tidy(ctx, func() bool { return p.chance(90) })
	return nil
}

// continueRewrite makes at least one step of a paused rewrite, and more for as long as hasTime returns true.
func (p *process) continueRewrite(hasTime func() bool) error {
	for isDue := true; p.db.IsRewriting() && isDue; isDue = hasTime() {
		if err := p.db.StepRewrite(context.Background(), note); err != nil {
			return err
		}
		if !p.db.IsRewriting() {
			p.tally["paused rewrites"]++
		}
	}
	return nil
}

func (p *process) compact(ctx context.Context, recs []*core.Record) error {
	p.tally["partial compactions"]++
	return p.db.Compact(ctx, note, p.memory, recs)
}

func (p *process) rewrite(ctx context.Context) error {
	err := p.db.Rewrite(ctx, note, p.memory)
	if err == nil {
		p.tally["rewrites"]++
	}
	if err == nil || !p.isDue || !p.isRetry {
		return err
	}
	p.tally["patches"]++
	return p.db.Patch(ctx, note, func(intact []*core.Record) (lost, changes []*core.Record) {
		lacking := maps.Clone(p.memory)
		for _, rec := range intact {
			if mine := lacking[rec.Key()]; mine != nil && mine.Stamp() == rec.Stamp() {
				delete(lacking, rec.Key())
			} else if last := p.writes[p.latest[rec.Key()]]; mine == nil && rec.State == wire.Live {
				lacking[last.key] = record(last.key, last.value, int64(last.n)) // the tombstone that the process has forgotten
			}
		}
		for _, rec := range sortedRecords(lacking) {
			if p.pending[rec.Key()] != nil {
				changes = append(changes, rec)
			} else {
				lost = append(lost, rec)
			}
		}
		return lost, changes
	})
}

// checkRecovery checks that a process that has the store to itself, without faults, stores again, and removes all that is obsolete.
func (h *history) checkRecovery() {
	before := h.rows.segments()
	p := h.start(h.rows)
	if p == nil {
		h.violate("the last process cannot start")
		return
	}
	p.change(3)
	finish := func() error { return p.continueRewrite(func() bool { return true }) }
	if err := errors.Join(p.store(false), finish(), p.store(true), finish()); err != nil {
		h.violate("the last process cannot store: %v", err)
	}
	for range 2 {
		_, _ = p.db.Refresh(context.Background(), owner.Cluster, true, false)
		p.db.Tidy(context.Background(), func() bool { return true })
		h.elapsed += time.Minute
	}
	found := h.restart(h.rows)
	if h.judge("the store at the end", found.Records, h.elapsed); len(found.Damaged) > 0 {
		h.violate("the store at the end has the damage %v", found.Damaged)
	}
	for _, key := range before {
		if h.rows[key] != nil {
			h.violate("%s is left a minute after the last rewrite", key)
		}
	}
}
