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
// only when [Memberlist.Legacy] is empty. docs/from-memberlist.md has the steps and the costs.
//
// # Membership
//
// Among legacy members and bridges, memberlist still decides who is a member, detects failures, exchanges state and
// carries direct messages. A bridge adds the native members to that list, without calling Config.Merge or Config.Conflict.
//
// The Grapevine node links only to members on that list, to processes that have been members, to native members that
// are joining, and to the members through which the application joins. The bridge checks those that are not on the list
// against Config.Alive and Config.CIDRsAllowed before any entry is exchanged. If another member admits a process that
// these checks refuse, the bridge sends its broadcasts only by memberlist's gossip, unless native members need them.
//
// If an error stops the Grapevine node, for example a ban, the member carries on with memberlist, and tries a new node at
// least every two minutes.
//
// # Healing
//
// A bridge rejoins the bridges that memberlist has lost in a partition of up to an hour. To find them, the cluster
// dials a failed member's address about 50 times, and joins only if the same process responds. If a different
// process has taken over the address of a recently failed member, healing waits until twice GossipToTheDeadTime
// after the failure. memberlist would otherwise gossip the news of the healing to that unknown process.
//
// # Broadcasts
//
// While there is a legacy member or a bridge that is suspected or at capacity, and for GossipToTheDeadTime after a bridge
// has failed, memberlist gossips the application's broadcasts, and Grapevine carries a copy of those that are not
// rebroadcast. Otherwise the bridge empties the application's queue every GossipInterval, and Grapevine delivers each
// message to each member, usually once. A message that the application queues again because it has received it is not
// sent again.
//
// While [Memberlist.Legacy] is not empty, a broadcast may go by gossip alone, and is then as reliable as on memberlist. That happens
// until a new bridge has its first link, and if the bridge cannot tell whether the message is a changed copy.
//
// Each bridge confirms the broadcasts that it receives to one other bridge, in a packet. If a confirmation is late,
// that other bridge sends the broadcast in a packet, called a repair, so broadcasts keep arriving while streams
// fail.
//
// [Options.BroadcastID] tells the bridge which messages are rebroadcast copies. Without that option, the bridge
// recognizes a copy by its bytes. If the application changes the messages that it rebroadcasts, the bridges notice
// after a few messages, log a message, and leave broadcasts to memberlist. In a cluster of fewer than ten bridges,
// they notice only the changed copies that are queued during NotifyMsg, and only once no legacy member remains. A
// bridge also leaves broadcasts to memberlist if GetBroadcasts always has something to return.
//
// As in memberlist, NotifyMsg is called for one broadcast or best-effort message at a time, and concurrently for reliable
// messages. A direct message from a native member counts as reliable once its handler has taken 50 ms.
//
// # Order
//
// memberlist stops sending a broadcast once the application has invalidated it, so an old value does not follow its
// replacement. A bridge cannot see invalidations, so it delivers the broadcasts of each sender in the order in which they
// left the application's queue. To keep that order after its links have been down, it may drop broadcasts that memberlist
// would lose too.
//
// An old value can still follow its replacement if a sender has used both Grapevine and memberlist's gossip. The bridge
// normally delivers the replacement again, but not if the old value came in a repair that took more than a few gossip
// intervals. DESIGN.md in this package's directory describes the mechanism.
//
// Rebroadcast copies are not ordered, just as in memberlist. A copy that another member gossips can precede an
// earlier message that is waiting for a link, so an application that rebroadcasts needs versions.
//
// # Logs
//
// When a bridge checks whether a legacy member is upgraded, that member logs a harmless error, which contains one of these:
//
//	invalid msgType
//	unacceptable label ""
//	remote state is not encrypted
//
// That happens a few times at first, and then every ten minutes, but more often after a rollback without Leave. A native
// member likewise logs "link refused" when a bridge joins through it.
//
// # Details
//
//   - More than 16 new broadcasts from one member at a time are a burst, which can overflow an application's inbox. To make
//     up for such losses, the broadcasts normally also stay in the sender's queue, and memberlist gossips them as often as it
//     would without the bridge. A receiver paces the first messages of a burst, for up to 800 ms.
//   - If its timeout allows, Leave waits until five gossip intervals after the last broadcast, but for at most a second, so
//     that the broadcast arrives first.
//   - If a bridge stops without Leave, and restarts as the only legacy member, it misses broadcasts until the others suspect
//     its old process. That takes a second or two if its connections were closed.
//   - A best-effort message waits for the broadcasts that have arrived before it.
//   - Without BroadcastID, a message counts as a rebroadcast copy, and is not sent, if the application queues it during the
//     NotifyMsg of the same bytes. If the application has repeatedly queued such copies within 20 ms of NotifyMsg, the same
//     bytes count as a copy for a second, once for each delivery.
//   - A broadcast that exceeds UDPBufferSize is not sent, as in memberlist, but is logged once no legacy member remains. One
//     that fits a larger UDPBufferSize but exceeds 64 KiB goes by gossip, and so does a burst of more than 8 MiB. A member
//     whose NotifyMsg falls more than 8 MiB behind can lose broadcasts, and logs that.
//   - A fork's choice of gossip targets does not apply to Grapevine; set the node's Zone instead.
//   - Links use TLS with the keyring's keys, and follow its changes within a second. They are in plaintext only if
//     one end has no key, and the other end either has no key or has turned off both GossipVerifyIncoming and
//     GossipVerifyOutgoing. Beyond loopback, the end with the key also needs AllowPlaintext, and so does an application that
//     uses the node of a member that accepts plaintext; see [Memberlist.Grapevine].
//   - Bridges with different labels treat each other as legacy members, even with SkipInboundLabelCheck.
//   - Config is copied, so changes after Create have no effect, except to Ping and to the contents of the keyring.
//   - Metadata that is assigned to LocalNode().Meta reaches native members within a second or so.
//
// # Custom transports
//
// The Transport also carries packets that begin with "!" or "#". Links are long-lived streams. Their dials get a
// timeout of two minutes or more, because some transports apply it to the life of the stream. If streams keep
// ending at an age below 100 seconds without an outage, the bridge logs that, and runs only memberlist for 10 to 90
// minutes. It keeps dialing if there are native members, or if the application has called [Memberlist.Grapevine] or
// set [Options.Configure], because native members and the application's own use of the node need the links.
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
