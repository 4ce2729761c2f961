package gossip

import (
	"fmt"

	"github.com/grapevine-go/grapevine/internal/core"
)

// EventKind identifies the change that an [Event] reports.
type EventKind uint8

// The kinds of an [Event].
const (
	Added     EventKind = iota // the key was created
	Updated                    // the key has a new value
	Refreshed                  // the same value was written again; see WatchOptions.Redundant
	Expired                    // the entry reached the end of its TTL, or the node that announced it is gone
	Deleted                    // a node deleted the entry
	Replayed                   // the initial replay is complete; see WatchOptions.Mark
)

var eventKindNames = [...]string{"added", "updated", "refreshed", "expired", "deleted", "replayed"}

// String returns the name of k in lower case.
func (k EventKind) String() string {
	if int(k) < len(eventKindNames) {
		return eventKindNames[k]
	}
	return fmt.Sprintf("EventKind(%d)", uint8(k))
}

// eventKinds maps the core's change kinds to the event kinds that watches report.
var eventKinds = [...]EventKind{core.Added: Added, core.Updated: Updated, core.Refreshed: Refreshed,
	core.Expired: Expired, core.Deleted: Deleted}

func (k EventKind) gone() bool { return k == Expired || k == Deleted }

// An Event describes a change to one key. [Gossip.Watch] yields Events.
type Event struct {
	Kind   EventKind // the kind of change
	Replay bool      // whether the entry existed before the watch began; if so, Kind is Added

	// Dropped is the number of events that were dropped between the previous event and this one, because the
	// watch's buffer was full. It is always 0 unless [WatchOptions.Every] is set.
	Dropped uint64

	Key string // the key that changed

	// Info is the entry after the change. For Expired and Deleted, only Stamp, Hops, NodeID, Age and Own are set.
	// For Deleted, they describe the deletion rather than the deleted entry.
	Info Info
}

// WatchOptions configures [Gossip.Watch]. A nil *WatchOptions is equivalent to the zero value.
type WatchOptions struct {
	// If Prefix is true, the pattern is a literal key prefix instead of a regular expression.
	Prefix bool

	// If Redundant is true, the watch also reports writes that leave the value unchanged, as [Refreshed] events.
	Redundant bool

	// If Every is true, the watch reports each change that the node applies. By default, changes to the same key
	// are coalesced while they wait for the consumer.
	Every bool

	// Buffer is the maximum number of queued changes when the Every option is set, not counting the initial replay
	// of existing entries. The default is 1,024.
	Buffer int

	// SkipOwn omits events whose [Info.Own] is set: this node's writes, refreshes and deletions, and the expiry of
	// its own entries. That includes local writes and deletions that replace another node's entry; a consumer that
	// needs to see those should leave SkipOwn unset and check Info.Own itself. When another node overwrites one of
	// this node's entries, the event's Kind may be either Added or Updated.
	SkipOwn bool

	// If Mark is true, the watch sends a [Replayed] event, which has no key, after it has reported all existing
	// entries. The event is sent even if there were no existing entries.
	Mark bool

	// Sync makes [Gossip.Sync] wait for this watch, as it does for callbacks. Gossip.Sync then returns only after
	// the consumer has handled every event queued before the call and has asked for the next. If the consumer calls
	// Gossip.Sync itself, or never iterates, Gossip.Sync blocks until its context is done.
	Sync bool
}

// check validates the options and returns a copy with defaults filled in. The receiver may be nil.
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
