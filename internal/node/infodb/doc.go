// Package infodb persists the entries (infos) selected by gossip.Config.KeepInfos in a storage.Store.
//
// The format is an append-only log of numbered chunks, plus an index that gives the range of valid chunk numbers:
//
//	gossip.infos    {"version":1,"node":7,"cluster":"prod","first":3,"next":13}
//	gossip.infos.3  "grapevine infos 1 1797843574000000000\n", followed by entries encoded as a wire frame
//	gossip.infos.4  the next chunk, in the same format
//
// A chunk holds the entries that changed since the previous chunk. Its header has the wall time of the write in
// Unix nanoseconds, to which the ages of its entries refer. If a key appears in several chunks, the record that was
// persisted last wins.
//
// # Compaction
//
// Small chunks at the end of the log, called the tail, are merged from time to time. When the log has grown to
// twice the size of the data, the caller asks for a rewrite, which appends all entries as new chunks and deletes
// the old ones. Neither operation ever leaves a gap in the numbering, because Read treats a gap as
// damage.
//
// # The index
//
// The index is duplicated under "gossip.infos.copy" in case one copy is damaged. Its range includes a few chunks
// that are not written yet, so that most writes do not have to update it. If both copies are damaged, Open scans
// for the chunks. Once chunk numbers are large, "gossip.infos.place" holds a number close to the first chunk's,
// which tells the scan where to start.
//
// # Invariants
//
// A Put or Delete that has failed, or that a crash has interrupted, is pending: it may take effect at any time until a
// later write of its key succeeds, even in another run. A key therefore has several possible values, and a Get shows
// only one of them. These invariants hold for all possible values:
//
//  1. The range of each copy of the index holds every acknowledged entry. So an index is written after its chunks, and a
//     Write that changes the index succeeds only when both copies are stored. No index is ever deleted.
//  2. A chunk is deleted or merged only if no index needs it. A run cannot see the pending indexes of earlier runs, so it
//     first stores both copies, which cancels them. This is called the fence.
//  3. The chunks in a range have no gap. So chunks are deleted from the ends of the log inward, and a pending write of the
//     last chunk or its successor is canceled before the end of the log moves.
//  4. Of two records of a key, the later one is in the chunk with the higher sequence number. So a merge includes no chunk
//     that is older than its predecessor, the range never grows over a chunk that follows the log, and a rewrite deletes
//     all such chunks.
//  5. A failed read says nothing about a key. The DB reads the key again, relies on the other copy of the index, or gives up.
//
// By 1 and 2, nothing acknowledged is lost. By 3, a gap is real damage. By 4 and 5, nothing deleted returns.
// TestStoreFaults checks these results under every placement of a few faults, and its comment lists the exceptions.
// If both copies of the index are damaged, the scan cannot tell the log from old chunks whose deletion was interrupted. If
// both are missing, the log is found only if it begins at chunk 1, and nothing shows whose it is.
//
// # Other processes
//
// The old and the new process of a node can use one store for a while. No reading is a lock, because both can check before either
// writes. The following rules limit what such a race can cost to the two writes that take part in it:
//
//   - [DB.Check] reads the index, and the chunk that the next Write would store. Until its first append, a run also checks that the
//     last chunk is still the one that it has read. The first merge of a run advances the index, because it deletes the chunk at
//     which the other process would find this one.
//   - One unknown chunk may be a late write of an earlier run, so Check returns [ErrChanged], and the caller reads the log again.
//     Anything more is another process, and forbids all writes. Package persist decides when that process has gone.
//   - [DB.Read] reads the tail backward, so a concurrent merge hides no entry. After a concurrent rewrite, [DB.Load] begins again.
//   - A start deletes no chunks that continue the log above the range, because their index may be on its way. If there are one or
//     two, they become part of the log. Otherwise the first Write deletes them, provided that no further chunk has appeared.
//   - A rewrite begins with an empty chunk, which absorbs an append that the other process has under way.
//   - A Write that has lasted for ten seconds looks for another process before its next change, and so does a rewrite between the
//     two copies of its index. If it has overwritten the primary index of such a process, it restores that index from the copy.
//   - A start that distrusts the index of a rewrite reads the old log too, but merges nothing into it, because the rewrite may be
//     complete after all, and its process may be about to delete that log.
//   - After [DB.Reload], [DB.Claim] stops the other process, and leaves its chunks as they are.
//
// A single call that stalls can still replace or delete a chunk when it arrives, and so can a first Write that races with the index of
// a rewrite. Each process has the older entries in memory, and stores them again when Scrub or Check finds that.
//
// # Stores that break their contract
//
// Check compares the index with the one that this run has stored, and reads back the result of a compaction. The index of another
// node, or one that is ahead of this run's, forbids all writes. Any other difference is a loss, and calls for a rewrite. If the store
// has no space for that, [DB.Patch] appends the missing entries.
//
// Before the fence, an index with this node's ID and cluster, under its name or the name found at the start, counts only in the
// copy, because the primary index may be a late write of an earlier run. If Open could not use the primary index, neither counts.
//
// Most appends and all merges leave the index as it was. If the store drops such an append, or undoes a merge that Check has
// already read back, only the next merge or [DB.Scrub] notices. Finding that sooner would take another Get for each Write.
//
// A rollback leaves a gap between the store's log and the rewrite that repairs it. After a crash during that rewrite, the next
// start does not find the chunks on the other side of the gap, and so does not delete them.
//
// # Full stores
//
// A full store may refuse the fence. Chunks below the range are then still deleted if both copies show the same range. That
// breaks invariant 2 only for a pending index with an older range, which Open recognizes by its missing first chunk.
// Chunks above the range stay, because they may be a complete rewrite whose index is pending. To avoid them, a Write that cannot
// store a chunk deletes those that it has stored above the range. The next append deletes the others.
package infodb
