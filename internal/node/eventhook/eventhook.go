// Package eventhook is the contract between a node and package gossip/events. It gives that package the few powers
// that applications do not have, without adding them to the public API.
package eventhook

import (
	"context"
	"time"
)

// KeyPrefix is the prefix of the keys that carry events.
const KeyPrefix = "~event:"

// A Host is a node as package events sees it. It is safe for concurrent use.
type Host interface {
	// Attach returns the node's Guest. The first call makes the result of create that Guest.
	Attach(create func() Guest) Guest

	// Run returns a number that distinguishes this run of the node from all others.
	Run() uint64

	// Now returns the node's monotonic time, and its wall time since the Unix epoch.
	Now() (mono, wall time.Duration)

	// Lookup returns the live entry under key, and the monotonic time of its write. That time is never too early,
	// because the age of an entry does not include its time in transit. Lookup ignores queued writes, which the node
	// may still refuse.
	Lookup(key string) (value string, written time.Duration, ok bool)

	// Incarnation waits until the node is running, and returns its incarnation.
	Incarnation(ctx context.Context) (uint64, error)

	// LiveIncarnation returns the incarnation of a member, or 0 if the member is unknown, has left or has failed.
	LiveIncarnation(node uint64) uint64

	// CheckRoom returns the error with which the node would refuse event if it had just written head. The result is
	// only a forecast, because other writes may come first.
	CheckRoom(head, event Entry) error

	// Put writes e as Gossip.Put does. If err is not nil, inDoubt reports whether the write may still take effect.
	Put(ctx context.Context, e Entry) (inDoubt bool, err error)

	// AwaitReplicas waits until n peers have the current entry under key, as Put does.
	AwaitReplicas(ctx context.Context, key string, n int) error

	// Wake arranges for a call to Guest.Maintain, unless the node has left or stopped. It does not block.
	Wake()

	// Stopping returns a channel that is closed when the node begins to stop.
	Stopping() <-chan struct{}

	// Gate must be called after each blocking wait. It keeps simulations deterministic.
	Gate(what string)
}

// An Entry is an event or a head that is to be written.
type Entry struct {
	Key     string
	Value   []byte
	TTL     time.Duration
	Reserve bool // the entry may use the capacity that is reserved for running the cluster
}

// A Guest is the state that package events attaches to a node.
type Guest interface {
	// Maintain is called on the node's event loop, so it must not block. The node calls it after Host.Wake, when its
	// incarnation changes, and with Turn.Last set when it leaves or stops.
	Maintain(t Turn)

	// Notice is called on the node's event loop for each new entry under KeyPrefix, once Host.Lookup returns it.
	Notice(key, value string, written time.Duration)
}

// A Turn is valid during one call to Guest.Maintain.
type Turn struct {
	Incarnation uint64
	Last        bool // the node accepts no further writes

	// Write updates a head, bypassing the command queue and the limit on the write rate. Subscribers depend on the
	// update for events that the node has already accepted, so it may also use the margin above the limits on bytes.
	Write func(Entry)
}

// A Hook holds a Host. A type that embeds a Hook can be passed to [Of], but gains no exported method.
type Hook struct{ host Host }

// New returns a Hook that holds h.
func New(h Host) Hook { return Hook{h} }

func (h *Hook) eventHost() Host { return h.host }

// Of returns the Host in the Hook that v embeds.
func Of(v interface{ eventHost() Host }) Host { return v.eventHost() }
