package memberlist

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/grapevine-go/grapevine/gossip"
)

// This file has the formats of the repairer's packets.

const (
	// receiptsPacket is the first byte of a packet of receipts. Each receipt is four bytes in big-endian order; see token.receipt.
	receiptsPacket = '!'
	receiptSize    = 4

	// A packet of repairs is a user message of memberlist, which encrypts it. The message consists of the receiver's repairTag
	// and, for each broadcast, a repairHeader and the bytes.
	repairsPacket = '#'
	tagSize       = 9
)

// A repairHeader precedes each broadcast in a packet of repairs, in big-endian order.
type repairHeader struct {
	Sender, Run, Seq            uint64
	FollowsPause, FollowsGossip bool
	Size                        uint32
}

// repairTag returns the first bytes of the repairs for the bridge with this token.
func (t token) repairTag() []byte {
	return binary.BigEndian.AppendUint64([]byte{repairsPacket}, t.digest([]byte{repairsPacket}))
}

// receipt returns the receipt for m of the bridge with this token, which is the low half of the digest of its position. A digest
// of the bytes would also confirm an equal broadcast of another sender. The successor would then get no repair for that broadcast,
// and the sender's later repairs would wait for it in vain.
func (t token) receipt(m message) uint32 {
	var at []byte
	for _, n := range [...]uint64{uint64(m.sender), m.run, m.seq} {
		at = binary.BigEndian.AppendUint64(at, n)
	}
	return uint32(t.digest(at))
}

func (r *repairer) sendReceipts(to *Node, receipts []byte) {
	for part := range slices.Chunk(receipts, max(packetLimit(&r.b.conf)/receiptSize, 1)*receiptSize) {
		_, _ = r.b.port.WriteToAddress(append([]byte{receiptsPacket}, part...), to.FullAddress()) // a loss only causes duplicates
	}
}

// send sends repairs to a bridge. It ignores errors, because memberlist logs a lasting failure when it probes the member.
func (r *repairer) send(to entry, repairs []message) {
	// This name makes the port put the tag in front of the encrypted packet too. Another process at the same address, such as
	// a member that has just been rolled back, then cannot parse the packet, and does not pass it to its application.
	tag, node := to.peer.token.repairTag(), *to.listed
	node.Name = string(r.b.token) + string(tag) + node.Name
	for limit := packetLimit(&r.b.conf) - tagSize - binary.Size(repairHeader{}); len(repairs) > 0; {
		packet := slices.Clone(tag)
		for ; len(repairs) > 0 && (len(packet) == tagSize || len(packet)+len(repairs[0].data) <= limit); repairs = repairs[1:] {
			m := repairs[0]
			h := repairHeader{uint64(m.sender), m.run, m.seq, m.followsPause, m.followsGossip, uint32(len(m.data))}
			packet, _ = binary.Append(packet, binary.BigEndian, h)
			packet = append(packet, m.data...)
		}
		_ = r.b.list.SendBestEffort(&node, packet)
	}
}

// decode reports whether a user message is a packet of repairs, and returns copies of those that are intact.
func (r *repairer) decode(packet []byte) (repairs []message, ok bool) {
	for packet, ok = bytes.CutPrefix(packet, r.tag); ok; {
		var h repairHeader
		n, err := binary.Decode(packet, binary.BigEndian, &h)
		if err != nil || h.Sender == 0 || uint64(h.Size) > uint64(len(packet)-n) {
			break
		}
		repairs = append(repairs, message{data: bytes.Clone(packet[n:][:h.Size]), position: position{streamID{gossip.NodeID(h.Sender), h.Run}, h.Seq},
			isRepair: true, followsPause: h.FollowsPause, followsGossip: h.FollowsGossip})
		packet = packet[n:][h.Size:]
	}
	return repairs, ok
}
