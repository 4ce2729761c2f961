// Package grpctransport connects gossip nodes over gRPC.
//
// [Listen] starts a dedicated gRPC server for the node, on TCP or a Unix socket. [Register] instead adds the gossip
// service to a shared server: one that the application already runs for its other services. Both return a
// [Transport], and a cluster can mix the two kinds.
//
//	keys, err := transport.NewKeyring([]byte(os.Getenv("CLUSTER_KEY"))) // from "openssl rand -base64 32"
//	if err != nil {
//		return err
//	}
//	node, err := grpctransport.Listen("10.0.0.1:7946", &grpctransport.Options{TLS: keys.TLS()})
//
// Listening on ":7946" uses all interfaces and advertises one of the machine's addresses to peers; see
// Options.Advertise.
//
// Each link is one stream of the Connect method in gossip_service.proto, on its own connection. The wire format is
// ordinary gRPC: the dialing node sends gossippb.Request messages, and the accepting node sends gossippb.Response
// messages. This package passes them on as bytes, without decoding them and, where possible, without copying them.
//
// # TLS
//
// Only a loopback address or a Unix socket needs neither shared keys nor certificates; see [Listen]. A shared server needs
// them on any address; see [Register]. With mutual TLS, nodes accept only peers that have a certificate from your CA:
//
//	secure, err := transport.LoadTLS("ca.pem", "node.pem", "node.key")
//	if err != nil {
//		return err
//	}
//	node, err := grpctransport.Listen("10.0.0.1:7946", &grpctransport.Options{TLS: secure})
//
// With a shared server, create the server with grpc.Creds(credentials.NewTLS(secure)) and pass the same Options to
// [Register].
//
// A node's certificate must be valid for the host in its advertised address, or for the name that peers resolve to
// find it. If a server rejects the dialing node's certificate, the error from Dial includes the reason.
//
// A peer's names (see [transport.Names]) are the URIs in its verified certificate, such as a SPIFFE ID. If the
// certificate has no URIs, its common name is used, and if it has no common name either, its DNS names. A peer has
// no names if the credentials are not TLS, or if TLS did not verify it, as on a server that does not request client
// certificates.
//
// If you have no CA, use shared keys instead; see [transport.Keyring]. To turn TLS on or off in a running cluster, see
// Options.AllowPlaintext.
//
// # Headers
//
// To send a header such as a token on every link, add an interceptor or per-RPC credentials to Options.DialOptions.
// Once all nodes send the header, check it with interceptors in Options.ServerOptions. On a shared server,
// interceptors also see your other services. Deny by default: require the header for every method, except for those
// whose FullMethod is on a list of public methods. A check that applies only to the gossip service admits every path
// that it fails to recognize. See example_headers_test.go for the code.
//
// If an interceptor returns UNAUTHENTICATED or PERMISSION_DENIED, the dialing node reports
// transport.ErrUnauthorized. The rejecting node never sees the link, so the interceptor should log the rejection.
//
// Use TLS, not a header, to keep out unauthorized peers. A node sends the header to every address that it dials,
// and a header does not authenticate the server. If a header is all that guards a shared server, set Options.AllowPlaintext.
//
// # Limits
//
// A frame may be at most Options.MaxFrame bytes, which defaults to [DefaultMaxFrame]. At most [Backlog] links can
// wait for Accept. A dedicated server also enforces these limits:
//
//   - A connection must complete its handshake within 20 seconds.
//   - A connection is closed after one minute without a stream.
//   - A connection may have 100 streams, each with up to 64 KiB of metadata.
//   - At most 256 connections may be open without a link. A new one evicts the oldest.
//   - A client may send one keepalive ping every five seconds.
//
// If a peer stops receiving, the link buffers about 1,100 KiB of frames and then blocks Send. If the accepting node
// closes such a link, the dialing node learns of it only after reading those frames. The buffer size also limits a
// link's throughput, to 18 MB/s at a round-trip time of 40 ms.
//
// Counting both sides, an idle link costs 12 goroutines, including the two that call Recv, and about 30 kB of heap,
// or 50 kB with TLS.
//
// gRPC keepalive is off, because gossip nodes send their own heartbeats. You can turn it on with DialOptions and
// ServerOptions.
//
// # Shared servers
//
// The options of a shared server also apply to gossip links. Some settings that suit short RPCs close links, which
// the nodes then have to redial:
//
//   - MaxConnectionAge alone is harmless, but MaxConnectionAgeGrace closes links.
//   - Without a KeepaliveEnforcementPolicy, the server closes the links of peers that send keepalive pings more
//     often than every five minutes.
//   - A frame larger than MaxRecvMsgSize or MaxSendMsgSize closes its link, with status RESOURCE_EXHAUSTED on both
//     sides. A frame can be 8 KiB larger than the largest value; gossip.Limits bounds both.
//   - If an http.Server runs grpc.Server.ServeHTTP, its ReadTimeout and WriteTimeout close links.
//   - An interceptor that sets a deadline on streams closes links.
//
// Set InitialWindowSize and InitialConnWindowSize on a shared server. Otherwise gRPC may buffer 16 MiB, instead of
// 1,100 KiB, for a node that receives slowly.
//
// # Proxies
//
// Links pass through HTTP/2 proxies, but each link is a single request that never ends. nginx counts everything that
// the dialing node sends as the request body, and resets the link after 1 MiB, so a large value never passes. Set
// "client_max_body_size 0;" next to grpc_pass. HAProxy needs no such setting.
//
// # Other clients and servers
//
// Any generated gRPC client can call Connect, send Requests and receive Responses, and a Transport can dial any
// generated server. A client receives the response header immediately. The link closes when the client closes its
// half of the stream. The final status is:
//
//   - OK if this node closed the link;
//   - UNAVAILABLE if the node is stopping, or if [transport.Keyring.CloseRemoved] has closed the link;
//   - UNAUTHENTICATED if the client is not verified;
//   - UNIMPLEMENTED if the method path lacks its leading slash;
//   - RESOURCE_EXHAUSTED if the accept backlog is full or a message was too large.
//
// This package does not validate messages. If a client sends bytes that are not a Request, the node closes the link
// when it tries to decode them.
//
// A call of the unary method Gossip also appears as a link in Accept. That link delivers the Request, and the first
// frame sent on it becomes the Response and closes it. The link also closes when the call is canceled or reaches
// its deadline. If the node closes the link without responding, the status is INVALID_ARGUMENT; the other statuses
// are the same as for Connect.
//
// # Interceptors and codecs
//
// Interceptors on either side see each frame as a proto.Message that is decoded on first access, so protojson,
// proto.Clone, proto.Equal and fmt all work. A frame that fails to decode looks like an empty message. The
// message's Go type is not *gossippb.Request, however. It is read-only, and valid only until SendMsg or RecvMsg
// returns to this package, so clone it if you need to retain it.
//
// A shared server may use any codec for the protobuf binary format, such as gRPC's default or vtprotobuf's. Each
// frame is then copied once.
package grpctransport
