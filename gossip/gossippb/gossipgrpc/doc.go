// Package gossipgrpc contains the generated client and server for grapevine.gossip.v1.Gossip, the gRPC service
// through which nodes communicate.
//
// It is meant for programs that are not nodes, such as monitors, command-line tools and tests. A node does not need
// it, because package transport/grpctransport serves and dials the service. The messages are in package gossippb,
// so that they can be used without importing gRPC.
//
// A client can talk to any node that uses grpctransport, either over a stream or by polling.
//
// # Streaming with Connect
//
// Call Connect, and send a first message with a Hello that has:
//
//   - min_version and max_version 1, the cluster ID, and a random instance;
//   - the reason JOIN and leaf set. Leave node_id unset: the client only reads, and does not become a member;
//   - marks_end set in the same message, to say that the client has no entries yet.
//
// The node responds with its own Hello. If the verdict is ADMITTED, the deltas of the following messages contain
// every entry (called an info in the API) that the node holds. After that, the node sends new writes of the same
// origins for as long as the stream is open. For a new origin it may send only an advert. Send a
// Graft to request the entries.
//
// A client occupies one of the node's connection slots. If the verdict is REDIRECTED, the node is at capacity, and
// the alternates in its Hello are other nodes to try.
//
// A node closes a stream on which it receives nothing for three ping intervals, which is three seconds by default.
// To keep the stream open, send an empty Ping every second. To close it, call CloseSend or cancel the context of
// the call.
//
// # Polling with Gossip
//
// A client that cannot hold a stream open calls Gossip repeatedly. Each call may go to any node of the cluster. Set
// these fields in the Request:
//
//   - max_seq is -1 in the first request. After that, copy max_seq and cursor from the last Response that had no
//     bye. Do so even if that Response came from another node, because the cursor also records the client's
//     position at up to eight other nodes.
//   - cluster_id is the ID of the cluster. An empty string matches any cluster.
//
// The Response contains the entries that the client is missing. The first request returns all entries immediately.
// A later request returns as soon as there are changes, and at the latest after about one Config.Interval of the
// node. Entries that do not fit in one Response follow in the next.
//
// An entry whose state is not LIVE means that the key was deleted or has expired. For a live entry, ttl_stamp is
// the expiry time by the node's clock, or 0 if it never expires. A client that polls several nodes may receive an
// entry twice, or receive an older version after a newer one. Keep the entry with the later timestamp or, if the
// timestamps are equal, the one with the higher node_id.
//
// The client counts as an incoming peer of the node until it has made no request for ten intervals. A Response with
// a bye contains no entries, and its alternates are other nodes to try. The reason BUSY means that the node has no
// free connection slot, although it has applied the writes in the request. LEAVING means that the node is leaving
// the cluster. Any other reason means that the request was rejected.
//
// # Writing with Gossip
//
// A client that writes also sets these fields:
//
//   - node_id must be unique in the cluster, like the ID of a node. incarnation must be greater than any that was
//     used with this ID before. The start time of the client in nanoseconds is a good choice.
//   - delta holds the writes. Each Info has the client's node_id and incarnation, a seq, the bytes, their
//     gossippb.Checksum, the timestamp of the write, and optionally a ttl. seq numbers the writes of one
//     incarnation, starting at 1. To delete a key, send an Info with the state TOMBSTONE and no bytes. Its ttl is
//     how long older writes of the key are rejected.
//   - ranges holds one Range (from, to] of the client. It declares that each of the client's writes in that range
//     is in this request, or was overwritten by a write in this request. from is where the range of the last
//     successful request ended, even if that request went to another node. The nodes exchange the earlier writes
//     among themselves.
//
// A node forwards a client's writes immediately as far as the client's ranges are contiguous from 0. Writes after a
// gap spread only by anti-entropy, when links are idle. So if a request fails or its Response has a bye, send its
// writes again in the next request, with the same seq. No write is applied twice.
//
// A node may stop after it has responded but before it has forwarded the writes. The client can detect this,
// because its own Range in the Response of another node then ends too early. To close the gap, send the latest
// write of each affected key again, with a Range that starts where the node's Range ended.
package gossipgrpc

//go:generate go -C ../../.. run -modfile=tools.mod ./.ci/protogen gossip/gossippb/gossipgrpc/gossip_service.proto
