// Package streamtransport connects gossip nodes over byte streams: TCP, TLS, Unix sockets, or anything else that
// provides a [net.Listener] and a dial function. It is the lightest transport. It needs no networking library,
// and an idle link costs it no goroutines and 2 KiB of memory on each side.
//
//	keys, err := transport.NewKeyring([]byte(os.Getenv("CLUSTER_KEY"))) // from "openssl rand -base64 32"
//	if err != nil {
//		return err
//	}
//	t, err := streamtransport.Listen("10.0.0.1:7946", &streamtransport.Options{TLS: keys.TLS()})
//	if err != nil {
//		return err
//	}
//	g, err := gossip.New(gossip.Config{Transport: t, ...})
//
// This transport cannot talk to grpctransport, so all nodes of a cluster must use the same one. Choose
// grpctransport if nodes share a port with other gRPC services, or reach each other through HTTP/2 proxies (its
// documentation has the setting that nginx needs).
//
// # TLS
//
// Only a loopback address or a Unix socket needs neither shared keys nor certificates; see [Listen].
// With mutual TLS, nodes accept only peers that have a certificate from your CA:
//
//	secure, err := transport.LoadTLS("ca.pem", "node.pem", "node.key")
//	if err != nil {
//		return err
//	}
//	t, err := streamtransport.Listen("10.0.0.1:7946", &streamtransport.Options{TLS: secure})
//
// A peer's names (see [transport.Names]) are the URIs in its certificate. If the certificate has no URIs, its
// common name is used, and if it has no common name either, its DNS names.
//
// If you have no CA, use shared keys instead; see [transport.Keyring]. To turn TLS on or off in a running cluster, see
// Options.AllowPlaintext.
//
// # Connections of your own
//
// With Options.Listener and Options.Dialer, the transport runs on any kind of connection, and adds the framing, the handshake
// and TLS. It satisfies the contract of package transport only if the connections follow these rules:
//
//   - Close returns nil immediately, even if the peer closed the connection first or is not reading. It unblocks Read and
//     Write, and releases any underlying resource, such as a session or a goroutine.
//   - Close ends both directions at both ends: the peer's Read and Write return errors, including a Write that is blocked by
//     flow control. Many stream multiplexers close only the sending direction, so reset the stream or close its session. Data
//     that has not been delivered may be discarded.
//   - Write blocks when the peer stops reading, without delaying any other connection.
//   - Read blocks until it has data or an error. After 100 results with neither, the transport closes the connection.
//   - SetDeadline returns nil, but does not have to do anything. RemoteAddr may return nil.
//   - A handshake that sets a deadline on the connection clears that deadline when it is complete.
//   - The listener's Accept does not read from a connection, because one idle client would then block all peers.
//   - Closing the listener unblocks Accept, and closes the connections that Accept has not returned.
//   - Canceling the Dialer's context aborts the dial and its handshake, but does not close a connection that the Dialer has
//     already returned. If the handshake takes no context, use [context.AfterFunc] to close the connection while it is running.
//   - A Dialer that pools connections, as with a stream multiplexer, sends the keepalives that the method Dial of
//     [transport.Transport] describes.
//
// [Listen] needs Options.TLS unless the listener's Addr shows that only this machine can connect. If the connections
// authenticate their clients without it, set Options.AllowPlaintext.
//
// # Limits
//
// At most 256 incoming connections can be in their handshake, and a new one closes the oldest. At most 64 links can
// wait for Accept, and further ones are closed.
//
// If a nearby peer stops receiving, the operating system buffers up to about 1.6 MiB of frames for the link, and then
// Send blocks. On Linux, the buffer grows with round-trip times above 50 ms, up to about 8 MiB.
//
// # Wire format
//
// Each side first sends the line "grapevine/1". Each frame then consists of its length in bytes, as an unsigned
// varint (see package encoding/binary), followed by its contents. To share a port with another protocol, see
// [IsFirstByte].
package streamtransport
