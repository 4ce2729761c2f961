// Package liveness tells which members of a cluster are alive, and delays the changes that would remove a member too early.
//
// Each member publishes a descriptor. A node that suspects a member of having failed writes a suspicion, which names the
// timestamp of the member's descriptor and a timeout. The member refutes the suspicion by writing a newer descriptor, and
// otherwise counts as failed after the timeout. The core writes suspicions and refutations. A [Tracker] only interprets
// these entries for the rest of the node.
//
// Deleting a descriptor is how a program removes a dead member, but a program that deletes every key must not remove live
// ones, and a member that has just crashed still looks alive. Such a deletion is therefore postponed until it is known
// whether the member is alive (rules F10 to F12 in gossip/DESIGN.md):
//
//   - On the node that deletes, [Tracker.IsProtected] diverts the deletion to [Removals], which writes the tombstone when
//     the member fails or this node stops.
//   - On a node that receives a tombstone, [Delays] hides it from readers while the
//     member has time to write its descriptor again.
//
// Delays also holds back the news that a member has left until the member's earlier writes have arrived.
//
// # Example
//
// Nodes 1, 2 and 3 have a ping interval of one second. Node 3 has just crashed, and a program on node 1 deletes the
// descriptors of nodes 2 and 3.
//
//  1. Both members look alive, so both keys are protected. The loop passes the deletions to [Removals.Add], and nothing
//     is written.
//  2. Two seconds later, a frame from node 2 arrives. [Removals.HeardFrom] discards the deletion of its descriptor.
//  3. A second after that, a suspicion of node 3 arrives, with a timeout of 5 s. After [Tracker.SuspicionChanged], node 3
//     is not alive according to [Tracker.IsAlive], but [Tracker.LiveIncarnation] does not count it as failed yet.
//  4. The timeout passes without a refutation, so node 3 has failed. Removals deletes its descriptor.
//
// # Dependencies
//
// The package touches nothing of the node except what [Config] and [LoopConfig] list. Its only write to the cluster is the
// deletion of a descriptor, through LoopConfig.Write.
//
// # Goroutines
//
// Any goroutine may query a Tracker. Only the event loop reports changes to the Tracker, and only the event loop may use
// Removals and Delays, whose timers also run there. All times of type int64 are in nanoseconds on the node's monotonic clock.
//
// # Files
//
//   - config.go: the dependencies.
//   - tracker.go: whether a member is alive, suspected, failed or banned, and which keys are protected.
//   - leavers.go: whether a member has recently begun to drain or has left.
//   - removals.go: the postponed deletions of this node.
//   - delays.go: the filter between the core and readers, which combines the next two files.
//   - delays_deletions.go: hiding a peer's deletion of a descriptor or of the sentinel.
//   - delays_departures.go: ordering a member's departure after its writes.
package liveness
