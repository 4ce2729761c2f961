// Package sim simulates the gossip protocol in clusters of 10 to 10,000 nodes. It does not run real nodes. Instead,
// a discrete-event engine drives each node's protocol state machine (its core) in virtual time. The simulated nodes
// exchange the same frames as real nodes, byte for byte.
//
// A [Swarm] is deterministic: its behavior depends only on its [Options] and the calls made on it, not on the
// machine or its load. To verify this, [Swarm.Trace] returns a hash of every node's inputs and outputs. Simulating
// a hundred nodes for ten seconds takes milliseconds.
//
// # Usage
//
// Create a Swarm, start its nodes, act on them, and advance virtual time:
//
//	s := sim.New(sim.Options{Nodes: 100, Seed: 7})
//	s.StartAll(10 * time.Millisecond)
//	s.RunFor(10 * time.Second)
//	err := s.Add(42, "motto", []byte("pass it on"), 0)
//	s.RunFor(time.Second)
//	value, ok := s.Get(99, "motto")
//
// Methods that change the simulation take effect at the current virtual time. Their consequences unfold when
// [Swarm.RunFor] or [Swarm.RunUntil] advances the time. A cluster of a hundred nodes takes up to 20 one-way
// latencies to form, and each node's broadcast tree forms during its first few writes, so wait for both before
// measuring.
//
// A Swarm is not safe for concurrent use. Its methods panic if given a node that does not exist. Check [Swarm.Err]
// at the end of a simulation for all other errors.
//
// # Nodes
//
// Nodes are numbered from 0. Node i has NodeID i+1 and the address "n<i>" on the network "sim". When it starts, it
// publishes its descriptor under the key "node:<i+1>". Its resolver returns the first [Options.Seeds] nodes.
//
// Each start of a node is a new incarnation, with a higher incarnation number. An origin is one incarnation of a
// node in its role as a writer. Nodes replicate key-value entries, which the API calls infos.
//
// # The network
//
// A link delivers whole frames, in order, in each direction. A frame takes [Options.Latency] on average;
// [Options.Spread] and [Options.Jitter] control the variation. [Options.Distance] sets the latency per pair of
// nodes, and [Zones] per pair of zones. Opening a link takes [Options.DialLatency] at the dialing node. The other
// node learns of the link one latency later, along with the first frame. When a link is closed, the peer is
// notified after the frames in flight have arrived.
//
// # Faults
//
// [Swarm.Crash], [Swarm.Silence], [Swarm.Restart], [Swarm.Wipe] and [Swarm.Churn] stop and start nodes.
// [Swarm.Partition], [Swarm.OneWay], [Swarm.SetLoss], [Swarm.Slow], [Swarm.SetMTU] and [Swarm.SetFirewall] degrade
// links. [Swarm.SetHostRate], [Swarm.SetLinkRate] and [Swarm.SetBandwidth] limit their throughput, and
// [Swarm.SetClock] skews clocks. Nodes process inputs in zero time unless [Swarm.Busy] sets a cost. Use
// [Swarm.After] to schedule any of these calls.
//
// A silenced or partitioned node is a black hole: its peers are not notified, and dials to it time out. Once a link
// has dropped a frame for either reason, it delivers nothing more in that direction, even after the partition
// heals. If both directions were blocked, both stay dead.
//
// # Randomness
//
// The random choices for a frame depend only on the seed, the two nodes, which of their successive links carries
// the frame, and the frame's position on that link. Adding a fault elsewhere therefore does not change them. Each
// node's core has its own random source.
//
// # Inspection
//
//   - [Swarm.Get], [Swarm.Keys], [Swarm.Count] and [Swarm.Converged] show what nodes currently hold. [Swarm.Entry]
//     also shows tombstones.
//   - [Swarm.Update] and [Swarm.Updates] show how far writes have propagated, and [Swarm.Stats] returns traffic
//     totals.
//   - [Swarm.Links], [Swarm.Degree] and [Swarm.Ring] show the topology, and [Swarm.Origins] shows the broadcast
//     trees.
//   - [Options.OnLearn] is called for each entry that reaches a node, [Options.OnChange] for each change that a
//     node reports to its application, and [Options.OnEvent] for each frame, link change and node start.
//     [Swarm.Observe] reports every step of every node, for checking invariants.
//
// The command examples/simulate uses this package to measure the latency and traffic of a cluster.
package sim
