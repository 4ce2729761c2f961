package core

import (
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Config is what a core is made of.
type Config struct {
	ClusterID string
	Node      uint64                // 0: not known yet
	Name      string                // goes into each Hello, for the people who read the peer's log
	Addr      wire.Addr             // where peers dial this node
	Seed      uint64                // of all randomness
	Instance  uint64                // random, told apart from every other process
	MaxPeers  int                   // cap of links each way
	Parents   int                   // peers that push the infos of each origin to this node, 1 or 2; 0: 1
	OwnInfos  []OwnInfo             // infos this node writes again and again
	Base      *Base                 // what the node holds from the start; nil: nothing
	HadStore  bool                  // an earlier life has kept infos on disk, perhaps none
	Stored    []*Record             // infos from the disk of the node, see restore; the core owns them
	Collected int64                 // what Core.Collected returned before the restart
	Memory    func(size int) []byte // returns memory for a frame, perhaps none; nil: each frame gets new memory
	Buried    bool                  // also tell of deletions and expired records of keys that had no live info
	Resolvers int                   // how many there are
	Limits    Limits
	Timers    Timers

	Sentinel    int64 // lifetime of a sentinel that nobody chose to keep, in nanoseconds; 0: this node keeps none by default
	ClusterLife int64 // lifetime of the cluster ID that goes with it
}

// OwnInfo is an info that a core writes by itself. It writes those of [Config.OwnInfos] whenever half of their
// life is over, as long as the node has an ID.
type OwnInfo struct {
	Key, Value string
	TTL        int64
}

// Limits bound what a core holds.
type Limits struct {
	Infos   int // keys, as Store.Filled counts them, at which this node writes no new one
	Spare   int // more of them that it takes from peers: these may have written while they had room
	Origins int // incarnations of nodes
	Frame   int // bytes of a frame it makes, and takes

	Tombstones int // deletions that the node retains; 0: see budget

	// Bytes of a key and of a value that the node and its peers take. 0: they take any, and the node does not
	// tell its peers.
	Key, Value int
}

// room returns how many keys there may be, those that peers have written included.
func (l *Limits) capacity() int { return l.Infos + l.Spare }

// budget returns the limits on records that are not live. By default a node holds as many recent deletions
// as released nodes do, but retains fewer of them: a month of deletions at that rate would take gigabytes.
func (l *Limits) budget() store.Budget {
	const maxLapsed, maxRetained = 1 << 16, 1 << 17
	b := store.Budget{Lapsed: min(l.capacity(), maxLapsed), Deletions: l.capacity(), Retained: min(l.capacity(), maxRetained)}
	if l.Tombstones > 0 {
		b.Deletions, b.Retained = l.Tombstones, l.Tombstones
	}
	return b
}

// Retained returns how many deletions a node retains for the whole retention period.
func (l *Limits) Retained() int { return l.budget().Retained }

// FrameOverhead is how many bytes of a frame may be taken by other things than the key and value of its one
// large info.
const FrameOverhead = 2 * wire.MaxExtra

// hold reports whether peers with the same limits take an info.
func (l *Limits) allow(b *wire.Body) bool {
	key, value := len(b.Key()), len(b.Value())
	return l.Value == 0 || key <= l.Key && value <= l.Value && key+value+FrameOverhead <= l.Frame
}

// Timers are durations in nanoseconds.
type Timers struct {
	Ping         int64 // an idle link is pinged this often, and ended after three of them without any frame
	Advert       int64 // an advert waits this long for a payload to ride with
	Graft        int64 // an advertised info is waited for this long before it is asked for
	Pace         int64 // a link sends a burst of two frames, then one each Pace; once the network has settled, two
	Interval     int64 // an exchange without news is answered after about this long, and ten of them without one free the place
	Resolve      int64 // a node asks its resolvers this often, at most: without a link, or as long as no seed has answered
	TombstoneTTL int64 // an expired info is remembered this long, and a deletion for its Retention, if there is room
	MaxSkew      int64 // stamps further ahead do not move the hybrid clock
}

// DefaultTombstoneTTL is the TombstoneTTL of real and simulated nodes that set none. Many texts and tests
// spell it out, as a day or 24 hours, and docs/guide/durability.md has times that follow from it. The constant
// longLived of package store is a day, too, and must stay one.
const DefaultTombstoneTTL = 24 * 3600e9
