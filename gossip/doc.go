// Package gossip spreads small facts through a network of nodes that assembles itself. What one
// node writes, all nodes can read a moment later. This takes little traffic, and no node depends on
// a particular other one.
//
// A fact is an info: a key, a few bytes, and a time to live. A node is a [Gossip]:
//
//	t, err := grpctransport.Listen("10.0.0.1:7946", nil)
//	if err != nil {
//		return err
//	}
//	g, err := gossip.New(gossip.Config{
//		ClusterID: "production",
//		NodeID:    1,
//		Transport: t,
//		Resolvers: []resolver.Resolver{resolver.Static(seeds...)}, // nodes that run already
//	})
//	if err != nil {
//		return errors.Join(err, t.Close())
//	}
//	stop := g.Start(ctx)
//	_, err = g.RegisterCallback(gossip.MakePrefixPattern("load"), func(key string, load []byte) {
//		fmt.Printf("%s is %s\n", key, load)
//	})
//	if err != nil {
//		return errors.Join(err, stop())
//	}
//	err = g.AddInfo(gossip.MakeKey("load", "1"), []byte("0.7"), time.Minute)
//	...
//	return stop()
//
// The parts of the package:
//
//   - Write: [Gossip.AddInfo], [Gossip.DeleteInfo]; many at once, [Gossip.AddInfos]; data that have
//     versions of their own, [Gossip.AddInfoAt]. To have infos survive a restart of all nodes:
//     Config.KeepInfos.
//   - Read: [Gossip.GetInfo], [Gossip.Infos], [Gossip.Explain].
//   - Follow changes: [Gossip.RegisterCallback], [Gossip.Watch].
//   - Wait: [Gossip.WaitJoined], [Gossip.WaitFor], [Gossip.Sync], [Gossip.WaitStored].
//   - Keys with typed values: [Key]. The configuration of the whole system: [SystemConfig].
//   - Members: package members, [Gossip.SetNodeDescriptor], [Gossip.NodeName], [Gossip.Leave].
//   - Observe a node: [Gossip.Status], [Gossip.Stats], [Observer].
//   - Serve callers that can only make requests: [Gossip.Gossip].
//
// Packages transport, resolver, clock and storage define the contracts to the outside world. Each
// has several implementations, and you can add your own. Package gossiptest runs tests without real
// waiting and without a network.
//
// # Delivery
//
// An info reaches every node that is in the network, or joins it, before the info expires, as long
// as some path of links leads to that node. A node that joins gets all live infos. If a key is
// written again before all nodes have the first value, some may see only the second. After a
// partition, each side gets what it has missed.
//
// All nodes agree on which of two values of a key wins: the one with the higher stamp or, if the stamps are
// equal, that of the higher node ID. Stamps come from a hybrid logical clock. It follows the time of day, and
// is never behind a stamp that the node has seen, unless that stamp is more than Timers.MaxSkew ahead. So a
// write replaces every value that its writer could read. A delete is a write, too. Once an info is deleted or
// has expired, no read returns it, and no older write brings it back while nodes remember it: see [Timers].
//
// # Order
//
// For each key, a node sees newer and newer values, never an older one. This holds for reads,
// callbacks and watches. There is no order between keys. A node reads its own writes at once.
//
// # Ownership
//
// Methods copy the bytes they are given before they return. Bytes that they return belong to the
// caller. Package transport says who owns frames.
//
// # Concurrency
//
// Any goroutine may call any method at any time. There are three kinds of methods:
//
//   - Reads, such as [Gossip.GetInfo] and [Gossip.Status], never block. Each sees one state of the
//     node, which may be a moment old, except that it includes the node's own writes.
//   - Commands, such as [Gossip.AddInfo] and [Gossip.RegisterCallback], check their arguments and
//     return. The node processes them later.
//   - Waits, such as [Gossip.Sync], [Gossip.WaitFor] and [Gossip.Leave], block and take a context.
//     Calling one under a lock that a callback needs is a deadlock.
//
// Callbacks, the [Observer], the handler of the Logger and plug-ins are never called under a lock,
// nor on the goroutine that runs the node's event loop. They may call methods of the node, be slow,
// block or panic. A panic is logged and counted. None of this delays the node or other callbacks.
//
// # Limits
//
// Nothing is dropped silently. If something exceeds a limit, the caller gets a typed error. If
// there is no caller, the node logs it, counts it in [Stats] and tells the Observer. The node
// checks the size of everything that a peer sends before it allocates memory for it, and ends the
// link to a peer that breaks a rule. Infos that a slow peer has not received take no extra memory:
// once the peer catches up, it gets the newest values.
//
// # Life
//
// A node may be restarted with the same ID at once, and without stored state. With a Config.Store,
// other nodes can tell its new infos from those of its earlier life even if the clock of the
// machine was set back in between. Two nodes must not run with the same ID at the same time: the
// later one stops with [ErrDuplicateNodeID], which names the address of the other.
package gossip
