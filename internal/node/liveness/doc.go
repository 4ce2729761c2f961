// Package liveness tells which members of a cluster are alive, and delays the changes that would remove a member too early.
//
// Each member publishes a descriptor. A node that suspects a member of having failed writes a suspicion, which names the
// timestamp of the member's descriptor and a timeout. The member refutes the suspicion by writing a newer descriptor, and
// otherwise counts as failed after the timeout. The core writes suspicions and refutations. A [Tracker] only interprets
// these entries for the rest of the node.
//
// Deleting a descriptor is how a program removes a dead member, but a program that deletes every key must not remove live
// ones, and a member that has just crashed still looks alive. Rules F10 to F12 in docs/internals/protocol.md therefore apply:
//
//   - The node that deletes refuses the call if [Tracker.IsProtected] is true of the key.
//   - On a node that receives a tombstone, [Delays] hides it from readers while the member has time to write its
//     descriptor again.
//
// Delays also holds back the news that a member has left until the member's earlier writes have arrived.
//
// # Dependencies
//
// The package touches nothing of the node except what [Config] and [LoopConfig] list. It writes nothing.
//
// # Goroutines
//
// Any goroutine may query a Tracker. Only the event loop reports changes to the Tracker, and only the event loop may use
// Delays, whose timers also run there. All times of type int64 are in nanoseconds on the node's monotonic clock.
//
// # Files
//
//   - config.go: the dependencies.
//   - tracker.go: whether a member is alive, suspected, failed or banned, and which keys are protected.
//   - leavers.go: whether a member has recently begun to drain or has left.
//   - delays.go: the filter between the core and readers, which combines the next two files.
//   - delays_deletions.go: hiding a peer's deletion of a descriptor or of the sentinel.
//   - delays_departures.go: ordering a member's departure after its writes.
package liveness
