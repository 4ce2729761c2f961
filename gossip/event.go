package gossip

import (
	"fmt"

	"github.com/grapevine-go/grapevine/internal/core"
)

// EventKind says what happened to the info under a key.
type EventKind uint8

// The kinds of an [Event].
const (
	Added     EventKind = iota // the key had no info
	Updated                    // the key has another value
	Refreshed                  // the same bytes were written again: see WatchOptions.Redundant
	Expired                    // the info has outlived its TTL
	Deleted                    // a node has deleted the info
	Replayed                   // the replay is complete: see WatchOptions.Mark
)

var eventKindNames = [...]string{"added", "updated", "refreshed", "expired", "deleted", "replayed"}

// String returns the name of k, in lower case.
func (k EventKind) String() string {
	if int(k) < len(eventKindNames) {
		return eventKindNames[k]
	}
	return fmt.Sprintf("EventKind(%d)", uint8(k))
}

// eventKinds has the kinds for the changes that watches hear of.
var eventKinds = [...]EventKind{core.Added: Added, core.Updated: Updated, core.Refreshed: Refreshed,
	core.Expired: Expired, core.Deleted: Deleted}

func (k EventKind) gone() bool { return k == Expired || k == Deleted }

// Event is a change of the info under one key, as [Gossip.Watch] yields it.
type Event struct {
	Kind   EventKind // what has happened
	Replay bool      // the info was known when the watch began; Kind is Added

	// Dropped is how many events were dropped since the one before, because more than Buffer were
	// queued. It is 0 without WatchOptions.Every.
	Dropped uint64

	Key string // the key that changed

	// Info is the current info. After Expired and Deleted, only its Stamp, Hops, NodeID, Age and Own
	// are set. After Deleted, they are those of the delete.
	Info Info
}

// WatchOptions configures [Gossip.Watch]. nil is the zero value.
type WatchOptions struct {
	Prefix    bool // pattern is not a regular expression, but a prefix of keys
	Redundant bool // also yield infos that were written again with the same bytes
	Every     bool // yield every change, not only the latest of each key
	Buffer    int  // with Every: how many changes may be queued, without the replay; 0: 1,024

	// SkipOwn leaves out the events whose Info.Own is set: what this node writes, refreshes and
	// deletes, and the end of its own infos. This includes writes and deletes by which it replaces
	// infos of other nodes. A consumer that must learn of those tests Info.Own instead. If another
	// node replaces an own info, Kind may be Added or Updated.
	SkipOwn bool

	// Mark adds an event of kind Replayed, without a key, behind the infos that were known when the watch
	// began, also if there were none.
	Mark bool

	// Sync makes [Gossip.Sync] wait for this watch, as it waits for callbacks: until the consumer has
	// handled all events that were queued before the call, and asks for the next one. If the consumer
	// calls Sync itself, or never iterates, Sync waits until its context ends.
	Sync bool
}

// check returns the options with their defaults filled in.
func (o *WatchOptions) check() (WatchOptions, error) {
	var opts WatchOptions
	if o != nil {
		opts = *o
	}
	switch {
	case opts.Buffer < 0:
		return opts, fmt.Errorf("%w: negative Buffer %d", ErrConfig, opts.Buffer)
	case opts.Buffer == 0:
		opts.Buffer = 1024
	}
	return opts, nil
}
