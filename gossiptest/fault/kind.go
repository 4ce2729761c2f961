package fault

import (
	"fmt"
	"slices"
)

// Kind identifies the type of a [Fault].
type Kind uint8

// The kinds of [Fault]. Each comment names the fields that the kind uses in addition to At and For. Loss, Burst,
// Datagrams, Duplicate and Reorder affect every link and ignore Nodes. All other kinds affect only Nodes.
const (
	// Network faults.
	Partition Kind = iota + 1 // Nodes are partitioned from all other nodes
	OneWay                    // nothing sent by Nodes reaches the nodes in To
	Flap                      // Nodes are partitioned for the duration Every, then connected for as long, and so on
	Slow                      // the latency to and from Nodes is multiplied by Amount (1 to 1000)
	Loss                      // frames are lost with probability Amount (at most 0.9), and retransmitted
	// Burst is like Loss, but the losses come in bursts of 50ms during which every frame is lost. Amount is the
	// fraction of the time spent in bursts.
	Burst
	Bandwidth // Nodes send at most Amount bytes per second, one frame at a time; see also HostRate

	// Node faults.
	Crash   // Nodes crash, and restart when the fault ends
	Wipe    // like Crash, but Nodes also lose the contents of their stores
	Restart // Nodes crash and restart immediately; For must be zero
	// Silence turns Nodes into black holes that neither send nor receive, even if they were already down. They
	// restart when the fault ends.
	Silence
	// Pause freezes what the simulator provides to Nodes until the fault ends: nothing is delivered to them, the
	// timers of Host.Clock do not fire, their gossip nodes stand still, and calls to their stores and resolvers
	// block. It cannot stop a goroutine that uses none of these. Timers of package time belong to the Go runtime and
	// still fire, so a loop around time.Sleep that only changes memory or files keeps running. To have Pause stop
	// such a loop, wait on a timer of Host.Clock, or call Sim.Machines, after which Pause stops every goroutine.
	Pause
	// Clock sets the wall clocks of Nodes ahead by Amount seconds, at most ten years in either direction. In package gossiptest it
	// affects the clock that Host.Clock returns. It affects time.Now only after Sim.Machines.
	Clock
	Drift // the clocks of Nodes gain Amount seconds per second (-0.5 to 1); package time is not affected

	// Link faults that break the promise of package transport to deliver every frame once and in order.
	Datagrams // frames are dropped with probability Amount, and never retransmitted
	Duplicate // frames are delivered twice with probability Amount
	Reorder   // with probability Amount, a frame takes one extra latency and may be overtaken

	// Resolver and store faults, which only gossiptest.Run supports. If Nodes is empty, they affect every node.
	// Store faults affect Host.Store and any other Config.Store of a node, but no other use of the files in Host.Dir.
	ResolverEmpty // resolvers return no addresses
	ResolverStale // resolvers keep returning the addresses from before the fault
	ResolverSlow  // each lookup takes Amount seconds
	ResolverError // resolvers return errors
	ResolverFlap  // resolvers switch between empty and correct results at the interval Every
	StoreError    // stores return errors; a gossip node that starts during the fault fails
	StoreSlow     // each store operation takes Amount seconds
	StoreTorn     // a crash during a write leaves only the first half of the value
	StoreLost     // a crash loses every write acknowledged since the fault began

	// Overload simulates CPU contention on Nodes. Each event at a node, such as an incoming frame, a Host.Clock
	// timer or the completion of a call, takes Amount seconds (at most 1), and later events queue behind it.
	// Opening a link takes twelve times as long. The code that runs between events still takes no time, and timers
	// from package time are not delayed.
	Overload

	// HostRate puts each of Nodes behind a line that carries Amount bytes per second in each direction. The links of
	// a node share its line equally, and a link that needs less leaves the rest to the others. As with TCP, a send
	// blocks while more than a socket buffer of 16 KiB remains to be sent on its link.
	HostRate
	// LinkRate is like HostRate, but gives each pair of a node in Nodes and a node in To its own line. An empty To
	// means all nodes.
	LinkRate
	// MTU makes the paths between Nodes and the nodes in To drop packets of more than Amount bytes, in both
	// directions. An empty To means all nodes. Dials succeed and small frames arrive, but as with TCP, a direction of
	// a link stalls at its first larger frame. It resumes when the fault ends.
	MTU
	// Firewall makes Nodes accept no connections: dials to them time out. Their own dials and their open links are
	// not affected.
	Firewall

	// PowerLoss is like Silence, but Nodes also lose data that they have not synced to the files in Host.Dir, even if
	// they were already down. Only gossiptest.Run supports it, and losing data requires the seeded runtime overlay.
	// See Sim.Machines in package gossiptest.
	PowerLoss

	// Add new kinds here, regardless of their group, so that existing kinds keep their numeric values.
)

// A target is what a kind of fault acts on. The zero value is invalid, so that every kind has to state its target.
type target uint8

