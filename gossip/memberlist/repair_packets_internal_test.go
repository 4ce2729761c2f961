package memberlist

import (
	"bytes"
	"encoding/binary"
	"testing"
)

// FuzzDecodeRepairs checks that decode accepts exactly the packets with the tag, and returns a prefix of what they contain.
func FuzzDecodeRepairs(f *testing.F) {
	r := &repairer{tag: token("receiver").repairTag()}
	encode := func(packet []byte, h repairHeader, data []byte) []byte {
		packet, _ = binary.Append(bytes.Clone(packet), binary.BigEndian, h)
		return append(packet, data...)
	}
	one := encode(r.tag, repairHeader{Sender: 1, Run: 2, Seq: 3, FollowsPause: true, Size: 2}, []byte("hi"))
	f.Add([]byte("#a broadcast"))
	f.Add(one)
	f.Add(one[:len(one)-1])
	f.Add(encode(one, repairHeader{Sender: 1, Size: 1 << 31}, []byte("short")))
	f.Add(encode(one, repairHeader{Size: 1}, []byte("a message without a sender")))
	f.Fuzz(func(t *testing.T, packet []byte) {
		repairs, ok := r.decode(packet)
		if ok != bytes.HasPrefix(packet, r.tag) || bytes.HasPrefix(packet, one) && len(repairs) == 0 {
			t.Fatalf("decode(%q) = %d repairs, %t", packet, len(repairs), ok)
		}
		offset := len(r.tag)
		for _, m := range repairs {
			offset += binary.Size(repairHeader{})
			if m.sender == 0 || !bytes.HasPrefix(packet[offset:], m.data) {
				t.Fatalf("decode(%q) has %+v at offset %d", packet, m, offset)
			}
			offset += len(m.data)
		}
	})
}
