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
	Replay bool      // whether the entry existed before the watch began; if so, Kind is Added, not Replayed

	// Dropped is the number of events that were dropped between the previous event and this one, because the
	// watch's buffer was full. It is always 0 unless [WatchOptions.Every] is set.
	Dropped uint64

	Key string // the key that changed

	// Info is the entry after the change. For Expired and Deleted, only Stamp, Hops, NodeID, Age and Own are set.
	// For Deleted, they describe the deletion rather than the deleted entry.
	Info Info
}
