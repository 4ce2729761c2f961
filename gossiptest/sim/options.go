package sim

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Options configure a [Swarm]. The zero value of a field means its default.
type Options struct {
	Nodes int    // number of nodes, 1 to 1,000,000; required
	Seed  uint64 // seed of all randomness

	Latency     time.Duration // mean one-way latency of a frame; zero means 10ms
	Spread      Spread        // distribution of latencies around the mean
	Jitter      float64       // its width, as a fraction of the mean; zero means 0.1, negative none
	DialLatency time.Duration // additional time until a dialled link is open
	DialTimeout time.Duration // time after which an unanswered dial fails; zero means 1s

	// Distance returns the latency from one node to another, if it is not Latency everywhere.
	// DialLatency scales in proportion. Distance is called once or twice for each link and dial, and
	// must always return the same value for the same nodes.
	Distance func(from, to int) time.Duration

	Loss         float64 // share of frames that are lost and sent again, see [Swarm.SetLoss]
	DatagramLoss float64 // share of frames that are lost for good

	// Processors is the number of processors that the nodes share: node i runs on number i modulo
	// Processors. Zero means that each node has one of its own. It only matters with [Swarm.Busy].
	Processors int

	// Batch makes nodes handle their inputs in random batches, as a busy real node
	// does: a node sends no frames until the last input of a batch. A batch lasts
	// for at most this long, which adds to the latency of the frames that it holds
	// back. Zero means that nodes do not batch.
	Batch time.Duration

	// each node's resolver returns this many nodes, the first ones, unless [Swarm.SetSeeds] changes
	// it; zero means 3
	Seeds         int
	MaxPeers      int           // maximum number of links, dialled and accepted each; zero means 10
	DescriptorTTL time.Duration // lifetime of node descriptors; zero means 2h
	// Sentinel is the lifetime of the sentinel, the key whose absence tells nodes that they are cut
	// off. The lifetime of the cluster ID is twelve times as long. Zero means neither exists.
	Sentinel time.Duration
	Timers   Timers // of the protocol

	// KeepInfos has nodes keep the infos of the application on disk, like gossip.Config.KeepInfos. A
	// node that restarts begins with all that it held when it went down, deletions included.
	KeepInfos bool

	// Parents returns how many peers send a node the infos of each origin at the same time, 1 or 2,
	// like gossip.Config.Parents; nil means 1 for all nodes. It is called whenever a node starts, and
	// must always return the same value for the same node.
	Parents func(node int) int

	// OnLearn is called when a node receives an info that another node wrote: once for each node
	// and write, except where a newer write arrived first. It is called between two events, on the
	// goroutine that runs the Swarm, and may call any method except RunFor and RunUntil.
	OnLearn func(Learned)

	// OnChange is called for each change of the infos that a node holds, including its own writes.
	// The rules of OnLearn apply. A crash empties a node without a call.
	OnChange func(Change)

	// OnEvent is called during each event, on the goroutine that runs the Swarm. It must not look at
	// anything but the event.
	OnEvent func(Event)
}

// Timers are the timers of the protocol. The zero value of a field means its default. What is longer
// than those of gossip.Timers may be counts as the longest that these may.
type Timers struct {
	Ping   time.Duration // of pings on an idle link, which ends after three unanswered ones; zero means 1s
	Advert time.Duration // how long an advert waits for a payload to travel with; zero means 20ms
	Graft  time.Duration // how long a node waits before it asks for an advertised info; zero means 10ms
	// interval between frames on a link, after a burst of two frames, or five once the network has
	// settled; zero means 10ms
	Pace         time.Duration
	Resolve      time.Duration // minimum interval at which a lone node queries its resolver; zero means 1s
	TombstoneTTL time.Duration // how long an expired info is remembered, and a 30th of that for a deletion; zero means 24h
	MaxSkew      time.Duration // a stamp further ahead than this does not advance a node's clock; zero means 500ms

	// MaxTTL is the former name of TombstoneTTL, and counts where that is zero.
	//
	// Deprecated: Use TombstoneTTL.
	MaxTTL time.Duration
}

