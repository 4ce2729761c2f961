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
