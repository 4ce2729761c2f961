// Package msgtransport connects gossip nodes through a message broker, such as NATS, MQTT, Redis Pub/Sub or PostgreSQL's
// NOTIFY. It works with anything that can deliver a message to a name, and imports no broker's client.
//
// You supply an adapter that connects, publishes and closes; see [Broker] and [Conn]. The directories examples/nats and
// examples/plugins have adapters to copy. Each node receives in an inbox of its own, whose name is its address:
//
//	t, err := msgtransport.Listen(ctx, transport.MakeAddr("mqtt", "node-1"), broker, nil)
//	if err != nil {
//		return err
//	}
//	node, err := grapevine.Start(ctx, grapevine.Config{Transport: t, Seeds: []string{"mqtt:*"}, ...})
//
// The package does everything else. It splits frames into messages, restores their order, retransmits those that are lost,
// and slows down for a slow broker. It replaces a connection that has been silent for six seconds. The result is a
// [streamtransport.Transport], with the same options and limits. DESIGN.md specifies the messages.
//
// # Seeds
//
// A seed is the address of another node, or has the name "*", which means any other node on the broker that has this seed too. No node
// then needs a lasting name. A node that finds no other does not conclude that its cluster is new, so the first node
// waits until it is bootstrapped. docs/brokers.md has the steps of a deployment.
//
// For that seed, all nodes publish to the inbox "_any_", which Listen rejects as the name of a node. Normally one of them subscribes to it,
// through a second call of Broker.Connect. A dial of "*" returns a link to the node that it has found, or to the transport itself if
// there is no other.
//
// # Encryption
//
// By default, the broker and its other clients can read and forge all traffic. Set the option TLS to encrypt and authenticate
// links from end to end, with shared keys from [transport.Keyring] or certificates from [transport.LoadTLS]. A certificate must
// have the name of its node's inbox as a DNS name, unless the configuration or the dialed address has a server name.
// gossip.Admission then works as usual. Leave the fields Keys and TLS of grapevine.Config unset, because grapevine.Start rejects
// them together with a transport that you supply.
//
// The broker still sees the names of the inboxes, and the size and time of each message. It can also delay or close links.
//
// # Failures
//
// A node cannot start while its broker is down, but keeps running through any later outage. It logs "no connection to the
// broker" with the adapter's error, and has that error in AddressError of its status. A dial of a name that no node has fails
// after four seconds, or longer if the broker is slow. The node also logs messages from other programs, which it
// ignores, and a second process with the same inbox.
//
// A node receives these reports through [streamtransport.Transport.OnRefused], where they have the transport's own address.
// A panic or [runtime.Goexit] in the adapter counts as an error of the connection.
package msgtransport