// The purposes of random numbers, hashed right after the seed. Package simnet uses other values.
const (
	saltCore     uint64 = 1
	saltInstance uint64 = 2
	saltChurn    uint64 = 7
	saltPlace    uint64 = 8
	saltChords   uint64 = 9
	saltAnyone   uint64 = 10
)

// Limits of a simulated node: the defaults of a real one.
const (
	maxNodes = 1_000_000
	maxInfos = 1 << 20
	maxFrame = 2 << 20 // a core neither makes nor accepts larger frames
	maxKey   = 1 << 10
	maxValue = 1 << 20
	maxItems = 1 << 16
)

// epoch is the wall-clock time at the start of every Swarm: midnight UTC of 1 January 2000, as in
// testing/synctest bubbles.
const epoch = int64(946_684_800_000_000_000)

// withDefaults returns o with all defaults filled in. It panics if an option is invalid.
func (o Options) withDefaults() Options {
	if o.Nodes < 1 || o.Nodes > maxNodes {
		panic(fmt.Sprintf("sim: Options.Nodes is %d, want 1 to %d", o.Nodes, maxNodes))
	}
	if math.IsNaN(o.Jitter) || o.Jitter > 1 && o.Spread != LogNormal {
		panic(fmt.Sprintf("sim: Options.Jitter is %v, want at most 1", o.Jitter))
	}
	if o.Spread > LogNormal {
		panic(fmt.Sprintf("sim: Options.Spread is %v", o.Spread))
	}
	checkLoss(o.Loss, o.DatagramLoss)
	o.Latency = durationOr("Latency", o.Latency, 10*time.Millisecond)
	o.DialLatency = durationOr("DialLatency", o.DialLatency, 0)
	o.Batch = durationOr("Batch", o.Batch, 0)
	if o.Processors < 0 {
		panic(fmt.Sprintf("sim: Options.Processors is %d, want no negative one", o.Processors))
	}
	o.DialTimeout = durationOr("DialTimeout", o.DialTimeout, time.Second)
	o.DescriptorTTL = durationOr("DescriptorTTL", o.DescriptorTTL, 2*time.Hour)
	o.Sentinel = durationOr("Sentinel", o.Sentinel, 0)
	o.Jitter = max(cmp.Or(o.Jitter, 0.1), 0)
	o.Seeds = min(cmp.Or(o.Seeds, 3), o.Nodes)
	o.MaxPeers = cmp.Or(o.MaxPeers, 10)
	t := &o.Timers
	t.Ping = min(durationOr("Timers.Ping", t.Ping, time.Second), day)
	t.Advert = min(durationOr("Timers.Advert", t.Advert, 20*time.Millisecond), time.Minute)
	t.Graft = min(durationOr("Timers.Graft", t.Graft, 10*time.Millisecond), time.Minute)
	t.Pace = min(durationOr("Timers.Pace", t.Pace, 10*time.Millisecond), time.Minute)
	t.Resolve = min(durationOr("Timers.Resolve", t.Resolve, time.Second), day)
	t.MaxTTL = durationOr("Timers.MaxTTL", t.MaxTTL, core.DefaultTombstoneTTL)
	t.TombstoneTTL = durationOr("Timers.TombstoneTTL", t.TombstoneTTL, t.MaxTTL)
	t.MaxSkew = durationOr("Timers.MaxSkew", t.MaxSkew, 500*time.Millisecond)
	return o
}

// Longer times count as these, so that their multiples and sums do not overflow.
const (
	day     = 24 * time.Hour // for periods
	longest = 3650 * day     // for anything else
)

