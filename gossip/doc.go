// Package gossip implements an eventually consistent, replicated key-value store that you embed in a Go server.
// Every node holds a full replica in memory, so reads are local. Any node can write any key, and the write reaches
// all other nodes within a few network hops. Conflicts are resolved by last writer wins. Entries can expire after a
// time to live (TTL), and deletions propagate as tombstones.
//
// The nodes form a cluster on their own, starting from a few seed addresses. There is no leader, and no node is a
// single point of failure. The store is meant for small data that every node needs, such as addresses, load figures
// and configuration.
//
// An entry, called an info in the API, consists of a key, a value and an optional TTL. A node is a [Gossip]. Most
// programs get one from [github.com/grapevine-go/grapevine.Start], whose result embeds it:
//
//	node, err := grapevine.Start(ctx, grapevine.Config{Cluster: "production", Seeds: seeds, Keys: [][]byte{key}})
//	if err != nil {
//		return err
//	}
//	defer node.Close()
//
// # Recommended API
//
// Declare a [Key] for each kind of value, and pass the node to its methods:
//
//	var load = gossip.NewKey("load", gossip.JSON[float64](), &gossip.KeyOptions{TTL: time.Minute})
//
//	err := load.For("web-1").Put(ctx, node, 0.7, nil) // writes the key "load:web-1"
//
//	for name, info := range load.ReadFamily(node) {
//		fmt.Println(name, info.Value)
//	}
//
//	changes, err := load.FollowFamily(ctx, node, nil)
//	...
//	for e := range changes {
//		fmt.Println(e.Suffix, e.Kind, e.Value)
//	}
//
// There is one recommended way to do each job, for typed values and for bytes:
//
//   - Write with [Key.Put] and [Key.Remove], or with [Gossip.Put] and [Gossip.Delete]. They return an error if the node
//     refuses the write. [WriteOptions] sets a TTL or a version, and says what to wait for.
//   - Show that a user or connection is present with [Key.Announce] or [Gossip.Announce].
//   - Read with [Key.Read] and [Key.ReadFamily], or with [Gossip.GetInfo] and [Gossip.Infos].
//   - Follow changes with [Key.Follow] and [Key.FollowFamily], or with [Gossip.Watch], which takes a key
//     prefix, or a regular expression that begins with "^".
//   - Probe readiness with [Gossip.CheckReady], and stop with [Gossip.Shutdown].
//
// # Advanced API
//
//   - [New], with [Gossip.Start] or [Gossip.Run], assembles a node from its parts. [Gossip.WaitReady]
//     waits until it has the cluster's entries, and package members lists the other nodes.
//   - [Gossip.AddInfos] and [Key.SetAll] write in bulk, and [Gossip.InfosAfter] reads page by page.
//   - A [View] caches the decoded values under a typed key. [View.Changes] and [Gossip.WatchBatches] report changes
//     in batches.
//   - [Gossip.WaitRestored] waits only for the entries in the node's Store. [Gossip.WaitFor] waits for
//     a value, and [Gossip.Sync] and [Gossip.WaitStored] wait for earlier writes.
//   - [Gossip.Revision] and [Gossip.WaitRevision] let a client read its own write on another node.
//   - [Config.Store] makes entries survive a restart of the whole cluster.
//   - [Gossip.Status], [Gossip.Stats] and [Observer] monitor a node. [Gossip.Explain] tells where an entry came from.
//
// # CockroachDB API
//
// The package also provides the API of CockroachDB's gossip package, which is fully supported.
// docs/from-others.md lists the differences.
//
//   - Starting: [New], [Gossip.Start], [Gossip.SetResolvers] and [Gossip.Connected].
//   - Entries: [Gossip.AddInfo], [Gossip.AddInfoProto], [Gossip.GetInfo], [Gossip.GetInfoProto] and
//     [Gossip.GetInfosAsJSON]. AddInfo and AddInfoProto do not wait for the node to accept the write.
//   - Callbacks: [Gossip.RegisterCallback] and [Callback], which report new values, but not deletions or expirations.
//   - Nodes: [Gossip.SetNodeDescriptor], [Gossip.GetNodeDescriptor], [Gossip.GetNodeID] and [Gossip.GetNodeIDAddress].
//   - The system config: [Gossip.GetSystemConfig] and [Gossip.RegisterSystemConfigCallback].
//   - Links: [Gossip.Incoming], [Gossip.Outgoing], [Gossip.MaxHops], [MaxPeers], and [Gossip.Gossip], which serves a
//     single request. The messages are in package gossippb.
//   - Keys: [MakeKey], [MakeNodeIDKey], [MakeStoreKey], [MakePrefixPattern], [KeyClusterID], [KeyStorePrefix],
//     [KeyNodeIDPrefix], [KeySentinel], [KeyFirstRangeDescriptor] and [KeySystemConfig].
//
// # Plugins and tests
//
// A node reaches the outside world through the interfaces in packages transport, resolver, clock and storage. Each
// comes with several implementations, and you can write your own. Package gossiptest runs nodes in tests, with
// simulated time and an in-memory network.
//
// # Delivery
//
// An entry reaches every node that is connected to the writer, directly or through other nodes, at some point before
// the entry expires. A node that joins the cluster receives all live entries. When a partition heals, each side
// receives the writes that it missed.
//
// There are two exceptions. If a key is overwritten while its previous value is still propagating, some nodes may never
// see the previous value. And a node misses the entries that exceed its [Limits], which it reports in
// [Status.Incomplete] and [Status.Withheld].
//
// # Conflicts and deletions
//
// All nodes resolve conflicting writes to a key in the same way: the write with the later timestamp wins, and ties go
// to the higher node ID. A write supersedes every value of its key that the writer could have read, even if the clocks
// are wrong: timestamps come from a hybrid logical clock, which follows wall time but stays ahead of the timestamps
// that the node has seen. A versioned write is different, because the application supplies its timestamp in
// [WriteOptions.Version].
//
// A deletion is a write that leaves a tombstone. The tombstone does not expire, and rejects older
// values and older versions of the key. Nodes evict tombstones beyond a budget, but keep those that an absent node needs
// (see [Limits.Tombstones]).
//
// # Ordering
//
// For each key, a node's reads, callbacks and watches move forward in timestamp order, although they may skip
// writes. There is no ordering between different keys. A node reads its own write as soon as [Gossip.Put] has
// returned, unless a newer write has won. [Gossip.Infos] yields a state that the reading node has had, which need not be
// one that the writer has had.
//
// An older value of a key can appear in these cases:
//
//   - The newer entry has expired, or its tombstone has been evicted, and another node still
//     has the older value.
//   - [WriteOptions.Repair] restores a deleted key, or corrects a timestamp.
//   - The latest announcement of the key has ended, and an earlier one still lasts; see [Gossip.Announce].
//   - The node refuses a write that it had queued, such as one with [WriteOptions.NoWait]. Local reads may already
//     have returned the value of that write.
//
// # Ownership
//
// Methods copy byte slices that they are given, so the caller may reuse them as soon as the method returns. The
// caller owns the byte slices that methods return. Package transport describes the ownership of frames.
//
// # Concurrency
//
// All methods of [Gossip] are safe for concurrent use. Reads, such as [Gossip.GetInfo] and [Gossip.Status], never wait
// for the network. They may be slightly stale, but include the node's own writes.
//
// Callbacks, the [Observer] and the log handler may call the node's methods, except for those that wait for callbacks,
// such as [Gossip.Sync] and [Gossip.Shutdown]. Those methods also deadlock if the caller holds a lock that a callback
// needs. They run outside the node's event loop, with no lock held, so one that is slow or panics does not delay the
// node or other callbacks. Panics are recovered, and counted in [Stats].
//
// A slow transport, resolver or store delays only the work that needs its result. The [Config.Clock], however, is
// called from the event loop and under locks, so it must not block, panic or call the node's methods. The same applies
// to the few methods of other plugins that only report or change a setting, such as MaxFrame and OnRefused of a
// transport.
//
// # Limits
//
// A write that exceeds one of the [Limits] returns an error that can be matched with [errors.Is]. If there is no caller
// to return an error to, the node logs the problem, counts it in [Stats] and reports it to the Observer. The node does
// not remove live entries to make room for others.
//
// A node checks the size of everything that a peer sends before it allocates memory, and closes the link to a peer that
// violates the protocol. A slow peer causes no backlog in memory, because it receives only the latest value of each
// key.
//
// # Restarts
//
// A node can be restarted immediately with the same ID, even without any stored state. Each run of a node is called an
// incarnation. With a [Config.Store], the cluster orders the incarnations correctly even if the clock was set back.
//
// Two nodes must not run with the same ID at the same time. If they do, the one that started later stops with
// [ErrDuplicateNodeID], and the error gives the other node's address. There are three exceptions:
//
//   - A node that was suspended, or cut off from all of its peers, yields to a replacement that has been running for
//     more than five times [Timers.Ping].
//   - With [Config.KeepNodeID], a node that has only just joined takes a new ID instead of stopping.
//   - Two nodes that have no resolvers and only dial-only peers may never learn of each other, so both keep running.
//
// # Source files
//
// The files named loop*.go, submit*.go, link_*.go, shared_*.go and wiring.go are private to the implementation, and
// docs/internals/architecture.md describes them.
package gossip
