package adoption

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/persist"
	"github.com/grapevine-go/grapevine/storage"
)

// Config holds the settings and dependencies of an Adopter.
type Config struct {
	Table         storage.Store
	ClusterID     string
	Keys          []string // the result of Fingerprints
	NodeID        uint64
	Instance      uint64 // a random number that distinguishes this process from all others
	Ping          time.Duration
	IsClockManual bool // whether only a test advances the clock

	Jobs   *jobs.Runner
	Log    *nodelog.Log
	Errors *atomic.Uint64 // the counter of gossip.Stats

	Core func() *core.Core // returns nil until the node has loaded its own store
	Step func(core.Input)  // passes an input to the core

	Changed func()      // the result of Adopter.Err or Adopter.Orphans may have changed
	Fail    func(error) // stops the node
}

// An Adopter reads the stores of the other nodes at the start, and takes orphans over while the node runs.
//
// It works in rounds, one at a time. A round is a chain of calls in the background, which begins with a List of the table.
type Adopter struct {
	cfg    Config
	claim  claim
	own    *persist.State
	worker *persist.Worker

	stores   map[uint64]*otherStore // by owner, as of the last List
	ownKeys  []string               // the sorted keys of the node's own store, likewise
	listedAt int64                  // the monotonic time at which that List began
	orphans  atomic.Int64           // the last result of countOrphans

	stage  stage
	isBusy bool  // whether a round is in progress
	err    error // of the last round

	start start
	held  holdings // the records that have been read, and that the core has yet to get
	copy  *copyOf  // the latest copy, or nil
}

// A stage says how far the node has come. It only advances.
type stage uint8

const (
	joining stage = iota // the core has yet to ask for the stores
	reading              // see start.go
	hasRead              // the node is not ready yet
	keeping              // see takeover.go
)

// An otherStore is the store of another node. A new key, or an owner that shares the table, makes the Adopter forget what it has
// done with that store (rule D9).
type otherStore struct {
	owner   uint64
	keys    []string // sorted, as of the last List
	sinceAt int64    // the listedAt of the first List that has shown it as an orphan with all of those keys

	// These fields describe the last read.
	state      readState
	disposable []string // see infodb.Inspection
	unkept     []string // the keys of its entries that this node does not persist, until a copy has them

	copy *copyOf // the copy that has begun after the read, or nil

	err      error         // of the last read or Delete, or nil if that has succeeded
	failedAt int64         // the monotonic time of err
	pause    time.Duration // how long the next read waits after err
}

type readState uint8

const (
	unread readState = iota
	held             // its records are in Adopter.held
	merged           // the core has got its records
)

// New returns an Adopter. It does no I/O.
func New(cfg Config) *Adopter {
	return &Adopter{cfg: cfg, claim: claim{Version: infodb.SharedVersion, Cluster: cfg.ClusterID, Keys: cfg.Keys}}
}

// OwnStore returns the node's own part of the table. It is as safe for concurrent use as the table.
func (a *Adopter) OwnStore() storage.Store {
	return ownPart{partOf(a.cfg.Table, a.cfg.NodeID), &a.orphans}
}

// openAttempts is the number of failures after which Open gives up.
const openAttempts = 3

// Open claims the table, and then calls done. The node must not use its own store, whose state is own, unless that has succeeded.
// The error wraps infodb.ErrOtherStore if the table belongs to other nodes.
func (a *Adopter) Open(own *persist.State, done func(error)) {
	a.own, a.worker = own, own.NewWorker("take over the stores of absent nodes", a.cfg.Table)
	a.open(openAttempts, done)
}

func (a *Adopter) open(attempts int, done func(error)) {
	var l listing
	a.worker.Run(func(ctx context.Context, table storage.Store) (err error) {
		l, err = a.claim.survey(ctx, table, true)
		return err
	}, func(err error) {
		switch {
		case errors.Is(err, persist.ErrOverdue):
			a.cfg.Log.Report(nodelog.Event{Level: slog.LevelWarn, Text: "store call is overdue during the start", Err: err})
			a.open(attempts, done)
		case err != nil && attempts > 1:
			a.open(attempts-1, done)
		default:
			delete(l.keys, a.cfg.NodeID)
			a.stores = make(map[uint64]*otherStore, len(l.keys))
			for owner, keys := range l.keys {
				a.stores[owner] = &otherStore{owner: owner, keys: keys}
			}
			a.orphans.Store(int64(len(l.keys))) // the node knows of no member yet
			done(err)
		}
	})
}

