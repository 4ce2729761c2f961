package persist

import (
	"context"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/storage"
)

// A Worker lets package adoption call a store in the background, with the deadlines and the guards of the node's own calls.
type Worker struct {
	watchdog
	name string
}

// NewWorker returns a Worker for store, whose goroutines have the given name.
func (s *State) NewWorker(name string, store storage.Store) *Worker {
	w := &Worker{watchdog: newWatchdog(&s.cfg), name: name}
	w.store.store = store
	return w
}

// Run calls work with the store on a new goroutine, and then done on the loop. It must not be called again before that. A call of
// the store that does not return fails with ErrOverdue.
func (w *Worker) Run(work func(context.Context, storage.Store) error, done func(error)) {
	w.watch()
	w.cfg.Jobs.Background(w.name, func() error { return work(w.cfg.Jobs.Context, w.store) }, func(err error) {
		w.unwatch(err)
		done(w.store.explain(err))
	})
}

// Inspect reads store, which belongs to another node of this cluster. It returns the records in the form that core.InAdopted
// requires. Any goroutine may call it.
func (s *State) Inspect(ctx context.Context, store storage.Store, node uint64) (*infodb.Inspection, error) {
	cfg := &s.cfg
	db := infodb.New(store, infodb.Owner{Node: node, Cluster: cfg.ClusterID}, cfg.Timers, dbClock{cfg.Jobs, cfg.IsClockManual})
	found, err := db.Inspect(ctx)
	if err != nil {
		return nil, err
	}
	for i, rec := range found.Records {
		if !syskeys.IsReserved(rec.Key()) {
			found.Records[i] = restorable(rec, cfg.NodeID.Load())
		}
	}
	found.Records = slices.DeleteFunc(found.Records, func(rec *core.Record) bool { return rec == nil })
	return found, nil
}
