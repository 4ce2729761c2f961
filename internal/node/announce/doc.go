// Package announce keeps a node's announcements published, and hides those of the nodes that are gone. It implements
// gossip.Gossip.Announce, by rules J1 to J7 in docs/internals/protocol.md.
//
// An announcement says that something, such as a user's connection, is present on a node. It is published as an entry with a
// TTL of an hour. A key has one entry however many announcements it has, and last writer wins applies to that entry as to
// any other. The entry's timestamp also encodes when the announcement was made, so that nodes can agree on the latest one.
// Each node has two parts:
//
//   - A [Publisher] holds the node's own open announcements. It refreshes their entries, and writes an entry again, or
//     restores it, if the entry is deleted, hidden or replaced by an earlier announcement.
//   - A [Hider] stands between the protocol core and the node's readers. While the writer of an announced entry is unknown
//     or has failed, the core keeps the entry, but readers see it as expired. Once the writer has left or restarted, the
//     Hider frees the entry.
//
// # Example
//
// A user is connected to nodes 1 and 2, and a program on node 3 reads her key.
//
//  1. She connects to node 1, which announces the key. All nodes see node 1's value.
//  2. She connects to node 2, which announces the key too, and so replaces the entry. Node 1 keeps its announcement open, but
//     does not write, because the other announcement is later.
//  3. A partition cuts node 2 off. When node 2 counts as failed, the Hiders of nodes 1 and 3 hide its entry. The Publisher of
//     node 1 sees the entry expire, and restores its own announcement, with a timestamp one nanosecond after that of the
//     hidden entry. The step is so small because the write must lose against any new announcement that is still in flight.
//  4. The partition heals, and node 1's entry replaces node 2's. That entry stands for an earlier announcement, so node 2 restores
//     its own, and all nodes see node 2's value again.
//  5. She disconnects from node 2. A deletion would make her absent until node 1 had restored the key, so node 2 hands the
//     key over: it backdates its announcement to 1970. Node 1 replaces that entry, and node 3 sees no gap.
//  6. She disconnects from node 1, which hands the key over too. No node takes it within two seconds, so node 1 deletes it.
//
// TestExample runs this story.
//
// # Dependencies and concurrency
//
// The package reaches the rest of the node only through [Config]. It queries the core, the read index and the liveness of
// members, and sets timers. It changes the core only by calling [Config.Write], and what readers see only by calling
// [Config.Show] and through the results of [Hider.Note]. It does no I/O. It has nothing to log, so Config has no
// function for that; tally.Config.Report shows how to add one.
//
// Only the event loop may use a Publisher or a Hider, so they have no locks. Their timers post their work to the loop. Any
// goroutine may read a [Hidden], and call [Announcement.Key], [IsAnnounced], [IsRepublished] and [At].
//
// A step is one input to the core together with the processing of its outputs, and steps must not nest. The methods that may
// call Config.Write say that they must not be called during a step. The others only schedule their writes.
//
// # Files
//
//   - config.go: what the package needs from the node.
//   - stamps.go: how a timestamp marks and dates an announcement (J1).
//   - publisher.go: opening, writing and withdrawing announcements (J2).
//   - refresh.go: the periodic refresh (J2).
//   - restore.go: when to restore an entry (J3). Publisher.publish then performs the write, as it does all others.
//   - handover.go: withdrawing a key that another node may have announced too (J3).
//   - doubts.go: recovering from a replacement or a withdrawal that the node has not seen (J6 and J7).
//   - hider.go: the hidden entries, and what readers see of each change (J4).
//   - runs.go: whether the entries of a writer are to be shown, hidden or freed (J4 and J5).
//   - sweep.go: applying that decision to the entries, in batches.
//
// The public API, and the loop's calls of this package, are in package gossip. The retention of withdrawals is the concern of
// package core (rules G11 to G13 in docs/internals/protocol.md).
package announce
