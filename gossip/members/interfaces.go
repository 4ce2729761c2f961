package members

import (
	"context"
	"iter"
)

// A Lister lists the members of a cluster. Code that accepts a Lister or a [Watcher] instead of a *grapevine.Node
// can be tested with the mocks in package gossiptest/gossipmock.
type Lister interface {
	// Members returns members sorted by ID, in a slice that the caller owns. A *grapevine.Node lists only the
	// living members, whereas a [*View] also lists those that have failed or left; see [Member.State].
	Members() []Member
}

// A Watcher reports changes of membership. A *grapevine.Node implements it.
type Watcher interface {
	// WatchMembers returns an event for each known member, and then every change. See [View.Watch].
	WatchMembers(ctx context.Context) iter.Seq[Event]
}

var _ Lister = (*View)(nil)