// durationOr returns d, or unset if d is zero. It panics if d is negative.
func durationOr(field string, d, unset time.Duration) time.Duration {
	if d < 0 {
		panic(fmt.Sprintf("sim: Options.%s is %v, want no negative one", field, d))
	}
	return min(cmp.Or(d, unset), longest)
}

func (o *Options) network(s *Swarm) simnet.Options {
	opts := simnet.Options{
		Hosts: o.Nodes, Seed: o.Seed, Loss: o.Loss, DatagramLoss: o.DatagramLoss, Batch: o.Batch, Driver: driver{s},
		Model: simnet.Model{
			Latency: o.Latency, Spread: simnet.Spread(o.Spread), Jitter: o.Jitter,
			DialLatency: o.DialLatency, DialTimeout: o.DialTimeout, Distance: o.Distance,
		},
	}
	if o.OnEvent != nil {
		opts.Watcher = driver{s}
	}
	return opts
}

// config returns the configuration of node i's core in the given run of the node.
func (o *Options) config(i, boot int) core.Config {
	t := o.Timers
	return core.Config{
		ClusterID: "sim",
		Node:      uint64(i) + 1,
		Addr:      address(i),
		Seed:      simnet.Hash(o.Seed, saltCore, uint64(i), uint64(boot)),
		Instance:  simnet.Hash(o.Seed, saltInstance, uint64(i), uint64(boot)) | 1,
		MaxPeers:  o.MaxPeers,
		Parents:   o.parents(i),
		Resolvers: 1,
		Limits:    core.Limits{Infos: maxInfos, Origins: maxInfos, Frame: maxFrame},
		Timers: core.Timers{
			Ping: int64(t.Ping), Advert: int64(t.Advert), Graft: int64(t.Graft), Pace: int64(t.Pace),
			Resolve: int64(t.Resolve), TombstoneTTL: int64(t.TombstoneTTL), MaxSkew: int64(t.MaxSkew),
		},
		Sentinel: int64(o.Sentinel), ClusterLife: int64(o.Sentinel) * 12,
		Buried: o.KeepInfos, // a restored deletion is a write, which observers want to know
	}
}

// parents returns the number of parents of node i in each tree. It panics if Options.Parents
// returns an invalid number.
func (o *Options) parents(i int) int {
	if o.Parents == nil {
		return 1
	}
	n := o.Parents(i)
	if n < 1 || n > 2 {
		panic(fmt.Sprintf("sim: Options.Parents(%d) is %d, want 1 or 2", i, n))
	}
	return n
}

func limits() wire.Limits {
	return wire.Limits{Frame: maxFrame, Key: maxKey, Value: maxValue, Items: maxItems}
}

// Spread is the distribution of a link's latencies around its mean. [Options.Jitter] sets the width.
type Spread uint8

// The distributions. The mean of each is the latency of the link.
const (
	Uniform Spread = iota // uniform, within Jitter times the mean on either side
	// at least 1-Jitter times the mean, plus an exponential tail; the standard deviation is Jitter
	// times the mean
	Exponential
	// log-normal, from 0 on with a heavier tail; the standard deviation is Jitter times the mean,
	// and Jitter may exceed 1
	LogNormal
)

var spreads = [...]string{Uniform: "uniform", Exponential: "exponential", LogNormal: "log-normal"}

// String returns the name of s, in lower case.
func (s Spread) String() string { return nameOf("Spread", uint8(s), spreads[:]) }

// Zones returns a function for [Options.Distance]. zone holds the zone of each node, and
// latency[a][b] the latency from zone a to zone b. Zones panics if latency is not square. The
// caller must not change the slices afterwards.
func Zones(zone []int, latency [][]time.Duration) func(from, to int) time.Duration {
	for _, row := range latency {
		if len(row) != len(latency) {
			panic(fmt.Sprintf("sim: Zones: latencies from %d zones, and to %d", len(latency), len(row)))
		}
	}
	return func(from, to int) time.Duration { return latency[zone[from]][zone[to]] }
}
