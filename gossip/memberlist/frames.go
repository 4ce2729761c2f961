package memberlist

import (
	"bytes"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
)

// These fields have the same numbers in both kinds of frame, gossippb.Request and gossippb.Response.
const (
	fieldNodeID, fieldAddr, fieldHello = 1, 2, 16
	fieldDelta, fieldFragment          = 5, 32
)

// maxDecoded bounds the bytes of a handshake or a descriptor, which take many times as much memory once they are decoded.
const maxDecoded = 64 << 10

// decodeFields decodes the fields of a frame for which isWanted returns true. It returns nil if the frame is malformed.
func decodeFields(frame []byte, isWanted func(number protowire.Number, field []byte) bool) *gossippb.Request {
	var wanted []byte
	for len(frame) > 0 {
		number, _, n := protowire.ConsumeField(frame)
		if n < 0 {
			return nil
		}
		if isWanted(number, frame[:n]) && (number == fieldFragment || len(wanted)+n <= maxDecoded) {
			wanted = append(wanted, frame[:n]...)
		}
		frame = frame[n:]
	}
	f := new(gossippb.Request)
	if f.Unmarshal(wanted) != nil {
		return nil
	}
	return f
}

func isOfHandshake(n protowire.Number, _ []byte) bool {
	return n == fieldNodeID || n == fieldAddr || n == fieldHello
}

// decodeHandshake decodes the sender's ID, its address and its Hello. It returns nil if the frame is malformed.
func decodeHandshake(frame []byte) *gossippb.Request { return decodeFields(frame, isOfHandshake) }

// splitHandshake copies a frame that decodeHandshake has accepted into two: the handshake, and the version vector, if any.
func splitHandshake(frame []byte) (handshake, rest []byte) {
	for len(frame) > 0 {
		number, _, n := protowire.ConsumeField(frame)
		if isOfHandshake(number, nil) {
			handshake = append(handshake, frame[:n]...)
		} else {
			rest = append(rest, frame[:n]...)
		}
		frame = frame[n:]
	}
	return handshake, rest
}

// encodeRequest returns a frame that asks for all writes of r.
func encodeRequest(r run) []byte {
	graft := &gossippb.Graft{NodeId: uint64(r.id), Incarnation: r.incarnation, Mode: gossippb.Mode_EAGER}
	frame, _ := (&gossippb.Response{Grafts: []*gossippb.Graft{graft}}).Marshal() // only text can be invalid
	return frame
}

// A descriptorFinder looks for the descriptor of one node in the frames of a link.
type descriptorFinder struct {
	id     gossip.NodeID
	pieces []byte // the start of a fragmented frame
}

// find returns the descriptor if the next frame has it or completes it, and otherwise nil.
func (d *descriptorFinder) find(frame []byte) *gossip.NodeDescriptor {
	key := gossip.MakeNodeIDKey(d.id)
	hasKey := func(n protowire.Number, field []byte) bool {
		return n == fieldDelta && bytes.Contains(field, []byte(key))
	}
	f := decodeFields(frame, func(n protowire.Number, field []byte) bool { return n == fieldFragment || hasKey(n, field) })
	if piece := f.GetFragment(); piece != nil {
		if d.pieces = append(d.pieces[:min(piece.Offset, uint64(len(d.pieces)))], piece.Data...); uint64(len(d.pieces)) == piece.Size {
			f, d.pieces = decodeFields(d.pieces, hasKey), nil
		}
	}
	desc := new(gossip.NodeDescriptor)
	if desc.UnmarshalVT(f.GetDelta()[key].GetValue().GetRawBytes()) != nil || desc.NodeId == 0 { // a tombstone has no ID
		return nil
	}
	return desc
}
