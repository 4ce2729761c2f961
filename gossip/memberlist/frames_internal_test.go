package memberlist

import (
	"bytes"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
)

func encodeFrame(t testing.TB, f *gossippb.Request) []byte {
	frame, err := f.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	return frame
}

// descriptorFrame returns a frame with the descriptors of the given nodes, and a large value.
func descriptorFrame(t testing.TB, ids ...gossip.NodeID) []byte {
	delta := map[string]*gossippb.Info{"big": {Value: &gossippb.Value{RawBytes: make([]byte, 2*maxDecoded)}}}
	for _, id := range ids {
		desc, err := (&gossip.NodeDescriptor{NodeId: uint64(id), Meta: []byte("meta")}).MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		delta[gossip.MakeNodeIDKey(id)] = &gossippb.Info{Value: &gossippb.Value{RawBytes: desc}}
	}
	return encodeFrame(t, &gossippb.Request{Delta: delta})
}

func TestDescriptorFinder(t *testing.T) {
	finder := descriptorFinder{id: 7}
	if desc := finder.find(descriptorFrame(t, 70, 8)); desc != nil {
		t.Errorf("find = %v among the descriptors of other nodes, want nil", desc)
	}
	whole := descriptorFrame(t, 70, 7)
	if desc := finder.find(whole); desc.GetNodeId() != 7 {
		t.Errorf("find = %v, want the descriptor of node 7", desc)
	}
	offset := 0
	for piece := range slices.Chunk(whole, 50_000) {
		finder.find(nil) // a heartbeat between two fragments
		fragment := &gossippb.Fragment{Size: uint64(len(whole)), Offset: uint64(offset), Data: piece}
		desc := finder.find(encodeFrame(t, &gossippb.Request{Fragment: fragment}))
		offset += len(piece)
		if (desc != nil) != (offset == len(whole)) {
			t.Errorf("find = %v after %d of %d bytes", desc, offset, len(whole))
		}
	}
}

func FuzzFrames(f *testing.F) {
	f.Add(encodeFrame(f, &gossippb.Request{NodeId: 7, Hello: &gossippb.Hello{Name: "a"}}))
	f.Add(encodeFrame(f, &gossippb.Request{Fragment: &gossippb.Fragment{Size: 1, Offset: 1 << 62, Data: []byte{1}}}))
	f.Add(encodeFrame(f, &gossippb.Request{Delta: map[string]*gossippb.Info{"node:7": {}}}))
	f.Add(bytes.Repeat([]byte{0x82, 0x01, 0x02, 0x52, 0x00}, maxDecoded)) // a Hello with very many alternates
	f.Fuzz(func(t *testing.T, frame []byte) {
		if got := decodeHandshake(frame); len(got.GetHello().GetAlternates()) > maxDecoded/2 {
			t.Errorf("decodeHandshake has decoded %d alternates", len(got.Hello.Alternates))
		} else if got != nil {
			if handshake, rest := splitHandshake(frame); len(handshake)+len(rest) != len(frame) {
				t.Errorf("splitHandshake has made %d and %d bytes of %d", len(handshake), len(rest), len(frame))
			}
		}
		finder := descriptorFinder{id: 7}
		finder.find(frame)
		finder.find(frame)
		if len(finder.pieces) > 2*len(frame) {
			t.Errorf("the finder holds %d bytes after two frames of %d", len(finder.pieces), len(frame))
		}
	})
}
