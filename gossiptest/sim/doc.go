// Package sim simulates how the gossip protocol behaves in a network of 10 to 10,000 nodes. No real
// nodes run: a discrete-event engine drives the protocol core of every node in virtual time, and
// exchanges the same frames, byte for byte, as real nodes.
//
// A [Swarm] is deterministic. Its behaviour depends only on its [Options] and the calls made on it,
// not on the machine or its load. [Swarm.Trace] returns a hash of all inputs and outputs of all
// cores, to verify this. Ten simulated seconds of a hundred nodes take milliseconds.
//
// # Nodes
//
// The nodes of a Swarm are numbered from 0. Node i has the NodeID i+1 and the address "n<i>" of the
// network "sim". Once it has started, it publishes a descriptor under the key "node:<i+1>". Its
// resolver returns the first [Options.Seeds] nodes.
//
// # The network
//
// A link delivers frames whole and in order, in each direction. Each frame takes about one
// [Options.Latency]; [Options.Spread] and [Options.Jitter] set the variation. [Options.Distance]
// sets a latency for each pair of nodes, [Zones] for each pair of zones. Opening a link takes
// [Options.DialLatency] at the dialling node. The other node learns of the link one latency later,
// together with the first frame. The end of a link travels like a frame, after those in flight.
//
// # Faults
//
// [Swarm.Crash], [Swarm.Silence], [Swarm.Restart], [Swarm.Wipe] and [Swarm.Churn] stop and start nodes.
// [Swarm.Partition], [Swarm.OneWay], [Swarm.SetLoss], [Swarm.Slow] and [Swarm.SetBandwidth] disturb links,
// and [Swarm.SetClock] clocks. The steps of a node take no time, unless [Swarm.Busy] says how much.
// [Swarm.After] schedules any of these.
//
// A node that is silent or behind a cut gives no sign: its peers have to notice, and dials to it time out. A
// link that has lost a frame to silence or to a cut carries nothing more in that direction, even after the
// cut is healed. If the other direction was cut as well, it is dead, too.
//
// # Randomness
//
// The random draws for a frame depend only on the seed, the two nodes, the number of the link
// between them, and the frame's number on that link. So an additional fault elsewhere does not
// change them. Each core has a random source of its own.
//
// # Usage
//
// Create a Swarm, start its nodes, act on them, and let time pass:
//
//	s := sim.New(sim.Options{Nodes: 100, Seed: 7})
//	s.StartAll(10 * time.Millisecond)
//	s.RunFor(10 * time.Second)
//	err := s.Add(42, "motto", []byte("pass it on"), 0)
//	s.RunFor(time.Second)
//	value, ok := s.Get(99, "motto")
//
// Methods that change something take effect at the current instant. Their consequences follow when
// time passes: [Swarm.RunFor], [Swarm.RunUntil]. A network of a hundred nodes takes up to 20 latencies
// to form, and its trees form with the first updates of each node. Start measuring after that.
//
// A Swarm must be used from one goroutine at a time.
//
// A Swarm panics if a call names a node that does not exist. Check [Swarm.Err] at the end for all other
// errors.
//
// # Inspection
//
//   - What nodes hold now: [Swarm.Get], [Swarm.Keys], [Swarm.Count], [Swarm.Converged]. [Swarm.Entry] also
//     shows deletions.
//   - How far a write has spread: [Swarm.Update], [Swarm.Updates]. Totals: [Swarm.Stats].
//   - How nodes are linked: [Swarm.Links], [Swarm.Degree], [Swarm.Ring]. From which peers they receive infos:
//     [Swarm.Origins].
//   - What happens over time: [Options.OnLearn] for each info that reaches a node, [Options.OnChange] for
//     each change that a node reports to its application, [Options.OnEvent] for each frame, link and start,
//     and [Swarm.Observe] for each step of a node, to check it against the protocol's guarantees.
//
// An origin is one run of a node in its role as a writer. It is identified by the node and its
// incarnation, which grows with each start.
//
// Package measure measures simulated networks, package check verifies the guarantees of the
// protocol, and package search looks for faults that break them.
package sim
