package fault

import (
	"fmt"
	"slices"
)

// Kind is a kind of fault.
type Kind uint8

// The kinds of a [Fault]. The comments say which fields a kind uses besides At and For. Loss, Burst,
// Datagrams, Duplicate and Reorder affect all links, whatever Nodes has. All other kinds affect Nodes.
const (
	// Faults of the network.
	Partition Kind = iota + 1 // Nodes are cut off from all others
	OneWay                    // nothing sent by Nodes reaches the nodes in To
	Flap                      // Nodes are cut off for Every, connected for Every, cut off again, and so on
	Slow                      // frames from and to Nodes take Amount times as long, 1 to 1000
	Loss                      // streams lose a share of Amount of their frames, to 0.9, and send them again
	// like Loss, but streams lose everything they send during bursts of 50 ms, for a share of
	// Amount of the time
	Burst
	Bandwidth // Nodes send at most Amount bytes a second, one frame after the other

	// Faults of nodes.
	Crash   // Nodes crash, and restart at the end of the fault
	Wipe    // like Crash, but Nodes lose the contents of their stores
	Restart // Nodes crash and restart at once: For is zero
	Silence // Nodes, even those that are down, neither send nor receive, and restart at the end
	// Nodes freeze: events and received frames wait until the end of the fault. Timers of package
	// time cannot be stopped, and continue
	Pause
	// the wall clocks of Nodes are Amount seconds ahead. In package gossiptest these are the clocks
	// that Host.Clock returns. The fault does not reach time.Now, which shows the same time on all
	// hosts: they run in one synctest bubble, and a bubble has one clock
	Clock
	Drift // the clocks of Nodes gain Amount seconds each second, -0.5 to 1; see Clock

	// Faults of links that break the contract of package transport.
	Datagrams // a share of Amount of all frames is lost for good
	Duplicate // a share of Amount of all frames arrives twice
	Reorder   // a share of Amount of all frames arrives one latency late, after later frames

	// Faults of resolvers and stores. An empty Nodes means all nodes. Only gossiptest.Run takes these. The
	// store is Host.Store, and not the files in Host.Dir.
	ResolverEmpty // resolvers return no addresses
	ResolverStale // resolvers keep returning the addresses from before the fault
	ResolverSlow  // resolvers take Amount seconds
	ResolverError // resolvers return errors
	ResolverFlap  // resolvers return no addresses for Every, the right ones for Every, none again, and so on
	StoreError    // stores return errors; a gossip node that starts meanwhile ends with that error
	StoreSlow     // store operations take Amount seconds
	StoreTorn     // a crash during a write leaves only the first half of the value
	StoreLost     // a crash undoes everything that the store has confirmed since the start of the fault

	// The processors of Nodes are busy with other programs. Each event at a node, such as a
	// frame, a timer of Host.Clock or the end of a call, takes Amount seconds, up to 1, and later ones wait,
	// in order. To open a link takes twelve times as long. The code between events takes no time, and timers
	// of package time are on time
	Overload

	// Add a new kind here, whatever its group, since each keeps its number.
)

// spec defines which fields a kind requires, and the range of Amount.
type spec struct {
	name     string
	nodes    bool // required
	to       bool
	every    bool
	instant  bool // For must be zero
	min, max float64
}

const day = 24 * 60 * 60

// specs has a row for each kind. Its name has to match that of the constant: "store-slow" for StoreSlow.
// Check looks at Amount if max is not 0. A new kind also needs:
//
//   - if it has an Amount, a case in generator.fault (chaos.go), which draws it;
//   - its effect: in internal/sim/simhost/store.go if it changes what a call of a store or resolver does; in
//     internal/sim/simhost/faults.go only if something has to happen as the fault begins or ends;
//   - for a fault of the network, its effect in internal/sim/activefaults, which Weather and sim/search use, too;
//   - a row in each test that lists all kinds: these fail until it has one.
var specs = [...]spec{
	Partition:     {name: "partition", nodes: true},
	OneWay:        {name: "oneway", nodes: true, to: true},
	Flap:          {name: "flap", nodes: true, every: true},
	Slow:          {name: "slow", nodes: true, min: 1, max: 1000},
	Loss:          {name: "loss", max: 0.9},
	Burst:         {name: "burst", max: 0.9},
	Bandwidth:     {name: "bandwidth", nodes: true, min: 1, max: 1 << 40},
	Crash:         {name: "crash", nodes: true},
	Wipe:          {name: "wipe", nodes: true},
	Restart:       {name: "restart", nodes: true, instant: true},
	Silence:       {name: "silence", nodes: true},
	Pause:         {name: "pause", nodes: true},
	Overload:      {name: "overload", nodes: true, max: 1},
	Clock:         {name: "clock", nodes: true, min: -day, max: day},
	Drift:         {name: "drift", nodes: true, min: -0.5, max: 1},
	Datagrams:     {name: "datagrams", max: 1},
	Duplicate:     {name: "duplicate", max: 1},
	Reorder:       {name: "reorder", max: 1},
	ResolverEmpty: {name: "resolver-empty"},
	ResolverStale: {name: "resolver-stale"},
	ResolverSlow:  {name: "resolver-slow", max: day},
	ResolverError: {name: "resolver-error"},
	ResolverFlap:  {name: "resolver-flap", every: true},
	StoreError:    {name: "store-error"},
	StoreSlow:     {name: "store-slow", max: day},
	StoreTorn:     {name: "store-torn"},
	StoreLost:     {name: "store-lost"},
}

// Kinds returns all kinds, in order.
func Kinds() []Kind {
	var all []Kind
	for k := range specs[1:] {
		all = append(all, Kind(k+1))
	}
	return all
}

func (k Kind) valid() bool { return k > 0 && int(k) < len(specs) }

// String returns the name of k, in lower case.
func (k Kind) String() string {
	if k.valid() {
		return specs[k].name
	}
	return fmt.Sprintf("Kind(%d)", uint8(k))
}

// OfNetwork reports whether faults of this kind affect the network and its links, not the nodes,
// resolvers or stores.
func (k Kind) OfNetwork() bool {
	return k >= Partition && k <= Bandwidth || k >= Datagrams && k <= Reorder
}

// MarshalText returns the name of k. It fails if k is not a valid kind.
func (k Kind) MarshalText() ([]byte, error) {
	if !k.valid() {
		return nil, fmt.Errorf("fault: no kind %d", uint8(k))
	}
	return []byte(k.String()), nil
}

// UnmarshalText sets k to the kind with the given name. It fails if there is none.
func (k *Kind) UnmarshalText(text []byte) error {
	i := slices.IndexFunc(specs[:], func(s spec) bool { return s.name == string(text) })
	if i <= 0 {
		return fmt.Errorf("fault: no kind %q", text)
	}
	*k = Kind(i)
	return nil
}
