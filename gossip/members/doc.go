// Package members tracks which nodes belong to a cluster and whether they are alive. It provides the member list as
// a snapshot and as a stream of events. A node from grapevine.Start already has a member list; use this package
// directly for failed members, or with a node from gossip.New.
//
// A [View] derives the list from the entries (called infos in the API) in one node's replica:
//
//	view, err := members.New(g, nil)
//	…
//	stop, err := view.Start(ctx)
//	…
//	defer stop()
//	for e := range view.Watch(ctx) {
//		log.Print(e) // "node 3 failed"
//	}
//
// [Owners] assigns each key to an owner and its fallbacks among the members, for example to shard a cache.
//
// # Failure detection
//
// A node is a member for as long as its descriptor is live. The descriptor is the entry that the node publishes
// under [gossip.MakeNodeIDKey] of its ID.
//
// Failure detection uses suspicion and refutation, as SWIM does. Nodes exchange heartbeats only with the peers they
// are linked to, so those peers are the first to notice a failure. When a link closes and the node at the other end
// has not said that it is leaving, its peer dials it once. If there is no response within one ping interval
// ([gossip.Timers.Ping]), or longer on a slow link, the peer publishes a suspicion: an entry under
// "suspect:<id>:<stamp>", where stamp is the timestamp of the suspect's descriptor. A node that is looking for new
// links also publishes a suspicion if it cannot dial a member that has never been suspected.
//
// A live node refutes a suspicion by publishing its descriptor again. Nodes that have the new descriptor ignore
// suspicions of the old one.
//
// Every node takes part in failure detection, whether or not it has a View. One failure costs two or three writes,
// or a few more when many nodes fail together. Without failures, the detection normally costs nothing beyond the
// heartbeats.
//
// # States
//
//   - [StateAlive]: the node has a descriptor, and that descriptor is not suspected.
//   - [StateSuspect]: the descriptor is suspected, and this node received the suspicion less than five ping
//     intervals ago. For a suspicion received while this node was joining, the intervals count from when the
//     suspicion was written.
//   - [StateFailed]: the five ping intervals passed without a refutation, or the descriptor expired. A running node
//     refreshes its descriptor before it expires.
//   - [StateLeft]: the node deleted its own descriptor, normally with [gossip.Gossip.Leave].
//
// A node that stops without calling Leave is reported as failed. It becomes alive again as soon as a newer
// descriptor arrives, for example after it restarts or a partition heals. A member that has left, or whose
// descriptor has expired, stays on the list for [Options.Forget]; nodes that join later never learn of it.
// [View.Forget] removes a failed member from the lists of all nodes immediately.
//
// # Guarantees
//
// The state of a member that has a descriptor depends only on the entries that the local node holds and on when it
// received them. Nodes with the same entries therefore agree on that state, except that a suspicion may time out at
// a different moment on each node. They may differ on members without a descriptor: a node lists those only if it
// saw the descriptor end, or if it remembers the member from before its own restart.
//
// A node that is reachable, and is not paused or too overloaded to refute a suspicion in time, is not reported as
// failed, except briefly after a restart, until its new descriptor has propagated. A node on the other side of a
// partition is reported as failed until the partition heals and the node refutes the suspicion, which takes one
// round trip through the cluster.
//
// When a member is reported as left, the local node holds every earlier write of that member that fits its limits,
// including its events, its counts and the deletions of its ephemeral keys. The node waits at most five ping intervals
// for writes that are missing, and then reports the departure without them. Watches and subscriptions are read
// independently of each other, so a program may still handle the [Left] event before it handles those writes.
//
// A suspicion is an ordinary entry. Any node that is allowed to write entries can suspect any member and force it
// to refute the suspicion.
package members
