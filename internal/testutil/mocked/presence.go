package mocked

import (
	"context"
	"iter"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
)

// Roster has the methods of a *presence.Roster.
type Roster[T any] interface {
	Enter(ctx context.Context, room, user string, value T) (*presence.Session[T], error)
	List(room string) map[string]T
	Count(room string) int
	Nodes(room, user string) []gossip.NodeID
	Follow(ctx context.Context, room string) (users map[string]T, changes iter.Seq[presence.Event[T]], err error)
	FollowAll(ctx context.Context) (rooms map[string]map[string]T, changes iter.Seq[presence.Event[T]], err error)
}
