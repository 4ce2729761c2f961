// Package events broadcasts events to the nodes of a cluster. An event is a message that a node, its sender, publishes
// on a named topic. A subscriber receives each event at most once, in its sender's order, and receives a [Gap] in place
// of the events that it is known to have missed.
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
// Some losses cause no gap; see "What cannot be known" below. A cache must therefore also let its values expire, or it
// can stay stale forever. The package's example does so, and also shows how a restarted sender makes up for the events
// that its crash has lost.
//
// # Retention
//
// Events are ordinary entries, so every node holds and forwards them, whether or not it subscribes. For each sender and
// topic, the cluster retains the latest [Options.Capacity] events, for at most [Options.Retention]. Memory and the cost
// of joining therefore do not grow with the number of events that have been published.
//
// A subscriber reads from its node's replica and has no queue, so it never delays a sender or another subscriber. If
// it is slow, cut off or stopped for so long that events are overwritten or expire, it receives a gap in their place.
//
// # Topics
//
// A topic needs no setup or cleanup, and can be used again at any time. However, each sender of a topic leaves one small
// entry on every node for 90 minutes after its last event, and that entry counts toward [gossip.Limits]. Use a topic
// for something that lasts, such as a room or a tenant, and let jobs or requests share a fixed number of topics.
//
// # Order
//
// The events of one node on one topic arrive in the order in which the node published them, even across its restarts.
// There is no order between senders or between topics. If an event is missing but may still be in transit, the later
// events of its sender wait for up to ten seconds, or up to a minute while the subscriber's node is joining or lagging.
//
// # What cannot be known
//
// When a sender crashes, no other node knows whether all of its events were sent, so subscribers receive a [SenderLost]
// gap of unknown size. They receive no further gap for that sender until their node hears from it again.
//
// A subscriber gets a gap only if its node knows that the sender was publishing. Events are lost without a gap if
// the sender crashes before its first event has reached a peer, which [Options.Replicas] prevents, or if the sender
// stays on the other side of a partition from before its first event. Unless a subscription resumes or replays
// earlier events, it may also omit the gap for a sender that was already unreachable half a minute before the
// subscription began.
//
// docs/events.md describes costs, partitions, and restarts from a copied disk or with a wrong clock.
package events