const (
	onNetwork target = iota + 1 // the network or its links
	onHosts                     // the nodes, their resolvers or their stores
)

// spec defines what a kind acts on, which fields it requires, and the range of Amount.
type spec struct {
	name     string
	target   target
	nodes    bool // Nodes is required
	to       bool
	every    bool
	instant  bool // For must be zero
	min, max float64
}

// These durations are in seconds.
const (
	day    = 24 * 60 * 60
	decade = 3650 * day
)

// specs describes each kind. The name must correspond to the constant, such as "store-slow" for StoreSlow. Check
// validates Amount only if max is nonzero.
//
// To add a kind, also do the following:
//   - If it uses Amount, add a case to generator.fault in chaos.go.
//   - If it changes the behavior of a store or resolver call, implement it in internal/sim/simhost/store.go. If it
//     needs an action when the fault begins or ends, add the action to internal/sim/simhost/faults.go.
//   - If it is a network fault, implement its effect in internal/sim/simnet, and apply it in ApplyFaults in
//     internal/sim/simhost/faults.go, which gossiptest.Weather also uses. For internal/sim/search to support it too,
//     apply it in Set.Disturb in internal/sim/activefaults instead, and add it to the kinds that the search allows.
//   - If it acts between two sets of nodes, or ignores Nodes, add it to the lists in gossiptest/sim_fault_mistakes.go.
//   - If some Amount has no effect, add it to hasNeutralAmount in gossiptest/sim_effects.go.
//   - Add it to the tests that list every kind. They fail until you do.
var specs = [...]spec{
	Partition:     {name: "partition", target: onNetwork, nodes: true},
	OneWay:        {name: "oneway", target: onNetwork, nodes: true, to: true},
	Flap:          {name: "flap", target: onNetwork, nodes: true, every: true},
	Slow:          {name: "slow", target: onNetwork, nodes: true, min: 1, max: 1000},
	Loss:          {name: "loss", target: onNetwork, max: 0.9},
	Burst:         {name: "burst", target: onNetwork, max: 0.9},
	Bandwidth:     {name: "bandwidth", target: onNetwork, nodes: true, min: 1, max: 1 << 40},
	Crash:         {name: "crash", target: onHosts, nodes: true},
	Wipe:          {name: "wipe", target: onHosts, nodes: true},
	Restart:       {name: "restart", target: onHosts, nodes: true, instant: true},
	Silence:       {name: "silence", target: onHosts, nodes: true},
	Pause:         {name: "pause", target: onHosts, nodes: true},
	Overload:      {name: "overload", target: onHosts, nodes: true, max: 1},
	Clock:         {name: "clock", target: onHosts, nodes: true, min: -decade, max: decade},
	Drift:         {name: "drift", target: onHosts, nodes: true, min: -0.5, max: 1},
	Datagrams:     {name: "datagrams", target: onNetwork, max: 1},
	Duplicate:     {name: "duplicate", target: onNetwork, max: 1},
	Reorder:       {name: "reorder", target: onNetwork, max: 1},
	ResolverEmpty: {name: "resolver-empty", target: onHosts},
	ResolverStale: {name: "resolver-stale", target: onHosts},
	ResolverSlow:  {name: "resolver-slow", target: onHosts, max: day},
	ResolverError: {name: "resolver-error", target: onHosts},
	ResolverFlap:  {name: "resolver-flap", target: onHosts, every: true},
	StoreError:    {name: "store-error", target: onHosts},
	StoreSlow:     {name: "store-slow", target: onHosts, max: day},
	StoreTorn:     {name: "store-torn", target: onHosts},
	StoreLost:     {name: "store-lost", target: onHosts},
	HostRate:      {name: "host-rate", target: onNetwork, nodes: true, min: 1, max: 1 << 40},
	LinkRate:      {name: "link-rate", target: onNetwork, nodes: true, min: 1, max: 1 << 40},
	MTU:           {name: "mtu", target: onNetwork, nodes: true, min: 1, max: 1 << 30},
	Firewall:      {name: "firewall", target: onNetwork, nodes: true},
	PowerLoss:     {name: "power-loss", target: onHosts, nodes: true},
}

// Kinds returns all kinds in numeric order.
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

// OfNetwork reports whether k is a network or link fault, as opposed to a node, resolver or store fault.
func (k Kind) OfNetwork() bool { return k.valid() && specs[k].target == onNetwork }

// MarshalText returns the name of k. It fails if k is not a valid kind.
func (k Kind) MarshalText() ([]byte, error) {
	if !k.valid() {
		return nil, fmt.Errorf("fault: unknown kind %d", uint8(k))
	}
	return []byte(k.String()), nil
}

// UnmarshalText sets k to the kind with the given name. It returns an error if the name is unknown.
func (k *Kind) UnmarshalText(text []byte) error {
	i := slices.IndexFunc(specs[:], func(s spec) bool { return s.name == string(text) })
	if i <= 0 {
		return fmt.Errorf("fault: unknown kind %q", text)
	}
	*k = Kind(i)
	return nil
}