// Check runs after the event loop has handled a message. isReady reports whether the node is ready.
//
// A node that is not ready deletes nothing. It may be the one that is cut off or refused, and would take all others for dead.
func (a *Adopter) Check(isReady bool) {
	switch {
	case a.stage == joining && a.cfg.Core().AwaitsAdoption():
		a.stage = reading
		a.beginStart()
	case a.stage == hasRead && isReady:
		a.stage = keeping
		a.beginKeeping()
	}
}

// Err returns the error of the last round, or nil if that has succeeded.
func (a *Adopter) Err() error { return a.err }

// Orphans returns the number of orphans, as far as the node knows.
func (a *Adopter) Orphans() int { return int(a.orphans.Load()) }

func (a *Adopter) now() int64 { return a.cfg.Jobs.Now().Mono }

// isOrphan implements rule D3.
func (a *Adopter) isOrphan(s *otherStore) bool { return !a.cfg.Core().SharesStore(s.owner) }

// filter returns the stores for which is returns true, in the order of their owners.
func (a *Adopter) filter(is func(*otherStore) bool) (stores []*otherStore) {
	for _, s := range a.stores {
		if is(s) {
			stores = append(stores, s)
		}
	}
	slices.SortFunc(stores, func(s, t *otherStore) int { return cmp.Compare(s.owner, t.owner) })
	return stores
}

func (a *Adopter) countOrphans() {
	if n := int64(len(a.filter(a.isOrphan))); a.orphans.Swap(n) != n {
		a.cfg.Changed()
	}
}

// run calls work in the background, and then done on the loop. The round ends for good if the node has left meanwhile.
func (a *Adopter) run(work func(context.Context, storage.Store) error, done func(error)) {
	a.worker.Run(work, func(err error) {
		if a.cfg.Core().MayWrite() {
			done(err)
		}
	})
}

// list checks the claim, lists the table and updates a.stores.
func (a *Adopter) list(done func(error)) {
	var l listing
	began := a.now()
	a.run(func(ctx context.Context, table storage.Store) (err error) {
		l, err = a.claim.survey(ctx, table, false)
		return err
	}, func(err error) {
		if err == nil {
			a.noteListing(l, began)
		}
		done(err)
	})
}

func (a *Adopter) noteListing(l listing, began int64) {
	a.cfg.Step(core.Input{Kind: core.InListed, Owners: slices.Sorted(maps.Keys(l.keys))})
	a.ownKeys = l.keys[a.cfg.NodeID]
	if !has(a.ownKeys, infodb.IndexKey) { // another node has taken this one for dead, or the table has gone back in time
		a.own.Entries.Inspect()
	}
	delete(l.keys, a.cfg.NodeID)

	stores := make(map[uint64]*otherStore, len(l.keys))
	for owner, keys := range l.keys {
		s := a.stores[owner]
		isNew := func(key string) bool { return !has(s.keys, key) }
		if s == nil || s.sinceAt == 0 || slices.ContainsFunc(keys, isNew) || !a.isOrphan(s) {
			s = &otherStore{owner: owner}
			if a.isOrphan(s) {
				s.sinceAt = began
			}
		}
		s.keys, stores[owner] = keys, s
	}
	a.stores, a.listedAt = stores, began
	a.countOrphans()
}

// noteResult records the error of a round, which may be nil.
func (a *Adopter) noteResult(err error) {
	if err != nil || a.err != nil {
		a.err = err
		a.cfg.Changed()
	}
}

// report logs and counts a failure.
func (a *Adopter) report(err error) {
	a.cfg.Errors.Add(1)
	a.cfg.Log.Report(nodelog.Event{Level: slog.LevelWarn, Text: "failed to take over the stores of absent nodes", Err: err})
}
