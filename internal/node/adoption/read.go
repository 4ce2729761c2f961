package adoption

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/backoff"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/storage"
)

// This file reads stores, and gives their records to the core (rule D5).

// The core gets the records of batchKeys keys in one step. The pause between two steps lets nodes that start together skip the entries
// that they have received from each other.
const (
	batchKeys  = 256
	batchPause = 2 * time.Millisecond
)

// readPauses are the delays after failed reads of an orphan.
var readPauses = backoff.New(minInterval, standbyIntervals*minInterval)

// read adds the records of s to a.held, and sets s.err. It then calls done. isWhole is false if the read has failed, or has come too
// late for a segment in s.keys.
func (a *Adopter) read(s *otherStore, done func(isWhole bool)) {
	var found *infodb.Inspection
	var p part
	if a.held == nil {
		a.held = make(holdings)
	}
	a.run(func(ctx context.Context, table storage.Store) (err error) {
		p = partOf(table, s.owner)
		if found, err = a.own.Inspect(ctx, p, s.owner); err != nil {
			return p.explain(err)
		}
		a.held.add(found.Records)
		return nil
	}, func(err error) {
		if s.err = err; err != nil {
			s.failedAt, s.pause = a.now(), readPauses.After(s.pause)
			a.report(err)
			done(false)
			return
		}
		for _, damage := range found.Damaged {
			a.cfg.Errors.Add(1)
			a.cfg.Log.Report(nodelog.Event{Level: slog.LevelError, Text: "skipped unreadable persisted entries", Err: p.explain(damage),
				LateArgs: []any{"advice", "the other stores may have the same entries; no node deletes a damaged key, so delete it yourself"}})
		}
		s.state, s.disposable, s.unkept, s.copy = held, found.Disposable, nil, nil
		for _, rec := range found.Records {
			if key := rec.Key(); !syskeys.IsReserved(key) && !a.own.Entries.Keeps(key) {
				s.unkept = append(s.unkept, strings.Clone(key)) // the record's key may keep its value in memory
			}
		}
		done(!slices.ContainsFunc(s.keys, func(key string) bool { return !found.Covers(key) }))
	})
}

// merge gives a.held to the core, and then calls done.
func (a *Adopter) merge(done func()) {
	records := a.held
	a.held = nil
	finish := func() {
		for _, s := range a.stores {
			if s.state == held {
				s.state = merged
			}
		}
		done()
	}
	if len(records) == 0 {
		finish()
		return
	}
	var batches [][]*core.Record
	a.run(func(context.Context, storage.Store) error { // sorting a million keys would stall the loop
		batches = records.batches(a.cfg.Instance)
		return nil
	}, func(err error) {
		if err != nil {
			a.cfg.Fail(err) // only a panic can cause this, and no store may be deleted without its records
			return
		}
		a.mergeBatches(batches, finish)
	})
}

func (a *Adopter) mergeBatches(batches [][]*core.Record, done func()) {
	if !a.cfg.Core().MayWrite() {
		return
	}
	a.cfg.Step(core.Input{Kind: core.InAdopted, Stored: batches[0]})
	batches[0] = nil // frees the records that the core has not kept
	next := func() { a.mergeBatches(batches[1:], done) }
	switch {
	case len(batches) == 1:
		done()
	case a.cfg.IsClockManual:
		a.cfg.Jobs.Post(next)
	default:
		a.cfg.Jobs.After(batchPause, next)
	}
}

// holdings are the distinct records of several stores, by key. Most stores have the same records, so they take little more memory than one.
type holdings map[string][]*core.Record

func (h holdings) add(records []*core.Record) {
	for _, rec := range records {
		others := h[rec.Key()]
		switch i := slices.IndexFunc(others, func(other *core.Record) bool { return isSameWrite(other, rec) }); {
		case i < 0:
			h[rec.Key()] = append(others, rec)
		case newestFirst(rec, others[i]) < 0:
			others[i] = rec
		}
	}
}

func isSameWrite(a, b *core.Record) bool {
	return a.Stamp() == b.Stamp() && a.State == b.State && a.Horizon() == b.Horizon() && a.TTL() == b.TTL() && a.Value() == b.Value()
}

// batches returns the records as the inputs of core.InAdopted. The random seed decides their order, so that nodes that start together
// publish different entries first.
func (h holdings) batches(seed uint64) (batches [][]*core.Record) {
	for keys := range slices.Chunk(slices.Sorted(maps.Keys(h)), batchKeys) {
		var batch []*core.Record
		for _, key := range keys {
			slices.SortStableFunc(h[key], newestFirst)
			batch = append(batch, h[key]...)
		}
		batches = append(batches, batch)
	}
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(batches), func(i, j int) { batches[i], batches[j] = batches[j], batches[i] })
	return batches
}

// newestFirst orders the records of a key, so that no reader sees a value that another store has replaced. Of two records with the same
// timestamp, the core keeps the first. That should be the one which a single node would have kept:
//
//   - A deletion replaces a value of the same version, but a wrong clock may have made a value appear expired.
//   - A later process replaces a value of the same version.
//   - Of two copies of one write, the exposed one and the younger one are retained for longer.
func newestFirst(a, b *core.Record) int {
	return cmp.Or(
		core.Compare(b, a),
		trueFirst(a.State == wire.Tombstone, b.State == wire.Tombstone),
		trueFirst(a.State == wire.Live, b.State == wire.Live),
		cmp.Compare(b.Writer().Incarnation, a.Writer().Incarnation),
		trueFirst(a.IsExposed(), b.IsExposed()),
		cmp.Compare(b.Born, a.Born),
	)
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}
