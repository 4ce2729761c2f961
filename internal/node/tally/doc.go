// Package tally publishes what one run of a node adds to cluster-wide counts. Applications reach it through package
// counter, which gets a handle for each counter from hook.Tallies.
// gossip/counter/DESIGN.md gives the reasons for the design.
//
// Each run publishes its share of a count as a decimal number, under a key that no other run uses, so concurrent additions
// never conflict. Package counter sums those entries. This package deals only with the entries of its own run, and has two parts:
//
//   - [Shares] collects additions from any goroutine, and decides when to queue a write. It writes the first addition
//     immediately, and later ones at most once per [Config.Pause], which is 250 ms in the example below.
//   - A [Writer] applies each queued write on the event loop, where it adds the pending additions to the entry that the
//     replica has at that moment. The entry is the only record of the total, so the count starts again from zero if the
//     entry is deleted or expires.
//
// # Example
//
// Node 1 counts requests, and an operator resets the count on node 2.
//
//  1. At 0 ms, node 1 adds 5, and immediately writes "5".
//  2. At 100 ms, node 1 adds 3. [Shares.Count] returns 8, but the write of "8" waits until 250 ms. Its timestamp is only one
//     nanosecond after that of "5".
//  3. At 400 ms, node 2 deletes the entry, while the nodes are cut off from each other.
//  4. At 600 ms, node 1 adds 2, and writes "10", again one nanosecond later. With the current time as its timestamp, this
//     write would win against the deletion, and bring back the 8 that the operator has deleted. As it is, it loses.
//  5. At 700 ms, the tombstone reaches node 1, and says that it is 300 ms old. The Writer looks up how much the entry has
//     grown in the last 300 ms, and adds that again. At 850 ms, node 1 writes "2" as a new entry, which wins against the tombstone.
//
// TestExample runs this story.
//
// # Dependencies and concurrency
//
// The package reaches the rest of the node only through [Config] and [WriterConfig]. It reads the node's read index, sets
// timers, logs through [Config.Report], and queues writes through [Config.Submit]. It has no access to the core: the caller of
// [Writer.Apply] passes each write on. Its only change to the read index is the removal of a deleted entry in [Writer.NoteChange].
//
// Shares is safe for concurrent use, and its timers run on the clock's goroutines. Only the event loop may use a Writer, or
// call [Shares.Applied], [Shares.NoteAppliedDeletion] and [Shares.Final]. Locks are acquired in this order: that of the node's
// command queue, that of Shares, and that of one [Share].
//
// # Files
//
//   - config.go: what the package needs from the node.
//   - shares.go: adding to a count and reading it.
//   - schedule.go: when a share is written, including the limits, the retries and the final writes.
//   - writer.go: what a write contains.
//   - deletions.go: how a deletion, by this node or another, wins against concurrent additions.
//   - history.go: the record of when each entry grew.
//
// The public API is in package counter. Package gossip forms the keys' suffix, and connects this package to the event loop.
package tally
