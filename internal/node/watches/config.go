package watches

import (
	"sync"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/node/stalls"
)

// Config holds the dependencies that all watches of a node share. Every field but Stalls is required, and must be
// safe for concurrent use. A Config must not change after it has been passed to [New].
type Config struct {
	// Clock supplies the time at which an event is queued.
	Clock *jobs.Clock

	// Counters receives the totals of all watches.
	Counters *Counters

	// Stopping is set when the node begins to stop, which ends all iterations and workers. The package only reads it.
	Stopping *atomic.Bool

	// Stopped is closed after Stopping is set. It wakes the consumers that are waiting for an event.
	Stopped <-chan struct{}

	// Post queues a function to run on the event loop. It is called with the lock of a watch held, so it must neither
	// block nor run the function itself.
	Post func(func())

	// Unregister queues a call of [Dispatcher.Remove] on the event loop. It is called at most once for each watch.
	Unregister func(*Watch)

	// Report logs an event. Workers call it, because they may not use LoopConfig.Log.
	Report func(nodelog.Event)

	// Stalls reports a callback that does not return, and a consumer that holds up a Sync call. It may be nil.
	Stalls *stalls.Watchdog

	// Gate is called each time a waiting consumer wakes up, with the Name and Ticket of its watch. In a simulation, it
	// blocks until the scheduler lets the consumer continue. Otherwise it does nothing.
	Gate func(what string)
}

// LoopConfig holds the dependencies of a [Dispatcher]. Every field is required.
type LoopConfig struct {
	// Jobs starts the goroutines that read replays and run callbacks.
	Jobs *jobs.Runner

	// Log receives the report of a callback that has called runtime.Goexit.
	Log *nodelog.Log

	// Records holds the entries that readers see. The Dispatcher only reads it, to collect replays.
	Records *readindex.Index

	// Active is the set of registered watches, keyed by *Watch. Only the Dispatcher writes it, and any goroutine may
	// read it.
	Active *sync.Map

	// System holds the latest valid system config, or nil if there has been none. The Dispatcher only reads it.
	System *atomic.Pointer[core.Record]
}

// Counters holds the totals of all watches and callbacks of a node. Only this package writes them, and any goroutine
// may read them.
type Counters struct {
	Calls     atomic.Uint64 // calls of callbacks that have begun
	Coalesced atomic.Uint64 // values that a newer one replaced in the queue of a callback
	Panics    atomic.Uint64 // calls of callbacks that ended in a panic or runtime.Goexit
	Dropped   atomic.Uint64 // events that did not fit in Options.Buffer
	Queued    atomic.Int64  // events that are queued now, including those of replays
}

// Options describes a [Watch]. The fields from Redundant to Buffer implement those of gossip.WatchOptions.
type Options struct {
	// Patterns selects the keys to watch, which are those that match any element. The Watch takes ownership of the slice.
	Patterns []keymatch.Pattern

	// Name identifies the watch in the node's status and in the names of goroutines.
	Name string

	// Ticket orders watches with the same Name in a simulation. Otherwise it is empty.
	Ticket string

	// Redundant makes the watch also report writes that leave the value unchanged, as Refreshed.
	Redundant bool

	// Every makes the watch report each change, instead of merging the queued changes of a key.
	Every bool

	// SkipOwn omits the records that this incarnation of the node has written.
	SkipOwn bool

	// Mark makes the watch deliver an Item without a Record after the replay. It must not be set for a callback.
	Mark bool

	// Sync makes [Dispatcher.Await] wait for the consumer.
	Sync bool

	// Buffer is the maximum number of queued changes if Every is set, not counting the replay. Beyond it, the oldest
	// change is dropped. There is no default.
	Buffer int

	// OriginChanges makes the watch also report an entry whose value is unchanged but whose writer may have
	// changed, as when an entry restored from the Store is replaced by the cluster's copy. The event is of the kind
	// Refreshed, so Redundant must be set too.
	OriginChanges bool

	// Hidden makes the watch also report each change of an announced entry that is hidden from readers, as Expired.
	// See [Dispatcher.NotifyHidden].
	Hidden bool

	// OnCancel is called on the event loop with the key of an entry whose addition and end have canceled each other in the
	// queue. A consumer that also reads the replica may have seen that entry. The function runs with the lock of the watch
	// held, so it must not block. The consumer is woken afterward. It is not called before the replay is ready, and may be nil.
	OnCancel func(key string)

	// OnRelease is called by the first call of [Watch.Release]. It may be nil.
	OnRelease func()

	// Callback receives each new value, but no deletions or expirations. Its calls run on a worker goroutine, one at a
	// time. If it is nil, the consumer takes the events itself.
	Callback func(*core.Record)

	// IsSystemConfig makes Callback receive only valid system configs: first the one in LoopConfig.System, even if its
	// entry has been deleted or has expired, and then those passed to [Dispatcher.NotifySystemConfig].
	IsSystemConfig bool
}
