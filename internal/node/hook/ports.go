package hook

import (
	"context"
	"errors"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// Conns is what a node offers to package calls. The node dials and accepts call connections and decides who may use
// them. Package calls owns everything after the handshake.
type Conns interface {
	// Dial opens a call connection to the member with the given ID, by any path. It gives up after Timers.Dial.
	Dial(ctx context.Context, id uint64) (*Conn, error)

	// Check returns an error if c would no longer be admitted, for example because its peer has been banned.
	Check(c *Conn) error

	// LogError logs a problem with a call of the given method by the given peer, whose name may be "".
	LogError(text, method string, peer uint64, name string, err error)
}

// The errors that Conns.Dial wraps if the peer refuses a connection for a routine reason.
var (
	ErrUnsupported = errors.New("the peer does not support calls")
	ErrNoService   = errors.New("the peer does not use calls")
	ErrFull        = errors.New("the peer has reached its limit of call connections")
	ErrStopping    = errors.New("the peer is stopping")
)

// MaxConns is the maximum number of call connections of a node in each direction.
const MaxConns = 1024

// A Conn is a call connection whose handshake has succeeded.
type Conn struct {
	Link transport.Link

	// These fields describe the peer.
	NodeID, Incarnation uint64
	Name, Cluster       string
	Addr                transport.Addr
	Names               []string // as authenticated by the transport, or by that of a relay
	IsWarming           bool     // during the handshake, the peer was draining until it is ready

	Self uint64 // the node ID that the local node presented
}

// Entries is what a node offers to packages events and presence.
type Entries interface {
	// Announcement returns the live entry under key. Like Lookup, it does not block, and ignores queued writes.
	Announcement(key string) (a Announcement, ok bool)

	// Lookup returns the live entry under key, and the monotonic time of its write. That time is never too early,
	// because the age of an entry does not include its time in transit. Lookup ignores queued writes, which the node
	// may still refuse.
	Lookup(key string) (value string, written time.Duration, ok bool)

	// Each calls f with what Lookup returns for each key that begins with prefix, in key order. The prefix must begin
	// with syskeys.EventPrefix. Repeated calls take time in proportion to the number of matches.
	Each(prefix string, f func(key, value string, written time.Duration))

	// HasEarlierWrites reports whether the node has received everything that was written before the live entry under
	// key, by the writer with the given incarnation. An earlier entry that Lookup does not return afterward has expired
	// or been overwritten. HasEarlierWrites waits for the event loop, and returns false unless the node is running.
	HasEarlierWrites(key string, incarnation uint64) bool

	// AwaitRunning waits until the node is running, and returns its incarnation.
	AwaitRunning(ctx context.Context) (incarnation uint64, err error)

	// CheckRoom returns the error with which the node would refuse event if it had just written head. The result is
	// only a forecast, because other writes may come first.
	CheckRoom(head, event Entry) error

	// Put writes e as Gossip.Put does. If err is not nil, inDoubt reports whether the write may still take effect.
	Put(ctx context.Context, e Entry) (inDoubt bool, err error)

	// AwaitReplicas waits until n peers have the current entry under key, as Put does.
	AwaitReplicas(ctx context.Context, key string, n int) error
}

// An Announcement is a live entry, which was usually written by Gossip.Announce.
type Announcement struct {
	Value               string
	Writer, Incarnation uint64

	// At is when the entry was announced or, for any other entry, written, since the Unix epoch. Unlike the timestamp, it
	// does not advance when the writer falls back on an earlier announcement of the key.
	At time.Duration
}

// An Entry is a write that package events asks the node to make: an event, or the head of a sender's stream of events.
type Entry struct {
	Key     string
	Value   []byte
	TTL     time.Duration
	Reserve bool // the entry may use the capacity that is reserved for running the cluster
}

// Tallies is what a node offers to package counter.
type Tallies interface {
	// Open returns a new handle on this run's share of the named count. The share expires ttl after the write of the
	// last addition, or never if ttl is zero. If handles have different TTLs, the one that made that addition decides.
	Open(name string, ttl time.Duration) (Tally, error)

	// Refusal returns the reason why the node cannot publish the latest additions under key, or nil.
	Refusal(key string) error
}

// A Tally is what one run of a node has added to a cluster-wide count, and not the total of all nodes. It is safe
// for concurrent use, and need not be closed.
//
// The node publishes the count in decimal, under a key that no other run of any node uses. It writes the first
// addition immediately, later ones as gossip.Timers.Counter says, and the final count when it leaves or stops. The
// writes may use the capacity that gossip.Limits reserves for running the cluster. A write that is still refused is
// logged and retried.
//
// If the entry is deleted or expires, the count starts again from zero. The entry keeps the version of its first
// write, so that a deletion wins against concurrent additions. Its timestamp, age and TTL therefore count from that
// first write.
type Tally interface {
	Key() string
	Count() uint64
	Add(n uint64)
}
