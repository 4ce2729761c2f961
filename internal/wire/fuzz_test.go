package wire_test

import (
	"errors"
	"reflect"
	"testing"
	"unsafe"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// FuzzDecode decodes arbitrary bytes. An error must wrap one of the three sentinel errors. A valid frame must use
// memory in proportion to its size, survive a round trip, and re-encode to bytes that the other decoders accept.
func FuzzDecode(f *testing.F) {
	for _, s := range samples() {
		f.Add(s.bytes)
		b, err := proto.Marshal(s.message)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Add(encode(absencesFrame()))
	f.Fuzz(func(t *testing.T, b []byte) {
		lim := wire.Limits{Frame: 1 << 16, Key: 64, Value: 256, Items: 100}
		size := len(b)
		frame, err := wire.Decode(b, lim)
		if err != nil {
			if !errors.Is(err, wire.ErrMalformed) && !errors.Is(err, wire.ErrTooLarge) && !errors.Is(err, wire.ErrChecksum) {
				t.Fatalf("error wraps no sentinel: %v", err)
			}
			if frame != nil {
				t.Fatalf("frame %+v returned with error %v", frame, err)
			}
			return
		}
		if got, limit := memory(frame), 64*size+int(unsafe.Sizeof(*frame)+unsafe.Sizeof(*frame.Hello)+unsafe.Sizeof(*frame.Bye)); got > limit {
			t.Fatalf("%d bytes take %d decoded, want at most %d: %+v", len(b), got, limit, frame)
		}
		if frame.Hello == nil { // only AppendHello encodes these fields
			frame.NodeID, frame.Addr = 0, wire.Addr{}
		}
		encoded := encode(frame)
		lim.Frame = max(lim.Frame, len(encoded)) // the limit also applies to the size that a fragment declares
		again, err := wire.Decode(encoded, lim)
		frame.Size = len(encoded)
		if err != nil || !reflect.DeepEqual(again, frame) {
			t.Fatalf("encoded and decoded again: %+v, %v, want %+v", again, err, frame)
		}
		if err := proto.Unmarshal(encoded, &gossippb.Response{}); err != nil {
			t.Fatalf("proto.Unmarshal(%x): %v", encoded, err)
		}
		if err := new(gossippb.Request).Unmarshal(encoded); err != nil {
			t.Fatalf("Unmarshal(%x): %v", encoded, err)
		}
	})
}

// memory estimates the size of a decoded frame in memory, in bytes.
func memory(f *wire.Frame) int {
	n := int(unsafe.Sizeof(*f)) + len(f.Addr.Network) + len(f.Addr.Address)
	n += slice(f.Origins) + slice(f.Infos) + slice(f.Ranges) + slice(f.Standins) + slice(f.Adverts) + slice(f.Prunes) +
		slice(f.Grafts) + slice(f.Marks) + slice(f.Withheld)
	for _, in := range f.Infos {
		n += wire.InfoSize(&in.Body)
	}
	for _, s := range f.Standins {
		n += len(s.Key)
	}
	for _, w := range f.Withheld {
		n += len(w.Key)
	}
	if f.Absences != nil {
		n += int(unsafe.Sizeof(*f.Absences)) + slice(f.Absences.List)
	}
	if f.Fragment != nil {
		n += int(unsafe.Sizeof(*f.Fragment)) + cap(f.Fragment.Data)
	}
	if f.Hello != nil {
		n += int(unsafe.Sizeof(*f.Hello)) + len(f.Hello.ClusterID) + slice(f.Hello.Alternates)
	}
	if f.Bye != nil {
		n += int(unsafe.Sizeof(*f.Bye)) + slice(f.Bye.Alternates)
	}
	return n
}

func slice[T any](s []T) int {
	var element T
	return cap(s) * int(unsafe.Sizeof(element))
}
