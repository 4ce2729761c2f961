// Package gossippb defines the protobuf messages that nodes exchange, and the descriptor that each node publishes
// about itself.
//
// # Frames
//
// A link between two nodes carries frames in both directions. Each frame from the node that dialed is a [Request],
// and each frame from the node that accepted is a [Response]. Despite these names, which predate links, the two
// directions are independent. Every field of a frame is optional. The fields that links use have the same numbers
// in both messages, so one decoder can read either. Package gossipgrpc defines the gRPC service that carries the
// frames.
//
//   - The first frame in each direction has a [Hello], along with the sender's node_id and addr. The Hello of the
//     accepting node has a [Verdict].
//   - delta holds the entries. A [Range] declares that the receiver now has all writes of an origin between two
//     sequence numbers. If that takes several frames, each has a part number, and the Range says how many there
//     were. A [Standin] marks a write in the range that another origin has overwritten.
//   - adverts say which writes the sender has. A [Graft] asks the receiver to push an origin's writes, and a
//     [Prune] asks it to stop.
//   - A [Mark] is one element of the sender's version vector, and marks_end marks the end of the vector.
//   - A [Ping] is the heartbeat of an idle link, and a [Bye] closes a link.
//   - origins declares which incarnation a node ID refers to on this link from now on, so that the other fields can
//     omit the incarnation.
//   - max_seq, cluster_id and a [Cursor] are used when a client without a link exchanges a single Request for a
//     single Response.
//
// # Entries
//
// An [Info] is an entry of the key-value store. Its key is its key in the delta map, and its [Value] holds the
// bytes, the timestamp of the write, and a [Checksum] of the key and the bytes. An entry that was deleted or has
// expired is kept for a while without its bytes, so that a node that still has an older value cannot bring it back.
// See [State].
//
// The value of the key "node:<id>" is a [NodeDescriptor], and the value of "system-db" is a [SystemConfig]. The
// application defines the values of its own keys.
//
// # Encoding
//
// The messages are ordinary protobuf messages, and work with proto.Marshal, protojson and so on. Request, Response
// and Info also have the methods Marshal, MarshalTo, Size and Unmarshal. These do not use reflection, and they
// write the entries of a delta in key order, so that equal messages have equal encodings. Unknown fields are always
// preserved.
//
// Like any generated message, these messages may be read concurrently, but must not be modified while another
// goroutine uses them.
package gossippb

//go:generate go -C ../.. run -modfile=tools.mod ./.ci/protogen gossip/gossippb/gossip.proto
