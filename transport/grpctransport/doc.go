// Package grpctransport carries the links of a gossip node over gRPC.
//
// [Listen] gives a node a gRPC server of its own, on TCP or a Unix socket.
// [Register] puts it on the server that a program has already, beside its other
// services. Both return a [Transport], which is a transport.Transport; the two
// kinds and any mix of them make one network.
//
//	node, err := grpctransport.Listen("10.0.0.1:7946", nil)
//
// Listening on ":7946" means all interfaces. Peers are then told the machine's address, which is that of
// Addr: see Options.Advertise.
//
// Each link between nodes is one stream of the method Connect of gossip_service.proto, on a
// connection of its own, dialled by one of the nodes. What is on the wire is
// ordinary gRPC, and a frame is an ordinary message, gossippb.Request from the
// node that dialled and gossippb.Response from the other; but this package
// moves its bytes without decoding them and, where it can, without copying.
//
// # Limits
//
// A frame has at most Options.MaxFrame bytes, [DefaultMaxFrame] unless set. At
// most [Backlog] links wait for Accept. An own server gives a connection 20
// seconds to become one of gRPC, closes it when it has been without a stream
// for a minute, and allows 100 streams on it, with 64 KiB of metadata each. It
// keeps 256 connections without a link, and closes the oldest for a new one. A
// link whose peer does not receive holds some 1,100 KiB of
// frames, then blocks Send; when the node that accepted it closes it, the other
// learns so behind these frames. That also bounds what a link carries: 18 MB a
// second over a round trip of 40 ms. An idle link costs 12 goroutines, two readers
// included, and some 30 kB of heap, both ends together, and 50 kB over TLS. With
// gRPC older than 1.80, it costs 70 kB more, for write buffers.
//
// gRPC's keepalive is off, as a gossip node asks its peers for signs of life
// itself; DialOptions and ServerOptions can turn it on. An own server allows a
// ping in five seconds.
//
// # TLS
//
// Without TLS, everything is plaintext. With mutual TLS, nodes accept only peers
// that have a certificate from your authority:
//
//	secure, err := transport.LoadTLS("ca.pem", "node.pem", "node.key")
//	if err != nil {
//		return err
//	}
//	node, err := grpctransport.Listen("10.0.0.1:7946", &grpctransport.Options{TLS: secure})
//
// A node that shares the server of its program gives that server
// grpc.Creds(credentials.NewTLS(secure)), and the same Options to [Register].
//
// A certificate is good for the host in the address that its node advertises, or
// for the name that its peers look up to find it. Where a server refuses the
// certificate of a node that dials it, the error of Dial has the reason.
// The names of a peer, see [transport.Names], are the URIs in its verified
// certificate, such as a SPIFFE ID, or else its common name, or else its DNS
// names. There are none where TLS verified nobody, as at a server that asks for
// no certificate, and with credentials other than TLS.
//
// Without an authority, use keys that all nodes share: see [transport.Keyring].
//
// # Headers
//
// To send a header on each link, such as a token, add an interceptor or per-call credentials to
// Options.DialOptions. To check it, once all nodes send it, add interceptors to Options.ServerOptions. On an
// embedder's server, they also see your other services, and have to tell them apart by FullMethod. If they
// return UNAUTHENTICATED or PERMISSION_DENIED, the node that has dialled reports transport.ErrUnauthorized.
// The refusing node sees nothing of that link, so have the interceptor log it. example_headers_test.go has
// the code.
//
// Use TLS, not a header, to keep strangers out. A node sends the header to every address that it dials, and
// does not check the server that answers.
//
// # An embedder's server
//
// Its options hold for links, too. Some that suit short calls end links, which
// the nodes then dial anew:
//
//   - MaxConnectionAge leaves links alone, but MaxConnectionAgeGrace ends them.
//   - KeepaliveEnforcementPolicy: unless it is set, keepalive at the peers' end
//     that is more frequent than every five minutes ends links.
//   - MaxRecvMsgSize and MaxSendMsgSize: a larger frame ends its link, with the
//     status RESOURCE_EXHAUSTED at both ends. Frames are as large as the largest
//     value and 8 KiB more; gossip.Limits bounds values and frames.
//   - ReadTimeout and WriteTimeout of an http.Server, where grpc.Server.ServeHTTP
//     is its handler.
//   - Interceptors that give streams a deadline.
//
// Without InitialWindowSize and InitialConnWindowSize, gRPC may hold 16 MiB
// for a node that is slow to receive, in place of 1,100 KiB.
//
// # Other clients and servers
//
// Any generated client can call Connect, send Requests and receive Responses,
// and any generated server can be dialled. A client gets the response header at once.
// When it closes its half of the stream the link ends. The status it gets is
//
//   - OK when this node closed the link;
//   - UNAVAILABLE when the node stops;
//   - RESOURCE_EXHAUSTED when too many links wait to be accepted, or when a
//     message was too large.
//
// What it sends is not looked at here: bytes that are no Request end the link
// when the node that receives them decodes them.
//
// A call of Gossip is a link, too, for a node that Accepts: one on which the Request arrives, and which the
// first frame sent ends, as its Response. It ends with the call, and thus with the caller's deadline. A call
// that the node does not answer has the status INVALID_ARGUMENT; the others are as above.
//
// # Interceptors and codecs
//
// Interceptors, at either end, see each frame as a proto.Message of its type
// that is decoded when they look into it: protojson, proto.Clone, proto.Equal
// and fmt work. What does not decode looks empty. It is not a
// *gossippb.Request, though, and it is there for reading and only until SendMsg
// or RecvMsg returns to this package; who wants to keep it clones it.
//
// An embedder's server may use any codec that speaks protobuf's binary form:
// gRPC's own, or vtprotobuf's. Each frame is then copied once.
package grpctransport
