// Package core implements the gossip protocol as a deterministic state machine: one input goes in, and a list
// of effects comes out.
//
// The protocol replicates a key-value store with eventual consistency. Conflicts are resolved by last writer
// wins, on hybrid logical clock timestamps. Writes spread along Plumtree broadcast trees, anti-entropy on version
// vectors repairs what the trees miss, and failures are detected by SWIM-style suspicion. docs/internals/protocol.md
// explains the design, and docs/glossary.md defines its terms.
//
// The package has no goroutines, locks, channels, logging or clock. A driver reports what happened and what time
// it is, and performs the effects. The same inputs and seed always produce the same outputs. Package gossip
// drives a [Core] with real connections, and package gossiptest/sim with simulated ones:
//
//	c := core.New(cfg)
//	for in := range inputs {
//		out := c.Step(now, in)
//		// 1. Persist out.Persist, then report InPersisted. The core sends nothing until then.
//		// 2. Send each frame in out.Sends, and report InSent.
//		// 3. Start each dial in out.Dials, and report InDialed or InDialFailed.
//		// 4. Close each link in out.Closes, and report InDown.
//		// 5. Deliver out.Changes, out.Events and out.Replies.
//		// 6. Report InDeadline at out.Next.
//	}
//
// Times are int64 nanoseconds on the monotonic clock, unless they are described as wall times. A deadline
// that is not set is due.Never.
//
// # Terms
//
// Identifiers use the short names in parentheses.
//
//   - An entry (info) is a key, a value and a TTL. A record is an entry as the store holds it. A deleted entry
//     leaves a tombstone, and an expired one a record without the value. Both keep older writes from returning,
//     except for a write that restores the key on purpose (rule G5).
//   - An origin is one incarnation of a node. It gives its writes consecutive sequence numbers.
//   - A node's high-water mark (mark, Covered) for an origin is the sequence number up to which it has every
//     write, or a newer write of the same key. A record above the mark is out of order (uncovered).
//   - A frame completes (claims) a range of writes once the receiver has all of them, which advances the
//     receiver's mark. A stand-in (superseded-write marker) represents a write in the range that another origin
//     has overwritten.
//   - In an origin's broadcast tree, the parent pushes writes to this node. Other peers send adverts, and
//     may serve as backup parents (alternates).
//   - A unary exchange is one request and one response from a caller that has no link.
//   - A base is an initial state that many simulated nodes share.
//
// # Layout
//
// Start with api.go, which defines the inputs and outputs, and [Core.Step] in core.go. The other files are
// grouped by prefix:
//
//	node_    this node: life cycle, clock, restore from disk, own entries, sentinel, shutdown and handover
//	link_    connections: life cycle, handshake, heartbeats, timers
//	frame_   handling received frames, and queuing and building outgoing ones
//	tree     broadcast trees: push, advertise, graft, prune, and gateways between zones
//	sync_    anti-entropy, and catching up and becoming ready after a start
//	data_    local and remote writes, acknowledgments, the byte limit, forwarding when full, garbage collection
//	member   descriptors, failure detection, duplicate node IDs
//	unary    request and response for callers without a link
//	sim_     the shared initial state of simulations
//
// Each component is a type with its own state, and owns one field of link for its per-peer state. Methods of
// Core connect the components. Package store holds the records and high-water marks, and package overlay decides
// which peers to connect to.
//
// # The path of a write
//
// An application's write arrives as InCommand. Core.write assigns a timestamp and the next sequence number, and
// stores the record. trees.published queues a push on the links of the origin's tree, and an advert on the
// other links that are not muted. At the end of the step, writer.sendDue builds one frame for each link that is
// ready to send.
//
// # The path of a frame
//
// A frame arrives as InFrame, and Core.readFrame processes its sections. Core.readDeltas applies the entries and
// then the ranges. If a high-water mark advances, the sender becomes the origin's parent and the writes are
// queued for the other peers. Core.readTreeControl handles adverts, prunes and grafts. An advert of
// a missing write starts a timer, after which the node grafts the advertiser. High-water marks and pings go to
// antiEntropy.
//
// # The path of a failure
//
// InDown, or a link's timeout (normally three ping intervals without a frame), leads to Core.detach. For each origin
// that arrived over the link, trees.parentLost grafts a backup parent. An origin without a backup usually has no
// parent until a peer advertises it. The overlay dials another peer, and the failure detector dials the lost one.
//
// # Invariants
//
//   - Of two records for one key, every node that can store both keeps the same one; see store.Wins. Three records
//     can beat each other in a cycle if one has a horizon, and replicas then converge only through the repairs of
//     rules G6 to G8; see docs/internals/convergence.md.
//   - A live entry disappears only through its TTL, a newer write, a tombstone, or [OpExpire], with which the driver
//     expires an announced entry early (rules G1 and G13).
//   - Barring a hash collision, two nodes with equal digests have the same high-water marks for the origins that
//     the digest includes. Equal digests do not prove that the nodes hold the same entries. The entries can differ,
//     for example if one node has evicted a tombstone that the other never received. The digest reveals such a
//     difference only for an entry with no TTL or a TTL of more than a day (rules V6 and G8).
//   - The core sends nothing under an incarnation until the driver has reported that the incarnation is durable.
//   - No input from a peer makes the core panic, block or use unbounded memory.
//
// docs/internals/verification.md says how the invariants are tested.
package core
