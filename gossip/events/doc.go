// Package events broadcasts events to the nodes of a cluster. Each subscriber receives each event once, in its
// sender's order, or is told that it has missed some, for every sender that its node has heard from.
//
// Declare a [Topic], and publish and subscribe through the node's [Bus]:
//
//	var flush = events.NewTopic("flush", gossip.JSON[string](), nil)
//
//	err := flush.Publish(ctx, events.For(g), "user:7")
//
//	flushes, err := flush.Subscribe(ctx, events.For(g), nil)
//	for e := range flushes {
//		if key, err := e.Value(); err == nil {
//			cache.Delete(key)
//		} else {
//			cache.Clear() // err is a *Gap: some events were missed
//		}
//	}
//
// A sender that crashes before any peer has its events causes no gap. A cache must therefore also let its values expire,
// or it can stay stale forever. The package's example shows that, and how a sender makes up for such a crash when it restarts.
//
// # Events are retained for a limited time
//
// Events are ordinary entries, so every node holds and forwards them, whether or not it subscribes. Each sender keeps
// its latest [Options.Capacity] events of a topic for [Options.Retention], in a ring of keys that it reuses. Memory
// and the cost of joining therefore do not depend on how many events have been published.
//
// A subscriber reads from its node's replica and has no queue. If it is slow, cut off or stopped for so long that
// events are overwritten or expire, it receives a [Gap] in their place. It never delays a sender or another
// subscriber.
//
// A topic that is no longer used frees its memory on all nodes, and can be used again at any time. A node's events on
// one topic form a stream, which ends after 30 minutes without an event, or when [MaxTopics] displaces it. The stream
// costs every node one small entry for another hour. An event within 45 minutes of the end continues the stream, and a
// later one starts a new [Event.Run]. Subscribers see no gap in either case.
//
// A topic with a single event thus takes memory for 90 minutes, and counts toward [gossip.Limits]. Use a topic for
// something that lasts, such as a room or a tenant, and let jobs or requests share a fixed number of topics.
//
// # Order
//
// The events of one node on one topic arrive in the order in which it published them, even across its restarts.
// There is no order between senders or between topics. If an event arrives before its predecessor, the subscriber waits
// ten seconds for the missing one, or a minute while its node is lagging, but at most half of the retention. It does not
// wait for an event that has expired or been overwritten.
//
// # Unusual restarts
//
//   - If a sender crashed and restarted before the subscription began, there is no gap, except for [SenderLost] with
//     [SubscribeOptions.Replay] or an earlier position.
//   - If a sender restarts with its clock set back, subscribers receive the events of both runs.
//   - If a sender restarts while a node that is cut off holds its last events, a subscriber that has already received
//     an event of the new run gets a [Missed] gap for them.
//   - If a sender starts from a copied disk and takes a new ID, its first events arrive under the old ID, and the
//     others under the new one.
//
// If the cluster has lost the run that a position refers to, the subscriber orders the sender's other runs by its own
// clock. After the sender's clock was set back, a new run that has ended and that began within ten seconds of the
// position may therefore yield a gap.
//
// Until a copy has taken its new ID, it shares the keys of the original's events. It uses keys that seem free, as does
// any node that publishes before it has joined, and may therefore overwrite events from before its start sooner than
// Capacity implies. If the topic is so busy or its capacity so small that the copy and the original use the same key, a
// subscriber may receive a Missed gap for one of the two events. To rule that out, delete the saved ID from a copied
// disk.
//
// # What cannot be known
//
// If a sender crashes, no node knows whether its last events left the node, so subscribers receive a gap of unknown
// size. They receive nothing about a run of a sender that their node has not heard from: one that crashed before its
// first event reached a peer, or that stayed on the other side of a partition. [Options.Replicas] rules out the first
// case. A subscription that starts within six minutes of a crash may also get [SenderLost], because it cannot tell the
// crash from a partition, unless the sender had already restarted. No further gap is reported for a lost sender until
// it is heard from again.
//
// The guide, docs/guide/events.md, describes restarts, partitions and costs.
package events
