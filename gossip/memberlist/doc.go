// Package memberlist moves a cluster from hashicorp/memberlist to Grapevine without downtime. It has the API of
// [github.com/hashicorp/memberlist], so most programs change only their import line:
//
//	import "github.com/grapevine-go/grapevine/gossip/memberlist"
//
// [Create] then starts a bridge, which runs the real library and a Grapevine node on the same port, with the same
// Transport, keyring and label. A migration has three stages, and moves in either direction by rolling restarts:
//
//  1. A legacy member runs only memberlist.
//  2. A bridge runs both. Bridges exchange broadcasts through Grapevine, and legacy members get them as before.
//  3. A native member runs only [grapevine.Start].
//
// Adjacent stages see each other's membership and metadata. Legacy and native members do not, so start the third stage
// only when [Memberlist.Legacy] is empty. The guide, docs/guide/from-memberlist.md, has the steps and the costs.
//
// # Membership
//
// Among legacy members and bridges, memberlist still decides who is a member, detects failures, exchanges state and
// carries direct messages. A bridge adds the native members to that list. It also rejoins the bridges that memberlist has
// lost in a partition.
//
// # Broadcasts
//
// While there is a legacy member, memberlist gossips the application's broadcasts, and Grapevine carries a copy.
// Otherwise the bridge empties the application's queue every GossipInterval, and Grapevine delivers each message to each
// member, usually once. A message that the application queues again because it has received it is not sent again.
//
// If that would cost more than gossip, the bridge logs the reason and leaves broadcasts to memberlist. This happens if
// the application changes the messages that it relays, or if its GetBroadcasts always has something to return.
//
// # Native members
//
// A program needs nothing from this package to join bridges. These names will not change:
//
//   - Config.Cluster is "memberlist:" followed by the label, or just "memberlist" if there is no label.
//   - Config.Name, Config.Meta and Config.Keys are memberlist's name, metadata and keys, with the primary key first.
//   - Each broadcast is one event on the topic "memberlist".
//   - Each direct message is a call of the method "memberlist", whose response is ignored.
package memberlist
